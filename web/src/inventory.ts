// SPDX-License-Identifier: LGPL-2.1-or-later
// What every page knows about the host.  The host pushes the changes, through the operation "watch".
import { call, mayRun, pause, type Query, refresh, renewSession, session, Store, type Task } from "./api";
import { compare, count, time } from "./format";
import { setMountpoints } from "./wording";

const WAIT_S = 10;
/** A host that has lost power closes no connection, so only the lack of a reply shows it. */
const SILENCE_MS = 20_000;
const FIRST_REPLY_MS = 45_000;
const RETRY_MS = 3000;

export interface Usage {
  key: number;
  cpu_percent: number;
  memory_bytes: number;
}
export interface Drive {
  node: string;
  kind: "disk" | "cdrom";
  path?: string;
  bytes: number;
  mode: string;
  multi_writer?: boolean;
}
export interface Nic {
  node: string;
  model: string;
  network: string;
  mac: string;
  connected: boolean;
}
export interface Vm {
  /** Of its row in the inventory.  VMs outside the datastores can have the same path on two hosts. */
  key?: number;
  vmx: string;
  name?: string;
  registered?: string;
  uid?: string;
  state: string;
  reason?: string;
  error?: string;
  host?: string;
  cpus?: number;
  memory_bytes?: number;
  guest_os?: string;
  template?: boolean;
  folder?: string;
  pool?: string;
  /** The role that the user's grants give on it. */
  access?: "owner" | "operator" | "power" | "read-only" | "template";
  /** False after a command or the guest has powered it off. */
  wanted_on?: boolean;
  /** It is off because its host has failed. */
  lost?: boolean;
  started?: number;
  autostart?: { order: number; delay: number; stop?: string; stop_timeout?: number };
  ha?: { priority: string; max_restarts: number; restart_on_panic?: boolean; agent_timeout?: number };
  ip_addresses?: string[];
  guest_service?: "agent" | "tools";
  tags?: string[];
  disks?: { node: string; path?: string; bytes: number }[];
  networks?: string[];
}
/** The result of "status". */
export interface VmDetails extends Vm {
  firmware?: string;
  annotation?: string;
  attributes?: Record<string, string>;
  agent?: boolean;
  serial_socket?: string;
  last_exit?: { reason: string; detail: string };
  config?: Record<string, string>;
  /** The values that the host applies, in their usual spelling. */
  settings?: Record<string, string>;
  drives?: Drive[];
  nics?: Nic[];
}
export interface Alarm {
  id: number;
  type: string;
  subject: string;
  /** The ID of the VM, host or datastore that is the subject. */
  uid?: string;
  severity: string;
  state: string;
  message: string;
  time: number;
  ended?: number;
  hosts: string[];
  acknowledged_by?: string;
}
export interface LastBackup {
  uid: string;
  jobs: string[];
  time?: number;
  error?: string;
}
export interface Datastore {
  name: string;
  state: string;
  mountpoint: string;
  uuid?: string;
  error?: string;
  read_only?: boolean;
  needs_adoption: boolean;
  kind?: string;
  server?: string;
  export?: string;
  capacity_bytes?: number;
  free_bytes?: number;
}
export interface Network {
  name: string;
  bridge?: string;
  vlan?: number;
  trunk?: string;
  mtu?: number;
  allow_macs?: string;
  /** This host does not have it, so only its name is known. */
  elsewhere?: boolean;
  state?: string;
  problem?: string;
}
export interface Host {
  name: string;
  version: string;
  cpus: number;
  cpu_mhz: number;
  memory_bytes: number;
  memory_available_bytes: number;
  cpu_percent?: number;
  uptime_s: number;
  maintenance: boolean;
}
export interface Member {
  name: string;
  /** Only in a cluster. */
  uid?: string;
  address: string;
  state: string;
  maintenance?: boolean;
  coordinator?: boolean;
  local?: boolean;
  cpus?: number;
  memory_bytes?: number;
  memory_available_bytes?: number;
  cpu_mhz?: number;
  version?: string;
  vms?: number;
  entering_maintenance?: boolean;
  second_address?: string;
  migration_address?: string;
  datastores?: string[];
  networks?: string[];
  network_states?: Record<string, { state?: string; problem?: string }>;
}
export interface Cluster {
  clustered: boolean;
  hosts: Member[];
  name?: string;
  quorum?: boolean;
  directory?: string;
  datastores?: string[];
  networks?: string[];
  cpu_model?: string;
  host_failures?: number;
  ha_default?: boolean;
  memory_overcommit?: string;
  drs?: string;
  drs_interval?: number;
  drs_threshold?: number;
}
export interface Inventory {
  host?: Host;
  vms: Vm[];
  datastores: Datastore[];
  networks: Network[];
  /** Their paths. */
  folders: string[];
  pools: string[];
  cluster: Cluster;
  alarms: Alarm[];
  tasks: Task[];
  /** By the VM's path. */
  usage: Map<number | undefined, Usage>;
  /** By the VM's ID. */
  backups: Map<string, LastBackup>;
}
export interface PageProps {
  inventory: Inventory;
  path: string[];
}
/** Names a host, a datastore, a network or a folder. */
export interface ObjectProps {
  inventory: Inventory;
  name: string;
}
export interface VmProps {
  inventory: Inventory;
  vm: VmDetails;
}

/** The argument "vm" of operations, and what addresses and selections call the VM.  A name could pass to another VM. */
export const refOf = (vm: Vm): string => vm.uid ?? vm.registered ?? vm.vmx;
/** The argument "host" of operations, and what addresses call the host. */
export const refOfHost = (host: Member): string => host.uid ?? host.name;
/** The name decides only if the alarm or the object has no ID. */
export const isAbout = (alarm: Alarm, uid: string | undefined, name: string | undefined): boolean =>
  alarm.uid && uid ? alarm.uid === uid : alarm.subject === name;
export const nameOf = (vm: Vm): string => vm.registered ?? vm.name ?? vm.vmx;
export const describeVms = (vms: Vm[]): string => (vms.length === 1 ? nameOf(vms[0]) : count(vms.length, "VM"));
export const isRunning = (vm: Vm): boolean => vm.state === "on" || vm.state === "paused";

const POWER = ["start", "stop", "reset", "reboot", "resume"];
const OPERATIONS_OF = {
  operator: [...POWER, "pause", "suspend", "log"],
  power: POWER,
  template: ["clone"],
  "read-only": [] as string[],
};
/** For a change of the VM. */
export const mayRunOn = (operation: string, { access = "owner" }: Vm): boolean =>
  mayRun(operation) && (access === "owner" || OPERATIONS_OF[access].includes(operation));

/** The networks of this host, and by their names those that only other hosts have. */
export function allNetworks({ networks, cluster }: Inventory): Network[] {
  const own = new Set(networks.map(({ name }) => name));
  const others = new Set(cluster.hosts.flatMap((host) => (host.local ? [] : (host.networks ?? []))));
  return [...networks, ...[...others].filter((name) => !own.has(name)).map((name) => ({ name, elsewhere: true }))];
}

export const isNfs = (d: Datastore): boolean => d.kind === "nfs";
export const isWritable = (d: Datastore): boolean => d.state === "online" && !d.read_only && !d.needs_adoption;

export const datastoreOptions = ({ datastores }: Inventory): [string, string][] =>
  datastores.filter(isWritable).map((d) => [`[${d.uuid ?? d.name}]`, d.name]);

export const vmChoices = ({ vms }: Inventory): [string, string][] =>
  vms.filter((vm) => vm.registered).map((vm) => [refOf(vm), nameOf(vm)]);
export const hostChoices = (hosts: Member[]): [string, string][] => hosts.map((host) => [refOfHost(host), host.name]);

export const datastoreOf = (path = ""): string | undefined => /^\[(.*?)\] /.exec(path)?.[1];
export const datastoresOf = (vm: Vm): string[] =>
  [...new Set([vm.vmx, ...(vm.disks ?? []).map((disk) => disk.path)].map(datastoreOf))].flatMap((name) => name ?? []);
export const diskBytes = (vm: Vm): number => (vm.disks ?? []).reduce((sum, disk) => sum + disk.bytes, 0);
export const hostOf = (vm: Vm, { cluster, host }: Inventory): string | undefined =>
  cluster.clustered ? vm.host : host?.name;

/** The hosts of the cluster, or the one that is in none. */
export function hostsOf({ cluster, host, vms }: Inventory): Member[] {
  if (cluster.clustered) return cluster.hosts;
  return host ? [{ ...host, address: "", state: "online", local: true, vms: vms.filter(isRunning).length }] : [];
}

/** For a name that the inventory has at present, such as that of a VM's host. */
export function refOfHostNamed(name: string, { cluster }: Inventory): string {
  return cluster.hosts.find((host) => host.name === name)?.uid ?? name;
}

export function hostState(host: Member): string {
  if (host.entering_maintenance) return "entering maintenance";
  return host.maintenance ? "maintenance" : host.state;
}

/** The CPU time that the VMs of each host use, in CPUs. */
export function cpusUsed(inventory: Inventory): Map<string | undefined, number> {
  const used = new Map<string | undefined, number>();
  for (const vm of inventory.vms) {
    const host = hostOf(vm, inventory);
    used.set(host, (used.get(host) ?? 0) + (inventory.usage.get(vm.key)?.cpu_percent ?? 0) / 100);
  }
  return used;
}

/** It still holds its lock, but its host is down or cut off. */
export const isStranded = (vm: Vm, { hosts }: Inventory["cluster"]): boolean =>
  isRunning(vm) && hosts.some((host) => host.name === vm.host && host.state !== "online");

/** The state as the console shows it. */
export function stateOf(vm: Vm, { alarms, cluster }: Inventory): string {
  if (isStranded(vm, cluster)) return "unknown";
  if (vm.state !== "off") return vm.state;
  if (vm.template) return "template";
  if (vm.wanted_on === false) return "off";
  if (alarms.some((alarm) => alarm.type === "vm-crashed" && isAbout(alarm, vm.uid, vm.registered))) return "crashed";
  return vm.lost ? "lost" : "off";
}

export const inventory = new Store<Query<Inventory>>({});

interface Changes extends Partial<Omit<Inventory, "usage" | "backups">> {
  cursor: number;
  complete: boolean;
  activity?: number;
  vms: Vm[];
  removed: number[];
  usage?: Usage[];
  backups?: LastBackup[];
}

function apply(old: Inventory | undefined, changes: Changes): Inventory {
  let vms = changes.complete ? [] : (old?.vms ?? []);
  if (changes.vms.length || changes.removed.length) {
    const replaced = new Set([...changes.vms.map((vm) => vm.key), ...changes.removed]);
    vms = [...vms.filter((vm) => !replaced.has(vm.key)), ...changes.vms].sort((a, b) => compare(nameOf(a), nameOf(b)));
  }
  if (changes.datastores) setMountpoints(changes.datastores);
  return {
    vms,
    host: changes.host ?? old?.host,
    datastores: changes.datastores ?? old?.datastores ?? [],
    networks: changes.networks ?? old?.networks ?? [],
    folders: changes.folders ?? old?.folders ?? [],
    pools: changes.pools ?? old?.pools ?? [],
    cluster: changes.cluster ?? old?.cluster ?? { clustered: false, hosts: [] },
    alarms: changes.alarms ?? old?.alarms ?? [],
    tasks: changes.tasks ?? old?.tasks ?? [],
    usage: changes.usage ? new Map(changes.usage.map((usage) => [usage.key, usage])) : (old?.usage ?? new Map()),
    backups: changes.backups ? new Map(changes.backups.map((row) => [row.uid, row])) : (old?.backups ?? new Map()),
  };
}

const visible = (): Promise<unknown> =>
  document.hidden
    ? new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }))
    : Promise.resolve();

/** Follows the host until the session ends.  A hidden page does not, so its session can expire. */
export async function follow(): Promise<void> {
  const opened = session.value;
  let [since, activity, answered] = [0, 0, 0];
  for (inventory.set({}); session.value === opened; await visible()) {
    try {
      const changes = await call<Changes>("watch", { since, wait: WAIT_S }, since ? SILENCE_MS : FIRST_REPLY_MS);
      if (session.value !== opened) return;
      answered = Date.now() / 1000;
      inventory.set({ data: apply(inventory.value.data, changes) });
      if (since && changes.activity && changes.activity !== activity) {
        refresh();
        await renewSession();
      }
      [since, activity] = [changes.cursor, changes.activity ?? activity];
    } catch (error) {
      if (session.value !== opened) return;
      const age = answered ? ` What is shown is out of date: it is from ${time(answered)}.` : "";
      inventory.set({ ...inventory.value, error: (error as Error).message + age });
      await pause(RETRY_MS);
      since = 0;
    }
  }
}

/** Returns once the VM is in the inventory, or after a while. */
export async function awaitVm(name: string): Promise<void> {
  for (let tries = 0; tries < 50 && !inventory.value.data?.vms.some((vm) => vm.registered === name); tries++)
    await pause(100);
}
