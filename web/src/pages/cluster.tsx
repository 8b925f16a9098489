// SPDX-License-Identifier: LGPL-2.1-or-later
import { useState } from "preact/hooks";
import { call, run, useQuery } from "../api";
import {
  ask,
  Check,
  Choice,
  chosen,
  confirmRun,
  Count,
  filled,
  saveChanges,
  Several,
  showSecret,
  Text,
} from "../dialog";
import { count, link } from "../format";
import {
  datastoreOptions,
  hostChoices,
  type Inventory,
  type ObjectProps,
  type PageProps,
  vmChoices,
} from "../inventory";
import { Table } from "../table";
import { Action, Card, Facts, Heading, Loaded, Problem, Tabs } from "../widgets";
import { datastorePaths, reword } from "../wording";
import { HostFailure } from "./attention";
import { HostTable, TotalCapacity } from "./capacity";
import { ClusterSetup } from "./cluster-setup";

interface Rule {
  name: string;
  type: string;
  soft: boolean;
  vms: string[];
  hosts: string[];
}
interface Protection {
  vm: string;
  uid: string;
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

function Settings({ inventory }: { inventory: Inventory }) {
  const { cluster } = inventory;
  const move = () =>
    ask({
      title: "Move the cluster's state",
      button: "Move",
      body: (
        <>
          <Choice label="Datastore" name="dir" options={datastoreOptions(inventory)} />
          <p>All hosts must have this datastore. The move also works if the present one is lost.</p>
        </>
      ),
      submit: (values) => run("cluster.move", values),
    });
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
      submit: saveChanges("cluster.set", {}, (values) => ({
        ...filled(values, "host_failures", "drs_interval", "drs_threshold"),
        ha_default: !!values.ha_default,
      })),
    });
  return (
    <Card
      title="Settings"
      actions={
        <>
          <Action run={move}>Move state</Action>
          <Action run={edit}>Edit</Action>
        </>
      }
    >
      <Facts
        of={{
          "HA keeps capacity for": count(cluster.host_failures ?? 0, "host failure"),
          "New VMs": cluster.ha_default ? "Protected by HA" : "Not protected by HA",
          "Memory overcommitment": cluster.memory_overcommit === "1" ? "None" : cluster.memory_overcommit,
          DRS: cluster.drs === "automatic" ? `Automatic, every ${cluster.drs_interval} s` : "Manual",
          "DRS threshold": `${cluster.drs_threshold}%`,
          "CPU model": cluster.cpu_model,
          "State kept in": datastorePaths(cluster.directory ?? ""),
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
              VM: (p) => <a href={link("vm", p.uid, "Settings")}>{p.vm}</a>,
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
      <Several label="VMs" name="vms" options={vmChoices(inventory)} />
      {!type.endsWith("affinity") && (
        <Several label="Hosts" name="hosts" options={hostChoices(inventory.cluster.hosts)} />
      )}
      <Check label="Break the rule if a VM has no other host" name="soft" />
    </>
  );
}

function Rules({ inventory }: { inventory: Inventory }) {
  const query = useQuery<{ rules: Rule[]; warnings?: string[] }>("drs.rule.list");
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
      <Problem kind="warning" text={query.data?.warnings?.map(reword).join(". ")} />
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

async function addHost(): Promise<void> {
  const { token } = await call<{ token: string }>("cluster.token");
  showSecret(
    "Add a host",
    "On the new host, add the shared datastore, choose “Join cluster”, and paste this token within 15 minutes.",
    token,
  );
}

export function ClusterActions({ name, inventory }: ObjectProps) {
  const leave = () =>
    ask({
      title: `Take ${inventory.cluster.hosts.find((host) => host.local)?.name} out of ${name}?`,
      button: "Leave",
      danger: true,
      body: (
        <>
          <p>
            The host must run no VM of the cluster. It loses the cluster's accounts, API tokens, backup jobs and alarm
            settings, so you may have to log in again with an account of its system, such as root.
          </p>
          <Check label="Only forget the cluster on this host, for example if its datastore is lost" name="force" />
        </>
      ),
      submit: ({ force }) => run("cluster.leave", { force: !!force }),
    });
  return (
    <>
      <Action kind="danger" run={leave}>
        Leave
      </Action>
      <Action run={addHost}>Add host</Action>
    </>
  );
}

export function ClusterPage({ inventory, path: [tab] }: PageProps) {
  const { cluster } = inventory;
  const { name = "Cluster" } = cluster;
  if (!cluster.clustered) return <ClusterSetup inventory={inventory} />;
  return (
    <>
      <Heading title={name} icon="cluster">
        <ClusterActions name={name} inventory={inventory} />
      </Heading>
      <Tabs
        base={["cluster"]}
        current={tab}
        tabs={{
          Hosts: (
            <>
              <TotalCapacity inventory={inventory} />
              <Card title="Hosts">
                <HostTable inventory={inventory} withActions />
              </Card>
              <Settings inventory={inventory} />
            </>
          ),
          HA: (
            <>
              <HostFailure inventory={inventory} />
              <Protected />
            </>
          ),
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
