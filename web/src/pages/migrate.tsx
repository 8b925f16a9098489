// SPDX-License-Identifier: LGPL-2.1-or-later
// The dialog that moves VMs to another host or datastore.
import { useState } from "preact/hooks";
import { run, useQuery } from "../api";
import { ask, Choice, type Values } from "../dialog";
import { count, size } from "../format";
import {
  cpusUsed,
  datastoreOf,
  datastoresOf,
  describeVms,
  hostState,
  type Inventory,
  isRunning,
  isWritable,
  nameOf,
  refOf,
  refOfHostNamed,
  type Vm,
} from "../inventory";
import { State } from "../widgets";
import { runBatch } from "./batch";

const CHECKED_VMS = 8;

interface Destination {
  host?: string;
  datastore?: string;
}
type Options = [string, string][];

/** The one with the most free memory comes first. */
function hostOptions(vms: Vm[], inventory: Inventory): Options {
  const used = cpusUsed(inventory);
  return inventory.cluster.hosts
    .filter((host) => hostState(host) === "online" && vms.some((vm) => vm.host !== host.name))
    .sort((a, b) => (b.memory_available_bytes ?? 0) - (a.memory_available_bytes ?? 0))
    .map(({ name, cpus = 1, memory_available_bytes }) => {
      const percent = Math.round((100 * (used.get(name) ?? 0)) / cpus);
      return [name, `${name}: VMs use ${percent}% of the CPUs, ${size(memory_available_bytes)} of memory free`];
    });
}

const isStoredOn = (vm: Vm, datastore: string): boolean => datastoresOf(vm).every((name) => name === datastore);

const datastoreOptions = (vms: Vm[], { datastores }: Inventory): Options =>
  datastores
    .filter((d) => isWritable(d) && vms.some((vm) => !isStoredOn(vm, d.name)))
    .map((d) => [d.name, `${d.name}: ${size(d.free_bytes)} free of ${size(d.capacity_bytes)}`]);

export const canMigrate = (vms: Vm[], inventory: Inventory): boolean =>
  hostOptions(vms, inventory).length + datastoreOptions(vms, inventory).length > 0;

function Compatibility({ vm, host }: { vm: Vm; host: string }) {
  const { data, error } = useQuery<{ warnings?: string[] }>("migrate", { vm: refOf(vm), host, check: true }, Infinity);
  return (
    <p role="status">
      <State value={error ? "incompatible" : data ? "compatible" : "checking"} /> {nameOf(vm)}{" "}
      <small>{error ?? data?.warnings?.join(". ")}</small>
    </p>
  );
}

function HostFields({ vms, inventory, first }: { vms: Vm[]; inventory: Inventory; first?: string }) {
  const options = hostOptions(vms, inventory);
  const [host, setHost] = useState(first ?? options[0][0]);
  const moving = vms.filter((vm) => vm.host !== host);
  const running = moving.filter(isRunning);
  return (
    <>
      <Choice label="Destination" name="host" options={options} value={host} change={setHost} />
      {running.slice(0, CHECKED_VMS).map((vm) => (
        <Compatibility key={refOf(vm)} vm={vm} host={refOfHostNamed(host, inventory)} />
      ))}
      {running.length > CHECKED_VMS && (
        <p>{`The other ${count(running.length - CHECKED_VMS, "VM")} will be checked when their turn comes.`}</p>
      )}
      {running.length < moving.length && <p>A VM that is not running will start on this host from now on.</p>}
    </>
  );
}

function PartChoice({ vm }: { vm: Vm }) {
  const disks: Options = (vm.disks ?? []).map(({ node, path }) => [node, `Only ${node}, now on ${datastoreOf(path)}`]);
  return <Choice label="Move" name="disk" optional options={[["", "The whole VM"], ...disks]} />;
}

function Fields({ vms, inventory, first }: { vms: Vm[]; inventory: Inventory; first: Destination }) {
  const [hosts, datastores] = [hostOptions(vms, inventory), datastoreOptions(vms, inventory)];
  const kinds = [hosts.length && "Host", datastores.length && "Datastore"].flatMap((kind) => kind || []);
  const [kind, setKind] = useState(first.datastore ? "Datastore" : kinds[0]);
  return (
    <>
      <Choice label="Change the" name="kind" options={kinds} value={kind} change={setKind} />
      {kind === "Host" ? (
        <HostFields vms={vms} inventory={inventory} first={first.host} />
      ) : (
        <Choice label="Destination" name="datastore" options={datastores} value={first.datastore} />
      )}
      {kind !== "Host" && vms.length === 1 && <PartChoice vm={vms[0]} />}
    </>
  );
}

function request(vm: Vm, { host, datastore, disk }: Values): [string, object] {
  if (datastore) return ["move", { vm: refOf(vm), dir: `[${datastore}]`, disks: disk ? [disk] : undefined }];
  return isRunning(vm) ? ["migrate", { vm: refOf(vm), host }] : ["cluster.home", { name: host, vms: [refOf(vm)] }];
}

const isThere = (vm: Vm, { host, datastore }: Destination): boolean =>
  datastore ? isStoredOn(vm, datastore) : !!host && vm.host === host;

export function migrateVms(vms: Vm[], inventory: Inventory, first: Destination = {}): void {
  if (!canMigrate(vms, inventory) || vms.every((vm) => isThere(vm, first))) return;
  ask({
    title: `Migrate ${describeVms(vms)}`,
    button: "Migrate",
    body: <Fields vms={vms} inventory={inventory} first={first} />,
    async submit(values) {
      // The names are those that the dialog shows, and can have changed since it opened.
      const destination = {
        host: refOfHostNamed(values.host, inventory),
        datastore: inventory.datastores.find((d) => d.name === values.datastore)?.uuid ?? values.datastore,
        disk: values.disk,
      };
      if (vms.length === 1) return run(...request(vms[0], destination));
      const moving = vms.filter((vm) => !isThere(vm, values));
      if (destination.datastore) return runBatch("Migrate", moving, "move", { dir: `[${destination.datastore}]` });
      const [running, resting] = [moving.filter(isRunning), moving.filter((vm) => !isRunning(vm))];
      if (resting.length) await run("cluster.home", { name: destination.host, vms: resting.map(refOf) });
      if (running.length) runBatch("Migrate", running, "migrate", { host: destination.host });
    },
  });
}
