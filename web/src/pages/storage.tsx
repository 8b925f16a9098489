// SPDX-License-Identifier: LGPL-2.1-or-later
// Datastores, LUNs and iSCSI portals.
import { call, mayRun, notify, run, useQuery } from "../api";
import { ask, Check, Choice, confirmRun, FieldError, filled, Text, type Values } from "../dialog";
import { link, size } from "../format";
import { type Datastore, type Inventory, isNfs, isWritable, type PageProps, refOfHost } from "../inventory";
import { Table } from "../table";
import { Action, Capacity, Card, Heading, Loaded, State } from "../widgets";
import { reword } from "../wording";
import { useHost } from "./activity";
import { adoptDatastore, datastoreId, removeDatastore, renameDatastore } from "./datastore";
import { Waste } from "./waste";

const REFRESH_MS = 15_000;

interface Lun {
  name: string;
  device: string;
  bytes?: number;
  model?: string;
  paths?: number;
  contents?: string;
  label?: string;
  uuid?: string;
  used_by?: string;
  datastore?: string;
  error?: string;
  portal?: string;
  target?: string;
}
interface Portal {
  name: string;
  user?: string;
  error?: string;
}

/** Without "host", it is the host that serves the console. */
interface OnHost {
  inventory: Inventory;
  args: { host?: string };
}

/** Only the datastores of the console's host have pages.  Another host can use the same name for another volume. */
function DatastoreName({ name, uuid, inventory }: { name: string; uuid?: string; inventory: Inventory }) {
  const known = inventory.datastores.some((d) => d.name === name && d.uuid === uuid);
  return known ? <a href={link("datastore", uuid ?? name)}>{name}</a> : name;
}

const datastoreColumns = (inventory: Inventory) => ({
  Name: (d: Datastore) => <DatastoreName name={d.name} uuid={d.uuid} inventory={inventory} />,
  Type: (d: Datastore) => (isNfs(d) ? "NFS" : "VMFS"),
  State: (d: Datastore) => (
    <span>
      <State value={d.needs_adoption && d.state === "online" ? "needs adoption" : d.state} /> {reword(d.error ?? "")}
    </span>
  ),
  Capacity: (d: Datastore) => <Capacity total={d.capacity_bytes} free={d.free_bytes} />,
});

export function DatastoreTable({ inventory }: { inventory: Inventory }) {
  return (
    <Table
      rows={inventory.datastores}
      empty="No datastores. Under Storage, format a LUN, or add a VMFS volume or an NFS share."
      columns={datastoreColumns(inventory)}
    />
  );
}

const nameOfHost = ({ inventory, args }: OnHost): string =>
  inventory.cluster.hosts.find((host) => (args.host ? refOfHost(host) === args.host : host.local))?.name ?? "this host";

function MountActions({ datastore, ...on }: OnHost & { datastore: Datastore }) {
  const args = { name: datastoreId(datastore), ...on.args };
  const grow = () => run("datastore.grow", args).then(() => notify("The datastore has grown.", "success"));
  const remove = () => removeDatastore(datastore, on.inventory, { ...on.args, label: nameOfHost(on) });
  return (
    <>
      {datastore.needs_adoption && <Action run={() => adoptDatastore(datastore, on.args.host)}>Adopt</Action>}
      {isWritable(datastore) && !isNfs(datastore) && <Action run={grow}>Grow</Action>}
      <Action run={() => renameDatastore(datastore, on.inventory)}>Rename</Action>
      <Action kind="danger" run={remove}>
        Remove
      </Action>
    </>
  );
}

const AddShare = (on: OnHost) => mayRun("datastore.add") && <Action run={() => addShare(on)}>Add NFS datastore</Action>;

/** The inventory does not report a change of another host's datastores, so this also polls. */
function HostDatastores(on: OnHost) {
  const query = useQuery<{ datastores: Datastore[] }>("datastore.list", on.args, REFRESH_MS);
  return (
    <Card title={`Datastores of ${nameOfHost(on)}`} actions={<AddShare {...on} />}>
      <Loaded query={query}>
        {({ datastores }) => (
          <Table
            rows={datastores}
            empty="The host has no datastores. Format a LUN, or add a VMFS volume or an NFS share."
            columns={datastoreColumns(on.inventory)}
            actions={(datastore) => <MountActions datastore={datastore} {...on} />}
          />
        )}
      </Loaded>
    </Card>
  );
}

/** Runs on every host that is online, also after a failure.  One by one, because they change the same settings. */
async function runOnAllHosts({ cluster }: Inventory, operation: string, args: object = {}): Promise<void> {
  const failures: string[] = [];
  for (const host of cluster.hosts) {
    const { name, state } = host;
    if (state !== "online") {
      notify(`${name} was skipped, because it is ${state}.`, "warning");
      continue;
    }
    try {
      const result = await run(operation, { ...args, host: refOfHost(host) }, true);
      for (const text of result?.warnings ?? []) notify(`${name}: ${reword(text)}`, "warning");
    } catch (error) {
      failures.push(`${name}: ${(error as Error).message}.`);
    }
  }
  if (failures.length) throw new Error(failures.join(" "));
}

function discover({ inventory, args }: OnHost): void {
  ask({
    title: "Discover iSCSI targets",
    button: "Discover",
    body: (
      <>
        <Text label="Portal" name="name" hint="192.0.2.50, or array.example.com:3260" />
        <div class="fields">
          <Text label="CHAP user" name="user" optional />
          <Text label="CHAP secret" name="password" secret optional />
        </div>
        {inventory.cluster.hosts.length > 1 && <Check label="Discover on all hosts" name="everywhere" />}
      </>
    ),
    submit({ everywhere, ...values }) {
      const portal = filled({ ...values, name: values.name.trim() });
      return everywhere
        ? runOnAllHosts(inventory, "storage.discover", portal)
        : run("storage.discover", { ...portal, ...args });
    },
  });
}

function MountFields({ inventory, name }: { inventory: Inventory; name?: string }) {
  return (
    <>
      <div class="fields">
        <Text label="Datastore name" name="name" value={name} />
        <Text label="Mount options" name="options" hint="automatic" optional />
      </div>
      {inventory.cluster.clustered && <Check label="Add it to all hosts of the cluster" name="everywhere" checked />}
    </>
  );
}

const addDatastore = (device: string, { name, options, everywhere }: Values, args: OnHost["args"]) =>
  run(everywhere ? "cluster.datastore.add" : "datastore.add", { ...filled({ name, device, options }), ...args });

function addShare({ inventory, args }: OnHost): void {
  ask({
    title: "Add an NFS datastore",
    button: "Add",
    body: (
      <>
        <Text label="Share" name="share" hint="nas.example.org:/export/vms" />
        <MountFields inventory={inventory} />
        <p>It is read-only until you adopt it. For writing, the server must offer NFS 3 without root squash.</p>
      </>
    ),
    async submit(values) {
      const share = values.share.trim();
      if (!/^(nfs:\/\/[^/]+|[^/]+:)\/(?!\/)/.test(share))
        throw new FieldError("share", "Enter SERVER:/PATH or nfs://SERVER/PATH.");
      await addDatastore(share, values, args);
    },
  });
}

function LunActions({ lun, inventory, args }: OnHost & { lun: Lun }) {
  const mount = (values: Values) => addDatastore(lun.device, values, args);
  const add = () =>
    ask({
      title: `Add ${lun.name}`,
      button: "Add",
      body: <MountFields inventory={inventory} name={lun.label} />,
      submit: mount,
    });
  function format(): void {
    let formatted = false;
    ask({
      title: `Format ${lun.name}`,
      button: "Format and add",
      danger: lun.contents !== "empty",
      body: (
        <>
          <MountFields inventory={inventory} />
          <Choice label="VMFS version" name="version" options={["6", "5"]} />
          {lun.contents !== "empty" && (
            <>
              <p class="notice error">This LUN holds data ({lun.contents}). Formatting destroys it.</p>
              <Text label={`To confirm, type the LUN's name: ${lun.name}`} name="confirm" />
            </>
          )}
        </>
      ),
      async submit(values) {
        const { datastores } = await call<{ datastores: Datastore[] }>("datastore.list", args);
        if ([...datastores, ...inventory.datastores].some((d) => d.name === values.name))
          throw new FieldError("name", "A datastore with this name exists.");
        if (!formatted)
          await run("storage.format", {
            device: lun.device,
            name: values.name,
            version: values.version,
            confirm: values.confirm,
            ...args,
          });
        formatted = true;
        await mount(values);
      },
    });
  }
  const logIn = () =>
    confirmRun(
      "Log in",
      `to ${lun.target}`,
      "The host's open-iscsi connects now and at every boot, and the LUNs appear as block devices. " +
        "This is needed only for multipath.",
      "storage.login",
      { name: lun.portal, target: lun.target, ...args },
    );
  return (
    <>
      {lun.target && !lun.used_by && <Action run={logIn}>Log in</Action>}
      {lun.uuid && !lun.datastore && <Action run={add}>Add</Action>}
      {!lun.used_by && !lun.error && (
        <Action kind={lun.contents === "empty" ? undefined : "danger"} run={format}>
          Format
        </Action>
      )}
    </>
  );
}

function HostLuns({ inventory, args }: OnHost) {
  const several = inventory.cluster.hosts.length > 1;
  const query = useQuery<{ luns: Lun[]; portals: Portal[] }>("storage.list", args);
  const forget = ({ name }: Portal) =>
    confirmRun("Forget", name, `Its LUNs are no longer listed${several ? " on any host" : ""}.`, "storage.forget", {
      name,
      ...args,
    });
  return (
    <>
      <Card
        title="LUNs"
        actions={
          <>
            <Action run={() => discover({ inventory, args })}>Discover iSCSI targets</Action>
            <Action run={() => run("storage.rescan", args)}>Rescan</Action>
            {several && <Action run={() => runOnAllHosts(inventory, "storage.rescan")}>Rescan all hosts</Action>}
          </>
        }
      >
        <Loaded query={query}>
          {({ luns }) => (
            <Table
              rows={luns}
              empty="The host has no LUNs."
              columns={{
                LUN: (l) => (
                  <span>
                    {l.name}
                    <small class="line">
                      {[l.portal ? `iSCSI at ${l.portal}` : l.device, l.model, (l.paths ?? 0) > 1 && `${l.paths} paths`]
                        .filter(Boolean)
                        .join(" · ")}
                    </small>
                  </span>
                ),
                Size: (l) => <span class="nowrap">{size(l.bytes)}</span>,
                Contents: (l) => l.contents ?? l.error,
                "Used by": (l) =>
                  l.datastore ? <DatastoreName name={l.datastore} uuid={l.uuid} inventory={inventory} /> : l.used_by,
              }}
              actions={(l) => <LunActions lun={l} inventory={inventory} args={args} />}
            />
          )}
        </Loaded>
      </Card>
      {!!query.data?.portals.length && (
        <Card title="iSCSI portals">
          <Table
            rows={query.data.portals}
            empty=""
            columns={{
              Portal: (p) => p.name,
              State: (p) => <State value={p.error ? "offline" : "online"} />,
              "CHAP user": (p) => p.user,
            }}
            actions={(p) => (
              <Action kind="danger" run={() => forget(p)}>
                Forget
              </Action>
            )}
          />
        </Card>
      )}
    </>
  );
}

export function HostStorage(on: OnHost) {
  return (
    <>
      <HostDatastores {...on} />
      <HostLuns {...on} />
    </>
  );
}

export function StoragePage({ inventory }: PageProps) {
  const host = useHost(inventory);
  return (
    <>
      <Heading title="Storage" />
      <Card title="Datastores" actions={!host.args.host && <AddShare inventory={inventory} args={host.args} />}>
        <DatastoreTable inventory={inventory} />
      </Card>
      {mayRun("waste") && <Waste />}
      {mayRun("storage.list") && host.chooser}
      {mayRun("storage.list") && host.args.host && <HostDatastores inventory={inventory} args={host.args} />}
      {mayRun("storage.list") && <HostLuns inventory={inventory} args={host.args} />}
    </>
  );
}
