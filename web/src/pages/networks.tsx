// SPDX-License-Identifier: LGPL-2.1-or-later
import { run, useQuery } from "../api";
import { ask, confirmRun, Count, Text } from "../dialog";
import { Action, Card, Heading, Loaded, Table } from "../widgets";

function add(): void {
  ask({
    title: "Add a network",
    button: "Add",
    body: (
      <>
        <Text label="Name" name="name" />
        <Text label="Linux bridge (empty for NAT)" name="bridge" optional />
        <Count label="VLAN (optional)" name="vlan" optional />
      </>
    ),
    submit: ({ name, bridge, vlan }) =>
      run("network.add", { name, ...(bridge ? { bridge } : { user: true }), ...(vlan && { vlan: Number(vlan) }) }),
  });
}

export function NetworksPage() {
  const query = useQuery<{ networks: { name: string; bridge?: string; vlan?: number }[] }>("network.list", {}, 10_000);
  const remove = (name: string) =>
    confirmRun("Remove", name, "Only a network that no VM uses can be removed.", "network.remove", { name });
  return (
    <>
      <Heading title="Networks">
        <Action kind="primary" run={add}>
          Add network
        </Action>
      </Heading>
      <Card title="Networks of this host">
        <Loaded query={query}>
          {({ networks }) => (
            <Table
              rows={networks}
              empty="No networks are defined."
              columns={{
                Name: (n) => n.name,
                Connection: (n) => (n.bridge ? `Bridge ${n.bridge}` : "NAT"),
                VLAN: (n) => n.vlan,
              }}
              actions={(n) => (
                <Action kind="danger" run={() => remove(n.name)}>
                  Remove
                </Action>
              )}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
