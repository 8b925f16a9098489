// SPDX-License-Identifier: LGPL-2.1-or-later
// The fields that choose the folder and the resource pool of a VM.
import { isAdmin, run, session } from "../api";
import { ask, Choice, type Values } from "../dialog";
import { describeVms, inventory as current, refOf, type Vm } from "../inventory";

export const isBelow = (path: string | undefined, node: string): boolean =>
  path !== undefined && `${path}/`.startsWith(`${node}/`);

type Tree = "folder" | "pool";
const TOP_LEVEL: [string, string] = ["", "Top level"];

const granted = (tree: Tree): string[] =>
  (session.value?.grants ?? []).flatMap((grant) => (grant.role === "owner" && grant[tree]) || []);

export const mayMoveIn = (tree: Tree): boolean => isAdmin() || granted(tree).length > 0;

/** An owner chooses among its own.  A new VM needs one of its pools, or without any, one of its folders. */
function PlaceField({ tree, label, value, moves }: { tree: Tree; label: string; value?: string; moves?: boolean }) {
  const all = current.use().data?.[`${tree}s`] ?? [];
  const paths = isAdmin() ? all : all.filter((path) => granted(tree).some((own) => isBelow(path, own)));
  const hasTopLevel = isAdmin() || (!moves && tree === "folder" && granted("pool").length > 0);
  if (!paths.length) return null;
  return (
    <Choice
      label={label}
      name={tree}
      options={hasTopLevel ? [TOP_LEVEL, ...paths] : paths}
      value={value && paths.includes(value) ? value : undefined}
      optional
    />
  );
}

/** The fields "folder" and "pool".  Each is absent while there is nothing to choose. */
export const FolderChoice = (props: { value?: string; moves?: boolean }) => (
  <PlaceField tree="folder" label="Folder" {...props} />
);
export const PoolChoice = (props: { value?: string; moves?: boolean }) => (
  <PlaceField tree="pool" label="Pool" {...props} />
);

export function PlaceChoice({ like }: { like?: Vm }) {
  return (
    <>
      <FolderChoice />
      <PoolChoice value={like?.pool} />
    </>
  );
}

export const placeArgs = ({ folder, pool }: Values): object => ({ ...(folder && { folder }), ...(pool && { pool }) });

export function moveToPool(vms: Vm[]): void {
  ask({
    title: `Move ${describeVms(vms)} to a pool`,
    button: "Move",
    body: (
      <>
        <PoolChoice value={vms[0].pool} moves />
        <p>The pool's shares, limits, quota and grants apply at once, also to a running VM.</p>
      </>
    ),
    submit: async ({ pool }) => pool !== undefined && run("pool.put", { name: pool, vms: vms.map(refOf) }),
  });
}
