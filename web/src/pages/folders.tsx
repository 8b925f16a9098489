// SPDX-License-Identifier: LGPL-2.1-or-later
// The actions on folders of VMs, and the fields that choose them.
import { run } from "../api";
import { ask, Several, Text } from "../dialog";
import { isAt } from "../format";
import { describeVms, inventory as current, type ObjectProps, refOf, type Vm } from "../inventory";
import { folderLink, parentFolder } from "../nodes";
import { Action } from "../widgets";
import { FolderChoice, isBelow } from "./places";

const usePaths = (): string[] => current.use().data?.folders ?? [];

/** The field "folders".  It is absent while there are no folders. */
export function FolderSelection({ values = [] }: { values?: string[] }) {
  const paths = usePaths();
  return paths.length || values.length ? (
    <Several label="Also the VMs in or below these folders" name="folders" options={paths} values={values} />
  ) : null;
}

export function moveToFolder(vms: Vm[], first = vms[0].folder): void {
  ask({
    title: `Move ${describeVms(vms)} to a folder`,
    button: "Move",
    body: (
      <>
        <FolderChoice value={first} moves />
        <p>
          This changes which backup jobs and accounts select a VM by its folder. To add a folder, use “New folder” on
          the VMs page.
        </p>
      </>
    ),
    submit: async ({ folder }) => folder !== undefined && run("folder.put", { name: folder, vms: vms.map(refOf) }),
  });
}

const join = (parent: string | undefined, name: string): string => (parent ? `${parent}/${name}` : name);

/** The top level has the empty name. */
export function FolderActions({ name, inventory }: ObjectProps) {
  const add = () =>
    ask({
      title: name ? `New folder in ${name}` : "New folder",
      button: "Add",
      body: <Text label="Name" name="name" />,
      submit: (values) => run("folder.add", { name: join(name, values.name) }),
    });
  const rename = () =>
    ask({
      title: `Rename or move ${name}`,
      button: "Save",
      body: (
        <div class="fields">
          <Text label="Name" name="name" value={name.split("/").at(-1)} />
          <FolderChoice value={parentFolder(name)} />
        </div>
      ),
      async submit(values) {
        const to = join(values.folder, values.name);
        await run("folder.rename", { name, to });
        if (isAt(folderLink(name))) location.hash = folderLink(to);
      },
    });
  const remove = () =>
    ask({
      title: `Remove ${name}?`,
      button: "Remove",
      danger: true,
      body: <p>The folder has no VMs.</p>,
      async submit() {
        await run("folder.remove", { name });
        if (isAt(folderLink(name))) location.replace(folderLink(parentFolder(name)));
      },
    });
  const hasVms = inventory.vms.some((vm) => isBelow(vm.folder, name));
  return (
    <>
      <Action run={add}>New folder</Action>
      {name && <Action run={rename}>Rename</Action>}
      {name && (
        <Action kind="danger" disabled={hasVms && "Move its VMs elsewhere first"} run={remove}>
          Remove
        </Action>
      )}
    </>
  );
}
