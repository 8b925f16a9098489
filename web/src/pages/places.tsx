// SPDX-License-Identifier: LGPL-2.1-or-later
// The fields that choose the folder, the resource pool and the datastore of a VM.
import { useLayoutEffect, useState } from "preact/hooks";
import { isAdmin, run, session, useQuery } from "../api";
import { ask, Choice, type Values } from "../dialog";
import { datastoreOptions, describeVms, type Inventory, inventory as current, refOf, type Vm } from "../inventory";

export const isBelow = (path: string | undefined, node: string): boolean =>
  path !== undefined && `${path}/`.startsWith(`${node}/`);

type Tree = "folder" | "pool";
const TOP_LEVEL: [string, string] = ["", "Top level"];

const granted = (tree: Tree): string[] =>
  (session.value?.grants ?? []).flatMap((grant) => (grant.role === "owner" && grant[tree]) || []);

export const mayMoveIn = (tree: Tree): boolean => isAdmin() || granted(tree).length > 0;

interface PlaceProps {
  value?: string;
  moves?: boolean;
  /** Also gets the first choice. */
  change?: (path?: string) => void;
}

/** An owner chooses among its own.  A new VM needs one of its pools, or without any, one of its folders. */
function PlaceField({ tree, label, value, moves, change }: PlaceProps & { tree: Tree; label: string }) {
  const all = current.use().data?.[`${tree}s`] ?? [];
  const paths = isAdmin() ? all : all.filter((path) => granted(tree).some((own) => isBelow(path, own)));
  const hasTopLevel = isAdmin() || (!moves && tree === "folder" && granted("pool").length > 0);
  const options = hasTopLevel ? [TOP_LEVEL, ...paths] : paths;
  const usual = hasTopLevel ? "" : paths[0];
  const first = value && paths.includes(value) ? value : usual;
  useLayoutEffect(() => change?.(first), []);
  if (!paths.length) return null;
  return <Choice label={label} name={tree} options={options} value={first} change={change} optional />;
}

/** The fields "folder" and "pool".  Each is absent while there is nothing to choose. */
export const FolderChoice = (props: PlaceProps) => <PlaceField tree="folder" label="Folder" {...props} />;
export const PoolChoice = (props: PlaceProps) => <PlaceField tree="pool" label="Pool" {...props} />;

export function PlaceChoice({ like, changePool }: { like?: Vm; changePool: PlaceProps["change"] }) {
  return (
    <>
      <FolderChoice />
      <PoolChoice value={like?.pool} change={changePool} />
    </>
  );
}

/** The field "dir", with what the quotas of the pool and of those above it allow.  "usual" labels an empty choice. */
export function DatastoreChoice({ inventory, pool, usual }: { inventory: Inventory; pool?: string; usual?: string }) {
  const pools = useQuery<{ pools: { name: string; quota?: { datastores?: string[] } }[] }>("pool.usage").data?.pools;
  const lists = (pools ?? []).filter(({ name }) => isBelow(pool, name)).map(({ quota }) => quota?.datastores);
  const allowed = datastoreOptions(inventory).filter(([, name]) => lists.every((list) => list?.includes(name) ?? true));
  const options: [string, string][] = usual ? [["", usual], ...allowed] : allowed;
  const [picked, pick] = useState<string>();
  const value = (options.find(([dir]) => dir === picked) ?? options[0])?.[0];
  // A Choice keeps a value that is no longer an option, so other options need a new one.
  const key = String(options);
  return <Choice key={key} label="Datastore" name="dir" {...{ options, value }} change={pick} optional={!!usual} />;
}

/** The datastore, folder and pool of a new VM. */
export function NewPlace({ inventory, like }: { inventory: Inventory; like?: Vm }) {
  const [pool, setPool] = useState<string>();
  return (
    <>
      <DatastoreChoice inventory={inventory} pool={pool} />
      <PlaceChoice like={like} changePool={setPool} />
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
