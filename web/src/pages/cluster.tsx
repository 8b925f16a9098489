// SPDX-License-Identifier: LGPL-2.1-or-later
import { useState } from "preact/hooks";
import { call, run, useQuery } from "../api";
import { ask, Check, Choice, chosen, confirmRun, Count, filled, Lines, Several, showSecret, Text } from "../dialog";
import { count, link } from "../format";
import { type Cluster, datastoreOptions, type Inventory, type Member, type PageProps } from "../inventory";
import { Action, Capacity, Card, Facts, Heading, Loaded, Problem, State, Table, Tabs } from "../widgets";
import { reword } from "../wording";
import type { Interfaces } from "./networks";
import { vmNames } from "./backups";

interface Rule {
  name: string;
  type: string;
  soft: boolean;
  vms: string[];
  hosts: string[];
}
interface Protection {
  vm: string;
  host?: string;
  priority: string;
  restarts: number;
  problem?: string;
}

const ruleTypes: [string, string][] = [
  ["anti-affinity", "Keep VMs apart"],
  ["affinity", "Keep VMs together"],
  ["run-on", "Run VMs on these hosts"],
  ["avoid", "Keep VMs off these hosts"],
];

function Recommendations() {
  const query = useQuery<{ moves: { vm: string; from: string; to: string; reason: string }[] }>("drs.plan", {}, 30_000);
  const apply = () =>
    confirmRun("Apply", "the recommendations", "The VMs are migrated while they run.", "drs.apply", {});
  return (
    <Card
      title="DRS recommendations"
      actions={
        <Action disabled={!query.data?.moves.length && "No migration is recommended"} run={apply}>
          Apply
        </Action>
      }
    >
      <Loaded query={query}>
        {({ moves }) => (
          <Table
            rows={moves}
            empty="No migration is recommended."
            columns={{ VM: (m) => m.vm, From: (m) => m.from, To: (m) => m.to, Reason: (m) => m.reason }}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Maintenance({ name: host, maintenance }: Member) {
  const enter = () =>
    confirmRun(
      "Evacuate",
      host,
      "Its VMs migrate to other hosts, and it accepts no new ones.",
      "host.maintenance.enter",
      { host },
    );
  return maintenance ? (
    <Action run={() => run("host.maintenance.exit", { host })}>Exit maintenance</Action>
  ) : (
    <Action run={enter}>Enter maintenance</Action>
  );
}

function Hosts({ cluster }: { cluster: Cluster }) {
  const remove = ({ name: host }: Member) =>
    confirmRun("Remove", host, "Do this only for a host that will not come back.", "cluster.remove", { host });
  return (
    <Card title="Hosts">
      <Table
        rows={cluster.hosts}
        empty=""
        columns={{
          Name: (h) => (
            <span>
              {h.name}
              <small class="line">
                {[h.address, h.local && "this host", h.coordinator && "coordinator"].filter(Boolean).join(" · ")}
              </small>
            </span>
          ),
          State: (h) => <State value={h.maintenance ? "maintenance" : h.state} />,
          CPUs: (h) => h.cpus,
          Memory: (h) => h.state === "online" && <Capacity total={h.memory_bytes} free={h.memory_available_bytes} />,
          "Running VMs": (h) => h.vms,
        }}
        actions={(h) =>
          h.state === "online" ? (
            <Maintenance {...h} />
          ) : (
            <Action kind="danger" run={() => remove(h)}>
              Remove
            </Action>
          )
        }
      />
    </Card>
  );
}

function Settings({ cluster }: { cluster: Cluster }) {
  const edit = () =>
    ask({
      title: "Cluster settings",
      button: "Save",
      body: (
        <>
          <div class="fields">
            <Count
              label="Host failures to keep capacity for"
              name="host_failures"
              value={cluster.host_failures}
              min={0}
            />
            <Text label="CPU model" name="cpu_model" value={cluster.cpu_model} />
          </div>
          <div class="fields">
            <Choice label="DRS" name="drs" options={["manual", "automatic"]} value={cluster.drs} />
            <Count label="Interval (s)" name="drs_interval" value={cluster.drs_interval} />
            <Count label="Threshold (%)" name="drs_threshold" value={cluster.drs_threshold} />
          </div>
          <Text
            label="Memory overcommitment (ratio, within swap)"
            name="memory_overcommit"
            value={cluster.memory_overcommit}
          />
          <Check label="Protect new VMs with HA" name="ha_default" checked={cluster.ha_default} />
        </>
      ),
      submit: ({ cpu_model, ...values }) =>
        run("cluster.set", {
          ...filled(values, "host_failures", "drs_interval", "drs_threshold"),
          ha_default: !!values.ha_default,
          ...(cpu_model !== cluster.cpu_model && { cpu_model }),
        }),
    });
  return (
    <Card title="Settings" actions={<Action run={edit}>Edit</Action>}>
      <Facts
        of={{
          "HA keeps capacity for": count(cluster.host_failures ?? 0, "host failure"),
          "New VMs": cluster.ha_default ? "Protected by HA" : "Not protected by HA",
          "Memory overcommitment": cluster.memory_overcommit === "1" ? "None" : cluster.memory_overcommit,
          DRS: cluster.drs === "automatic" ? `Automatic, every ${cluster.drs_interval} s` : "Manual",
          "DRS threshold": `${cluster.drs_threshold}%`,
          "CPU model": cluster.cpu_model,
        }}
      />
    </Card>
  );
}

function Protected() {
  const query = useQuery<{ vms: Protection[] }>("ha.status", {}, 30_000);
  return (
    <Card title="Protected VMs">
      <Loaded query={query}>
        {({ vms }) => (
          <Table
            rows={vms}
            empty="No VM is protected. Turn on HA in a VM's settings."
            columns={{
              VM: (p) => <a href={link("vm", p.vm, "Settings")}>{p.vm}</a>,
              Host: (p) => p.host,
              Priority: (p) => p.priority,
              Restarts: (p) => p.restarts,
              Problem: (p) => reword(p.problem ?? ""),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

function RuleFields({ inventory }: { inventory: Inventory }) {
  const [type, setType] = useState(ruleTypes[0][0]);
  return (
    <>
      <div class="fields">
        <Text label="Name" name="name" />
        <Choice label="Rule" name="type" options={ruleTypes} change={setType} />
      </div>
      <Several label="VMs" name="vms" options={vmNames(inventory)} />
      {!type.endsWith("affinity") && (
        <Several label="Hosts" name="hosts" options={inventory.cluster.hosts.map((host) => host.name)} />
      )}
      <Check label="Break the rule if a VM has no other host" name="soft" />
    </>
  );
}

function Rules({ inventory }: { inventory: Inventory }) {
  const query = useQuery<{ rules: Rule[] }>("drs.rule.list");
  const add = () =>
    ask({
      title: "Add a rule",
      button: "Add",
      body: <RuleFields inventory={inventory} />,
      submit: ({ name, type, vms, hosts, soft }) =>
        run("drs.rule.add", { name, type, vms: chosen(vms), hosts: chosen(hosts), soft: !!soft }),
    });
  return (
    <Card title="Rules" actions={<Action run={add}>Add rule</Action>}>
      <Loaded query={query}>
        {({ rules }) => (
          <Table
            rows={rules}
            empty="No rules."
            columns={{
              Name: (r) => r.name,
              Rule: (r) => ruleTypes.find(([type]) => type === r.type)?.[1] + (r.soft ? ", if possible" : ""),
              VMs: (r) => r.vms.join(", "),
              Hosts: (r) => r.hosts.join(", "),
            }}
            actions={({ name }) => (
              <Action
                kind="danger"
                run={() => confirmRun("Remove", name, "HA and DRS no longer follow it.", "drs.rule.remove", { name })}
              >
                Remove
              </Action>
            )}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Setup({ inventory }: { inventory: Inventory }) {
  const links = useQuery<Interfaces>("host.interface.list").data?.interfaces ?? [];
  const addresses = links.flatMap((link) =>
    link.addresses.map((address): [string, string] => [
      address.split("/")[0],
      `${address.split("/")[0]} (${link.name})`,
    ]),
  );
  const address = <Choice label="This host's address for cluster traffic" name="address" options={addresses} />;
  const disabled = !datastoreOptions(inventory).length
    ? "Add the shared datastore first"
    : !addresses.length && "The host has no IP address";
  const create = () =>
    ask({
      title: "Create a cluster",
      button: "Create",
      body: (
        <>
          <Text label="Name" name="name" value="cluster" />
          <Choice label="Shared datastore for the cluster's state" name="dir" options={datastoreOptions(inventory)} />
          {address}
          <Check label="Protect new VMs with HA" name="ha_default" checked />
        </>
      ),
      submit: (values) => run("cluster.create", { ...values, ha_default: !!values.ha_default }),
    });
  const join = () =>
    ask({
      title: "Join a cluster",
      button: "Join",
      body: (
        <>
          <Lines label="Token from “Add host” on a member" name="token" rows={4} />
          {address}
          <p>This host then uses the cluster's users, API tokens, backup jobs and alarm settings instead of its own.</p>
        </>
      ),
      submit: (values) => run("cluster.join", { ...values, token: values.token.replace(/\s/g, "") }),
    });
  return (
    <>
      <Heading title="Cluster">
        <Action disabled={disabled} run={join}>
          Join cluster
        </Action>
        <Action kind="primary" disabled={disabled} run={create}>
          Create cluster
        </Action>
      </Heading>
      <p class="card empty">
        This host is not in a cluster. Hosts that share a datastore can form one, for live migration, HA and DRS.
      </p>
    </>
  );
}

export function ClusterPage({ inventory, path: [tab] }: PageProps) {
  const { cluster } = inventory;
  if (!cluster.clustered) return <Setup inventory={inventory} />;
  async function addHost(): Promise<void> {
    const { token } = await call<{ token: string }>("cluster.token");
    showSecret(
      "Add a host",
      "On the new host, add the shared datastore, choose “Join cluster”, and paste this token within 15 minutes.",
      token,
    );
  }
  const leave = () =>
    confirmRun("Leave", "the cluster", "This host must run no VM of the cluster.", "cluster.leave", {});
  return (
    <>
      <Heading title={cluster.name ?? "Cluster"}>
        <Action kind="danger" run={leave}>
          Leave
        </Action>
        <Action kind="primary" run={addHost}>
          Add host
        </Action>
      </Heading>
      <Problem text={cluster.quorum ? "" : "This host has no quorum, so HA, DRS and changes of the cluster wait."} />
      <Tabs
        base={["cluster"]}
        current={tab}
        tabs={{
          Hosts: (
            <>
              <Hosts cluster={cluster} />
              <Settings cluster={cluster} />
            </>
          ),
          HA: <Protected />,
          DRS: (
            <>
              <Recommendations />
              <Rules inventory={inventory} />
            </>
          ),
        }}
      />
    </>
  );
}
