// SPDX-License-Identifier: LGPL-2.1-or-later
// The objects of the inventory, arranged as the views of the tree show them.
import { compare, link } from "./format";
import type { IconName } from "./icons";
import {
  allNetworks,
  datastoresOf,
  hostOf,
  hostsOf,
  hostState,
  type Inventory,
  isAbout,
  nameOf,
  refOf,
  refOfHost,
  stateOf,
  type Vm,
} from "./inventory";
import { matches } from "./widgets";
import { guestName } from "./wording";

export const ROOT = "root";

/** An object at one place of the tree.  A VM can be at several, for example under each of its networks. */
export interface Node {
  kind: IconName;
  /** How operations name it.  The top folder has the empty name. */
  name: string;
  label: string;
  href: string;
  state?: string;
  vm?: Vm;
  children: string[];
}
type Description = Omit<Node, "children">;

/** By ID, which is the same after a change of the inventory. */
export class Nodes extends Map<string, Node> {
  constructor() {
    super([[ROOT, { kind: "folder", name: "", label: "", href: "", children: [] }]]);
  }

  /** Returns the ID. */
  add(parent: string, node: Description): string {
    const id = `${parent}\n${node.href}`;
    if (!this.has(id)) {
      this.set(id, { ...node, children: [] });
      this.get(parent)!.children.push(id);
    }
    return id;
  }
}

export const folderLink = (path: string): string => (path ? link("folder", path) : link("vms"));
export const parentFolder = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf("/")));

const describeVm = (vm: Vm, inventory: Inventory): Description => ({
  kind: "vm",
  name: refOf(vm),
  label: nameOf(vm),
  href: link("vm", refOf(vm)),
  state: stateOf(vm, inventory),
  vm,
});

const describeFolder = (name: string, label: string): Description => ({
  kind: "folder",
  name,
  label,
  href: folderLink(name),
});

const describeHosts = (inventory: Inventory): Description[] =>
  hostsOf(inventory).map((host) => ({
    kind: "host",
    name: host.name,
    label: host.name,
    href: link("hosts", refOfHost(host)),
    state: hostState(host),
  }));

function alarmLevel({ alarms }: Inventory, prefix: string, subject: string, uid?: string): string | undefined {
  const found = alarms.filter((alarm) => alarm.type.startsWith(prefix) && isAbout(alarm, uid, subject));
  return (found.find((alarm) => alarm.severity === "critical") ?? found[0])?.severity;
}

const describeDatastores = (inventory: Inventory): Description[] =>
  inventory.datastores.map(({ name, state, uuid }) => ({
    kind: "datastore",
    name,
    label: name,
    href: link("datastore", uuid ?? name),
    state: state === "online" ? (alarmLevel(inventory, "datastore-", name, uuid) ?? state) : state,
  }));

const describeNetworks = (inventory: Inventory): Description[] =>
  allNetworks(inventory).map(({ name, state }) => ({
    kind: "network",
    name,
    label: name,
    href: link("network", name),
    state: alarmLevel(inventory, "network-", name) ?? state,
  }));

/** Puts each VM under the groups that it names.  One that names none of them goes to "rest", if that is given. */
function addGroups(
  nodes: Nodes,
  parent: string,
  groups: Description[],
  inventory: Inventory,
  groupsOf: (vm: Vm) => (string | undefined)[],
  rest?: string,
): void {
  const ids = new Map<string | undefined, string>(groups.map((group) => [group.name, nodes.add(parent, group)]));
  for (const vm of inventory.vms) {
    const places = groupsOf(vm).flatMap((name) => ids.get(name) ?? []);
    if (!places.length && rest) places.push(rest);
    for (const place of places) nodes.add(place, describeVm(vm, inventory));
  }
}

function addHosts(nodes: Nodes, inventory: Inventory): void {
  const { clustered, name = "Cluster" } = inventory.cluster;
  const top = clustered ? nodes.add(ROOT, { kind: "cluster", name, label: name, href: link("cluster") }) : ROOT;
  addGroups(nodes, top, describeHosts(inventory), inventory, (vm) => [hostOf(vm, inventory)], top);
}

function addFolders(nodes: Nodes, inventory: Inventory): void {
  const ids = new Map([["", nodes.add(ROOT, describeFolder("", "All VMs"))]]);
  function place(path: string): string {
    if (!ids.has(path))
      ids.set(path, nodes.add(place(parentFolder(path)), describeFolder(path, path.split("/").at(-1)!)));
    return ids.get(path)!;
  }
  for (const path of [...inventory.folders].sort(compare)) place(path);
  for (const vm of inventory.vms) nodes.add(place(vm.folder ?? ""), describeVm(vm, inventory));
}

const builders = {
  Hosts: addHosts,
  VMs: addFolders,
  Storage: (nodes, inventory) => addGroups(nodes, ROOT, describeDatastores(inventory), inventory, datastoresOf),
  Networks: (nodes, inventory) =>
    addGroups(nodes, ROOT, describeNetworks(inventory), inventory, (vm) => vm.networks ?? []),
} satisfies Record<string, (nodes: Nodes, inventory: Inventory) => void>;

export type View = keyof typeof builders;
export const views = Object.keys(builders) as View[];

export function arrange(view: View, inventory: Inventory): Nodes {
  const nodes = new Nodes();
  builders[view](nodes, inventory);
  return nodes;
}

/** A tag matches only as a whole: "env/prod", "env" or "prod". */
function hasTag(vm: Vm, text: string): boolean {
  const names = (vm.tags ?? []).flatMap((tag) => [tag, ...tag.split("/")]);
  return names.some((name) => name.toLowerCase() === text.trim().toLowerCase());
}

export function vmMatches(text: string, vm: Vm, ...more: (string | undefined)[]): boolean {
  const texts = [nameOf(vm), guestName(vm.guest_os), ...(vm.ip_addresses ?? []), ...more];
  return hasTag(vm, text) || text.split(" ").every((word) => hasTag(vm, word) || matches(word, ...texts));
}

/** The objects of all kinds that match, as a flat list. */
export function search(text: string, inventory: Inventory): Nodes {
  const nodes = new Nodes();
  const others = [
    ...describeHosts(inventory),
    ...inventory.folders.map((path) => describeFolder(path, path)),
    ...describeDatastores(inventory),
    ...describeNetworks(inventory),
  ];
  for (const node of others) if (matches(text, node.label)) nodes.add(ROOT, node);
  for (const vm of inventory.vms) if (vmMatches(text, vm)) nodes.add(ROOT, describeVm(vm, inventory));
  return nodes;
}
