// SPDX-License-Identifier: LGPL-2.1-or-later
// The page of a folder.
import type { PageProps } from "../inventory";
import { Heading, NotFound } from "../widgets";
import { FolderActions } from "./folders";
import { isBelow } from "./places";
import { VmList } from "./vms";

export function FolderPage({ inventory, path: [name] }: PageProps) {
  const vms = inventory.vms.filter((vm) => vm.folder && isBelow(vm.folder, name));
  if (!vms.length && !inventory.folders.includes(name)) return <NotFound kind="folder" name={name} />;
  return (
    <>
      <Heading title={name} icon="folder">
        <FolderActions name={name} inventory={inventory} />
      </Heading>
      <VmList inventory={inventory} vms={vms} empty="No VM is in or below this folder." />
    </>
  );
}
