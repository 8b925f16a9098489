// SPDX-License-Identifier: LGPL-2.1-or-later
// The networks of VMs, and the interfaces of the host.
import { useState } from "preact/hooks";
import { run, useQuery } from "../api";
import { ask, Check, Choice, chosen, confirmRun, Count, filled, Several, Text } from "../dialog";
import type { Inventory, PageProps } from "../inventory";
import { Action, Card, Heading, Loaded, State, Table } from "../widgets";
import { useHost } from "./activity";

interface Network {
  name: string;
  bridge?: string;
  vlan?: number;
  trunk?: string;
}
interface Interface {
  name: string;
  type: string;
  state: string;
  mac?: string;
  master?: string;
  parent?: string;
  vlan?: number;
  addresses: string[];
  managed: boolean;
}
export interface Interfaces {
  interfaces: Interface[];
  configurable: boolean;
  revert_in_s?: number;
}

function InterfaceFields({ interfaces }: Interfaces) {
  const [type, setType] = useState("bridge");
  const names = (wanted: (link: Interface) => boolean) => interfaces.filter(wanted).map((link) => link.name);
  const ports = names((link) => link.type !== "bridge");
  return (
    <>
      <div class="fields">
        <Choice
          label="Type"
          name="type"
          change={setType}
          options={[
            ["bridge", "Bridge"],
            ["bond", "Bond"],
            ["vlan", "VLAN"],
          ]}
        />
        <Text label="Name" name="name" />
      </div>
      {type === "vlan" && (
        <div class="fields">
          <Choice label="On" name="parent" options={names((link) => !link.master)} />
          <Count label="VLAN ID" name="vlan" />
        </div>
      )}
      {type === "bond" && <Several label="Ports" name="ports" options={ports} />}
      {type === "bridge" && <Choice label="Uplink" name="parent" options={[["", "None"], ...ports]} optional />}
      {type === "bridge" && <Text label="Tagged VLANs" name="trunk" hint="all, or 10,20-30" optional />}
      {type === "bond" && (
        <Choice
          label="Mode"
          name="mode"
          options={[
            ["active-backup", "Active and backup"],
            ["802.3ad", "LACP (802.3ad)"],
            ["balance-xor", "Static aggregation"],
          ]}
        />
      )}
      <Text label="Address of the host" name="address" hint="none, dhcp, or 192.0.2.10/24" optional />
      <p>
        A bridge or bond takes over the settings of a port that is in use. The change is reverted unless you confirm it
        within a minute.
      </p>
    </>
  );
}

function HostInterfaces({ inventory }: { inventory: Inventory }) {
  const host = useHost(inventory);
  const [pending, setPending] = useState(false);
  const query = useQuery<Interfaces>("host.interface.list", host.args, pending ? 2000 : 30_000);
  const left = query.data?.revert_in_s;
  if (pending !== (left !== undefined)) setPending(!pending);
  const disabled = !query.data?.configurable
    ? "This needs systemd-networkd, as on the appliance"
    : pending && "Confirm or revert the last change first";
  const add = () =>
    ask({
      title: "Add an interface",
      button: "Apply",
      body: <InterfaceFields {...query.data!} />,
      submit: ({ ports, parent, ...values }) =>
        run(
          "host.interface.add",
          { ...filled(values, "vlan"), ports: parent ? [parent] : chosen(ports), ...host.args },
          true,
        ),
    });
  const remove = ({ name }: Interface) =>
    ask({
      title: `Remove ${name}?`,
      button: "Remove",
      danger: true,
      body: <p>The change is reverted unless you confirm it within a minute.</p>,
      submit: () => run("host.interface.remove", { name, ...host.args }, true),
    });
  return (
    <>
      {pending && (
        <div class="notice warning">
          {`The change of the interfaces is reverted in ${left} seconds.`}
          <div class="actions">
            <Action run={() => run("host.interface.revert", host.args)}>Revert now</Action>
            <Action kind="primary" run={() => run("host.interface.confirm", host.args)}>
              Keep the change
            </Action>
          </div>
        </div>
      )}
      <Card
        title="Interfaces of the host"
        actions={
          <>
            {host.chooser}
            <Action disabled={disabled} run={add}>
              Add interface
            </Action>
          </>
        }
      >
        <Loaded query={query}>
          {({ interfaces }) => (
            <Table
              rows={interfaces}
              empty="The host has no interfaces."
              columns={{
                Name: (link) => link.name,
                Type: (link) => (link.vlan ? `VLAN ${link.vlan} on ${link.parent}` : link.type),
                State: (link) => <State value={link.state} />,
                "Port of": (link) => link.master,
                Addresses: (link) => link.addresses.join(", "),
              }}
              actions={(link) =>
                link.managed && (
                  <Action kind="danger" disabled={disabled} run={() => remove(link)}>
                    Remove
                  </Action>
                )
              }
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}

export function NetworksPage({ inventory }: PageProps) {
  const { cluster } = inventory;
  const query = useQuery<{ networks: Network[] }>("network.list");
  const links = useQuery<Interfaces>("host.interface.list").data?.interfaces ?? [];
  const bridges = links
    .filter((link) => link.type === "bridge")
    .map((link): [string, string] => [link.name, `Bridge ${link.name}`]);
  const add = () =>
    ask({
      title: "Add a network",
      button: "Add",
      body: (
        <>
          <Text label="Name" name="name" />
          <div class="fields">
            <Choice label="Connection" name="bridge" options={[...bridges, ["", "NAT"]]} optional />
            <Count label="VLAN (optional)" name="vlan" optional />
          </div>
          <Text label="Trunk to the guest" name="trunk" hint="none, all, or 10,20-30" optional />
          {cluster.clustered && <Check label="Add it to all hosts of the cluster" name="everywhere" checked />}
        </>
      ),
      submit: ({ everywhere, ...values }) =>
        run(everywhere ? "cluster.network.add" : "network.add", {
          ...filled(values, "vlan"),
          ...(!values.bridge && { user: true }),
        }),
    });
  const remove = ({ name }: Network) =>
    confirmRun(
      "Remove",
      name,
      "Only a network that no VM uses can be removed.",
      cluster.networks?.includes(name) ? "cluster.network.remove" : "network.remove",
      { name },
    );
  return (
    <>
      <Heading title="Networks">
        <Action kind="primary" run={add}>
          Add network
        </Action>
      </Heading>
      <Card title="Networks for VMs">
        <Loaded query={query}>
          {({ networks }) => (
            <Table
              rows={networks}
              empty="No networks are defined."
              columns={{
                Name: (n) => n.name,
                Connection: (n) => (n.bridge ? `Bridge ${n.bridge}` : "NAT"),
                VLAN: (n) => (n.trunk ? `Trunk: ${n.trunk}` : n.vlan),
              }}
              actions={(n) => (
                <Action kind="danger" run={() => remove(n)}>
                  Remove
                </Action>
              )}
            />
          )}
        </Loaded>
      </Card>
      <HostInterfaces inventory={inventory} />
    </>
  );
}
