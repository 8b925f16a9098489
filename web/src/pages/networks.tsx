// SPDX-License-Identifier: LGPL-2.1-or-later
// The networks of VMs, which vSphere calls port groups.
import { call, run, useQuery } from "../api";
import { ask, Check, Choice, confirmRun, Count, filled, saveChanges, Text, type Values } from "../dialog";
import { link } from "../format";
import {
  allNetworks,
  hostsOf,
  type Inventory,
  type Member,
  type Network,
  type ObjectProps,
  type PageProps,
  refOfHost,
} from "../inventory";
import { Table } from "../table";
import { Action, Card, Facts, Heading, Loaded, NotFound, State, Tabs } from "../widgets";
import { reword } from "../wording";
import { useHost } from "./activity";
import { HostInterfaces, type Interfaces } from "./interfaces";
import { VmList } from "./vms";

type HostArguments = { host?: string };

const isShared = ({ cluster }: Inventory, name: string): boolean => !!cluster.networks?.includes(name);
function scopeOf(inventory: Inventory, { name, elsewhere }: Network): string {
  const hosts = hostsOf(inventory).filter((host) => (host.local ? !elsewhere : host.networks?.includes(name)));
  return isShared(inventory, name) ? "All hosts" : hosts.map((host) => host.name).join(", ");
}
const connectionOf = ({ bridge, elsewhere }: Network): string => (elsewhere ? "" : bridge ? `Switch ${bridge}` : "NAT");
const hostWith = (inventory: Inventory, args: HostArguments): Member | undefined =>
  hostsOf(inventory).find((host) => (args.host ? refOfHost(host) === args.host : host.local));
const vlanOf = ({ trunk, vlan }: Network) => (trunk ? `Trunk: ${trunk}` : vlan);
const vmsOn = ({ vms }: Inventory, name: string) => vms.filter((vm) => vm.networks?.includes(name));

async function switchOptions(args: HostArguments): Promise<[string, string][]> {
  const { interfaces } = await call<Interfaces>("host.interface.list", args);
  return interfaces.filter(({ type }) => type === "bridge").map(({ name }) => [name, `Switch ${name}`]);
}

function NetworkFields({ bridges, network }: { bridges: [string, string][]; network?: Network }) {
  return (
    <>
      <div class="fields">
        <Choice
          label="Connection"
          name="bridge"
          options={network ? bridges : [...bridges, ["", "NAT"]]}
          value={network?.bridge}
          optional
        />
        <Count label="VLAN (optional)" name="vlan" value={network?.vlan} optional />
        <Count label="MTU (optional)" name="mtu" value={network?.mtu} optional />
      </div>
      <Text label="Trunk to the guest" name="trunk" value={network?.trunk} hint="none, all, or 10,20-30" optional />
      <Text
        label="MAC addresses that guests may use besides their own"
        name="allow_macs"
        value={network?.allow_macs}
        hint="none, any, or 00:00:5e:00:01:01,…"
        optional
      />
    </>
  );
}

/** An empty field removes its setting. */
const settingsOf = ({ bridge, vlan, mtu, trunk, allow_macs }: Values) => ({
  bridge,
  vlan: Number(vlan),
  mtu: Number(mtu),
  trunk: trunk || "none",
  allow_macs: allow_macs || "none",
});

/** With "alone", the network is only for the host. */
async function addNetwork(inventory: Inventory, host: HostArguments, alone = false): Promise<void> {
  const bridges = await switchOptions(host);
  const hostName = hostWith(inventory, host)?.name;
  ask({
    title: alone ? `Add a network to ${hostName}` : "Add a network",
    button: "Add",
    body: (
      <>
        <Text label="Name" name="name" />
        <NetworkFields bridges={bridges} />
        {inventory.cluster.clustered && !alone && (
          <Check label={`Add it to all hosts of the cluster, not only to ${hostName}`} name="everywhere" checked />
        )}
      </>
    ),
    submit: ({ everywhere, ...values }) =>
      run(everywhere ? "cluster.network.add" : "network.add", {
        ...filled(values, "vlan", "mtu"),
        ...(!values.bridge && { user: true }),
        ...(!everywhere && host),
      }),
  });
}

function Actions({ network, inventory, args = {} }: { network: Network; inventory: Inventory; args?: HostArguments }) {
  const { name } = network;
  const shared = isShared(inventory, name);
  const hostName = hostWith(inventory, args)?.name;
  async function edit(): Promise<void> {
    const bridges = await switchOptions(args);
    ask({
      title: `Change ${name}`,
      button: "Apply",
      body: (
        <>
          <NetworkFields bridges={bridges} network={network} />
          <p>{`This also applies to running VMs, on ${shared ? "all hosts" : hostName}.`}</p>
        </>
      ),
      submit: saveChanges(shared ? "cluster.network.set" : "network.set", { ...args, name, live: true }, settingsOf),
    });
  }
  const remove = () =>
    confirmRun(
      "Remove",
      name,
      "Only a network that no VM uses can be removed.",
      shared ? "cluster.network.remove" : "network.remove",
      { ...args, name },
    );
  return (
    <>
      {network.bridge && <Action run={edit}>Change</Action>}
      <Action kind="danger" run={remove}>
        Remove
      </Action>
    </>
  );
}

export function NetworkActions({ name, inventory }: ObjectProps) {
  const network = inventory.networks.find((candidate) => candidate.name === name);
  return network ? <Actions network={network} inventory={inventory} /> : null;
}

/** The networks that a host has besides those of its cluster. */
export function OwnNetworks({ inventory, args }: { inventory: Inventory; args: HostArguments }) {
  const query = useQuery<{ networks: Network[] }>("network.list", args);
  return (
    <Card
      title="Networks of this host alone"
      actions={<Action run={() => addNetwork(inventory, args, true)}>Add network</Action>}
    >
      <Loaded query={query}>
        {({ networks }) => (
          <Table
            rows={networks.filter(({ name }) => !isShared(inventory, name))}
            empty="The host has no network of its own."
            columns={{
              Name: (n) => n.name,
              Connection: connectionOf,
              VLAN: vlanOf,
              State: (n) => n.state && <State value={n.state} />,
            }}
            actions={(n) => <Actions network={n} inventory={inventory} args={args} />}
          />
        )}
      </Loaded>
    </Card>
  );
}

/** A host reports the state of a network only if it does not work. */
function stateOn(host: Member, network: Network): { state: string; problem?: string } {
  if (host.local && !network.elsewhere) return { state: network.state ?? "ok", problem: network.problem };
  if (host.state !== "online") return { state: "unknown", problem: "The host does not answer." };
  if (!host.networks?.includes(network.name)) return { state: "missing", problem: "The host has no such network." };
  return { state: "ok", ...host.network_states?.[network.name] };
}

export function NetworkPage({ inventory, path: [name, tab] }: PageProps) {
  const network = allNetworks(inventory).find((candidate) => candidate.name === name);
  if (!network) return <NotFound kind="network" name={name} />;
  const hosts = hostsOf(inventory).map((host) => ({ host, ...stateOn(host, network) }));
  return (
    <>
      <Heading title={name} icon="network">
        <NetworkActions name={name} inventory={inventory} />
      </Heading>
      <section class="card">
        <Facts
          of={{
            Connection: connectionOf(network),
            VLAN: vlanOf(network),
            MTU: network.mtu,
            "Other MAC addresses": network.bridge && (network.allow_macs ?? "none"),
            "Defined for": scopeOf(inventory, network),
            "Works on": `${hosts.filter((host) => !host.problem).length} of ${hosts.length} hosts`,
          }}
        />
      </section>
      <Tabs
        base={["network", name]}
        current={tab}
        tabs={{
          VMs: (
            <VmList inventory={inventory} vms={vmsOn(inventory, name)} empty="No VM has an adapter on this network." />
          ),
          Hosts: (
            <Card title="The network on each host">
              <Table
                rows={hosts}
                empty=""
                columns={{
                  Host: ({ host }) => <a href={link("hosts", refOfHost(host), "Networking")}>{host.name}</a>,
                  State: ({ state }) => <State value={state} />,
                  Problem: ({ problem }) => reword(problem ?? ""),
                }}
              />
            </Card>
          ),
        }}
      />
    </>
  );
}

export function NetworksPage({ inventory }: PageProps) {
  const host = useHost(inventory);
  return (
    <>
      <Heading title="Networks">
        <Action kind="primary" run={() => addNetwork(inventory, host.args)}>
          Add network
        </Action>
      </Heading>
      <Card title="Networks for VMs (port groups)">
        <Table
          rows={allNetworks(inventory)}
          empty="No networks are defined."
          columns={{
            Name: (n) => <a href={link("network", n.name)}>{n.name}</a>,
            Connection: connectionOf,
            VLAN: vlanOf,
            MTU: (n) => n.mtu,
            VMs: (n) => vmsOn(inventory, n.name).length,
            "Defined for": (n) => scopeOf(inventory, n),
            [`On ${hostWith(inventory, {})?.name}`]: (n) => n.state && <State value={n.state} />,
          }}
          actions={(n) => <NetworkActions name={n.name} inventory={inventory} />}
        />
      </Card>
      {host.chooser}
      <HostInterfaces args={host.args} />
    </>
  );
}
