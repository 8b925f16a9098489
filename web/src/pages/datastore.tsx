// SPDX-License-Identifier: LGPL-2.1-or-later
import { notify, report, run, useQuery } from "../api";
import { ask, Check, confirmRun, Text } from "../dialog";
import { link } from "../format";
import {
  type Datastore,
  datastoresOf,
  type Inventory,
  isNfs,
  isWritable,
  type ObjectProps,
  type PageProps,
  refOf,
  type Vm,
} from "../inventory";
import { Table } from "../table";
import { Action, Capacity, Card, Facts, Heading, Loaded, NotFound, Problem, State, Tabs } from "../widgets";
import { Charts, plots } from "./charts";
import { evacuateDatastore } from "./evacuate";
import { Files } from "./files";
import { VmList } from "./vms";

interface Heartbeat {
  slot: number;
  kind: string;
  state: string;
  why: string;
  ip?: string;
  owner?: string;
  age_ms?: number;
}
interface Lock {
  object: string;
  path?: string;
  mode?: string;
  error?: string;
  holders?: { host?: string; slot?: number; holder: string }[];
}

function FoundVms({ name, known }: { name: string; known: Vm[] }) {
  const query = useQuery<{ machines: Vm[] }>("list", { dirs: [`[${name}]`] }, Infinity);
  const registered = new Map(known.filter((vm) => vm.registered).map((vm) => [vm.vmx, vm]));
  const missing = query.data?.machines.filter((vm) => !registered.has(vm.vmx) && !vm.error) ?? [];
  async function register(vms: Vm[]): Promise<void> {
    for (const vm of vms) await run("register", { vm: vm.vmx }).catch(report);
  }
  const registerAs = (vm: Vm) =>
    known.some((other) => other.registered === vm.name)
      ? ask({
          title: `Another VM is called ${vm.name}`,
          button: "Register",
          body: <Text label="Name" name="name" value={`${vm.name}-2`} />,
          submit: (values) => run("register", { vm: vm.vmx, name: values.name }),
        })
      : register([vm]);
  return (
    <Card
      title="VMs found on this datastore"
      actions={
        <Action disabled={!missing.length && "All VMs are registered"} run={() => register(missing)}>
          Register all
        </Action>
      }
    >
      <Loaded query={query}>
        {({ machines }) => (
          <Table
            rows={machines}
            empty="No .vmx file was found."
            columns={{
              Name: (vm) =>
                registered.has(vm.vmx) ? (
                  <a href={link("vm", refOf(registered.get(vm.vmx)!))}>{registered.get(vm.vmx)!.registered}</a>
                ) : (
                  vm.name
                ),
              State: (vm) => (
                <>
                  <State value={vm.state} /> {vm.error}
                </>
              ),
              Configuration: (vm) => vm.vmx,
            }}
            actions={(vm) =>
              registered.has(vm.vmx) ? "Registered" : <Action run={() => registerAs(vm)}>Register</Action>
            }
          />
        )}
      </Loaded>
    </Card>
  );
}

function Heartbeats({ name }: { name: string }) {
  const query = useQuery<{ heartbeats: Heartbeat[] }>("datastore.heartbeats", { name }, 5000);
  return (
    <Card title="Hosts that use this datastore">
      <Loaded query={query}>
        {({ heartbeats }) => (
          <Table
            rows={heartbeats}
            empty="No host has a heartbeat."
            columns={{
              Slot: (h) => h.slot,
              Host: (h) => h.ip || h.owner,
              State: (h) => <State value={h.state} />,
              "Last heartbeat": (h) => h.age_ms !== undefined && `${(h.age_ms / 1000).toFixed(1)} s ago`,
              Detail: (h) => h.why,
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Locks({ name }: { name: string }) {
  const query = useQuery<{ locks: Lock[]; incomplete?: boolean }>("datastore.locks", { name }, 15_000);
  return (
    <Card title={query.data?.incomplete ? "On-disk locks (partial list)" : "On-disk locks"}>
      <Loaded query={query}>
        {({ locks }) => (
          <Table
            rows={locks}
            empty="No on-disk lock is held."
            columns={{
              Object: (l) => l.path ?? l.object,
              Mode: (l) => l.mode ?? l.error,
              Holders: (l) =>
                l.holders?.map((h) => (
                  <div>
                    {h.host ?? `Slot ${h.slot}`} <State value={h.holder} />
                  </div>
                )),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

export const datastoreId = (d: Datastore): string => d.uuid ?? d.name;

/** A host that reports no kind finds a datastore to remove only by its name. */
const referenceOf = (d: Datastore): string => ("kind" in d ? datastoreId(d) : d.name);

export function adoptDatastore(d: Datastore, host?: string): void {
  confirmRun(
    "Adopt",
    d.name,
    isNfs(d)
      ? "First unregister its VMs and unmount it on all ESXi hosts. Nothing can stop ESXi from writing to a share, " +
          "and two writers corrupt a VM."
      : "Unmount it on all ESXi hosts first. Writing while ESXi uses the datastore corrupts it.",
    "datastore.adopt",
    { name: datastoreId(d), host },
  );
}

/** With "host", it is removed only from that host, unless the user chooses all. */
export function removeDatastore(d: Datastore, inventory: Inventory, on?: { host?: string; label: string }): void {
  const shared = !!inventory.cluster.datastores?.includes(d.name);
  const all = shared && !on;
  const storage = isNfs(d) ? "share" : "LUN";
  ask({
    title: `Remove ${d.name}${all ? " from all hosts" : on ? ` from ${on.label}` : ""}?`,
    button: "Remove",
    danger: true,
    body: (
      <>
        <p>The datastore is unmounted. Its data stays on the {storage}. This is refused while VMs or backups use it.</p>
        {shared && on && <Check label="Remove it from all hosts of the cluster" name="everywhere" />}
        <Check label={`Its ${storage} is lost: remove it although VMs that are off or backups use it`} name="force" />
      </>
    ),
    submit(values) {
      const args = { name: referenceOf(d), force: values.force ? true : undefined };
      if (all || values.everywhere) return run("cluster.datastore.remove", args);
      return run("datastore.remove", { ...args, host: on?.host });
    },
  });
}

export function renameDatastore(d: Datastore, { cluster }: Inventory): void {
  ask({
    title: `Rename ${d.name}`,
    button: "Rename",
    body: (
      <>
        <Text label="Name" name="to" value={d.name} />
        <p>Its VMs and backups are not affected.{cluster.clustered && " The name changes on all hosts."}</p>
      </>
    ),
    submit: ({ to }) =>
      run(cluster.clustered ? "cluster.datastore.rename" : "datastore.rename", { name: referenceOf(d), to }),
  });
}

export function DatastoreActions({ name, inventory }: ObjectProps) {
  const d = inventory.datastores.find((datastore) => datastore.name === name);
  if (!d) return null;
  const grow = () =>
    run("datastore.grow", { name: referenceOf(d) }).then(() => notify("The datastore has grown.", "success"));
  return (
    <>
      {!isNfs(d) && (
        <Action disabled={!isWritable(d) && "The datastore is not writable"} run={grow}>
          Grow
        </Action>
      )}
      <Action disabled={!isWritable(d) && "The datastore is not writable"} run={() => evacuateDatastore(d, inventory)}>
        Evacuate
      </Action>
      <Action run={() => renameDatastore(d, inventory)}>Rename</Action>
      <Action kind="danger" run={() => removeDatastore(d, inventory)}>
        Remove
      </Action>
    </>
  );
}

export function DatastorePage({ inventory, path: [id, tab, ...folder] }: PageProps) {
  const d = inventory.datastores.find((datastore) => datastoreId(datastore) === id);
  if (!d) return <NotFound kind="datastore" name={id} />;
  const { name } = d;
  const hosts = inventory.cluster.hosts;
  const writers = hosts.filter((host) => host.state === "online" && host.datastores?.includes(d.mountpoint));
  const vms = inventory.vms.filter((vm) => datastoresOf(vm).includes(name));
  return (
    <>
      <Heading title={name} icon="datastore" state={d.state}>
        <DatastoreActions name={name} inventory={inventory} />
      </Heading>
      <Problem text={d.error} />
      {d.needs_adoption && (
        <p class="notice warning">
          {isNfs(d) ? "ESXi may be using" : "ESXi has used"} this datastore. It is read-only until you adopt it.
          <Action run={() => adoptDatastore(d)}>Adopt</Action>
        </p>
      )}
      <section class="card">
        <Facts
          of={{
            Capacity: <Capacity total={d.capacity_bytes} free={d.free_bytes} />,
            "NFS share": d.server && `${d.server}:${d.export}`,
            Access: d.state === "online" && (isWritable(d) ? "Read and write" : "Read-only"),
            "Writable on":
              inventory.cluster.clustered && !d.needs_adoption && `${writers.length} of ${hosts.length} hosts`,
            UUID: d.uuid,
          }}
        />
      </section>
      <Tabs
        base={["datastore", id]}
        current={tab}
        tabs={{
          Files: <Files key={folder.join("/")} datastore={d} folder={folder} />,
          VMs: (
            <>
              <VmList inventory={inventory} vms={vms} empty="No VM of the inventory has files on this datastore." />
              <FoundVms name={name} known={inventory.vms} />
            </>
          ),
          Load: (
            <Charts
              of={{ datastore: name }}
              shown={[{ ...plots.space, top: d.capacity_bytes ?? 0 }, plots.disk, plots.latency, plots.iops]}
            />
          ),
          ...(!isNfs(d) && { Heartbeats: <Heartbeats name={id} />, Locks: <Locks name={id} /> }),
        }}
      />
    </>
  );
}
