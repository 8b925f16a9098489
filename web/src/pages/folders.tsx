// SPDX-License-Identifier: LGPL-2.1-or-later
// Folders of VMs, and the fields that choose them.
import { run, useQuery } from "../api";
import { ask, Choice, confirmRun, Several, Text } from "../dialog";
import { count } from "../format";
import { idOf, nameOf, type Vm } from "../inventory";
import { Action, Card, Heading, Loaded, Table } from "../widgets";

const SHOWN_VMS = 10;

interface Folder {
  name: string;
  vms: string[];
}

const useFolders = () => useQuery<{ folders: Folder[] }>("folder.list");
const usePaths = (): string[] => useFolders().data?.folders.map((folder) => folder.name) ?? [];

/** The field "folder".  It is absent while there are no folders. */
export function FolderChoice({ value = "" }: { value?: string }) {
  const paths = usePaths();
  return paths.length ? (
    <Choice label="Folder" name="folder" options={[["", "Top level"], ...paths]} value={value} optional />
  ) : null;
}

/** The field "folders", likewise. */
export function FolderSelection({ values = [] }: { values?: string[] }) {
  const paths = usePaths();
  return paths.length || values.length ? (
    <Several label="Also the VMs in or below these folders" name="folders" options={paths} values={values} />
  ) : null;
}

export function moveToFolder(vms: Vm[]): void {
  ask({
    title: `Move ${vms.length === 1 ? nameOf(vms[0]) : count(vms.length, "VM")} to a folder`,
    button: "Move",
    body: (
      <>
        <FolderChoice value={vms[0].folder} />
        <p>
          This changes which backup jobs and operators select a VM by its folder. Folders are added on the Folders page.
        </p>
      </>
    ),
    submit: async ({ folder }) => folder !== undefined && run("folder.put", { name: folder, vms: vms.map(idOf) }),
  });
}

function editFolder(name?: string): void {
  ask({
    title: name ? `Rename ${name}` : "Add a folder",
    button: "Save",
    body: <Text label="Path" name="path" value={name} hint="prod/web" />,
    submit: ({ path }) => (name ? run("folder.rename", { name, to: path }) : run("folder.add", { name: path })),
  });
}

const describe = ({ vms }: Folder): string =>
  vms.slice(0, SHOWN_VMS).join(", ") + (vms.length > SHOWN_VMS ? `, and ${vms.length - SHOWN_VMS} more` : "");

export function FoldersPage() {
  const query = useFolders();
  return (
    <>
      <Heading title="Folders" />
      <Card title="VM folders" actions={<Action run={() => editFolder()}>Add folder</Action>}>
        <Loaded query={query}>
          {({ folders }) => (
            <Table
              rows={folders}
              empty="No folders. Backup jobs and operators can select VMs by their folders."
              columns={{ Folder: (folder) => folder.name, VMs: describe }}
              actions={({ name, vms }) => (
                <>
                  <Action run={() => editFolder(name)}>Rename</Action>
                  <Action
                    kind="danger"
                    disabled={vms.length > 0 && "Move its VMs elsewhere first"}
                    run={() => confirmRun("Remove", name, "The folder has no VMs.", "folder.remove", { name })}
                  >
                    Remove
                  </Action>
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
