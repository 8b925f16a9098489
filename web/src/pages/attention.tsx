// SPDX-License-Identifier: LGPL-2.1-or-later
// The questions that an administrator asks first, each with its answer and what that covers.
import type { ComponentChildren as Children } from "preact";
import { useQuery } from "../api";
import { count, link, listOf } from "../format";
import { hostsOf, hostState, type Inventory, isRunning, isStranded, nameOf, type Vm } from "../inventory";
import { Table } from "../table";
import { Card, State } from "../widgets";
import { reword } from "../wording";
import { type Concern, concerns, RECENT_BACKUP_DAYS } from "./vms";

const CAPACITY_MS = 30_000;
const SHOWN_NAMES = 5;
const STORAGE_ALARMS = ["datastore-lost", "path-lost", "session-lost", "recovery-failed"];
const NETWORK_ALARMS = ["network-down", "uplink-lost", "network-conflict"];

interface Answer {
  level: "ok" | "warning" | "critical" | "unknown";
  text: Children;
  href: string;
}

function hosts(inventory: Inventory): Answer {
  const all = hostsOf(inventory);
  const absent = all.filter((host) => hostState(host) !== "online");
  const text = [
    `${all.length - absent.length} of ${count(all.length, "host")} in service`,
    ...absent.map((host) => `${host.name}: ${hostState(host)}`),
    ...(inventory.cluster.quorum ? [] : ["no quorum"]),
  ].join("; ");
  const isDown = absent.some((host) => host.state !== "online");
  return { level: isDown ? "critical" : absent.length ? "warning" : "ok", text, href: link("cluster") };
}

function useHostFailure(inventory: Inventory): Answer {
  const { data, error } = useQuery<{ at_risk: number; example?: string }>("ha.capacity", {}, CAPACITY_MS);
  const guests = count(inventory.vms.filter((vm) => vm.ha && isRunning(vm)).length, "running VM");
  const href = link("cluster", "HA");
  if (hostsOf(inventory).filter((host) => hostState(host) === "online").length < 2)
    return { level: "critical", text: "No host can fail now: no other one is in service", href };
  if (inventory.vms.some((vm) => vm.ha && isStranded(vm, inventory.cluster)))
    return { level: "unknown", text: "HA has not yet restarted the VMs of a host that does not answer", href };
  if (error || !data) return { level: "unknown", text: error ?? "Loading…", href };
  if (!data.at_risk)
    return { level: "ok", text: `Any one host can fail now: the others have room for the ${guests} with HA`, href };
  return {
    level: "critical",
    text: `${data.at_risk} of the ${guests} with HA could not restart. ${reword(data.example ?? "")}`,
    href,
  };
}

export function HostFailure({ inventory }: { inventory: Inventory }) {
  const { level, text } = useHostFailure(inventory);
  return (
    <Card title="If a host fails now">
      <p class="hint">
        <State value={level} /> {text}
      </p>
    </Card>
  );
}

/** Each host raises these alarms itself, so they say nothing about one that is down. */
function fromAlarms(inventory: Inventory, types: string[], what: string, page: string, known: string[]): Answer {
  const alarms = inventory.alarms.filter((alarm) => types.includes(alarm.type));
  const online = hostsOf(inventory).filter((host) => host.state === "online");
  const href = link(page);
  if (!alarms.length && !known.length)
    return { level: "ok", text: `No ${what} is reported down on ${count(online.length, "online host")}`, href };
  const problems = alarms.map(
    (alarm) => `${alarm.subject} on ${alarm.hosts.join(", ")}: ${reword(alarm.message).split("; ")[0]}`,
  );
  const isCritical = !alarms.length || alarms.some((alarm) => alarm.severity === "critical");
  return {
    level: isCritical ? "critical" : "warning",
    text: listOf(alarms.length ? problems : known, SHOWN_NAMES),
    href,
  };
}

function storage(inventory: Inventory): Answer {
  const down = inventory.datastores.filter((d) => d.state !== "online").map((d) => `${d.name}: ${d.state}`);
  if (!inventory.datastores.length)
    return { level: "warning", text: "There is no datastore yet", href: link("storage") };
  return fromAlarms(inventory, STORAGE_ALARMS, "datastore, path or iSCSI session", "storage", down);
}

function networks(inventory: Inventory): Answer {
  const down = inventory.networks.filter((n) => n.problem).map((n) => `${n.name}: ${n.problem}`);
  return fromAlarms(inventory, NETWORK_ALARMS, "network or uplink", "networks", down);
}

/** What to say about the VMs that a concern applies to. */
interface Question {
  concern: Concern;
  among: Vm[];
  noun: string;
  good: string;
  bad: string;
  level: Answer["level"];
}

function fromVms(inventory: Inventory, { concern, among, noun, good, bad, level }: Question): Answer {
  const found = among.filter((vm) => concerns[concern](vm, inventory));
  const all = count(among.length, noun);
  if (!among.length) return { level: "ok", text: `There are no ${noun}s`, href: link("vms") };
  if (!found.length) return { level: "ok", text: `${among.length} of ${all} ${good}`, href: link("vms") };
  const text = `${found.length} of ${all} ${bad}: ${listOf(found.map(nameOf), SHOWN_NAMES)}`;
  return { level, text, href: link("vms", concern) };
}

function Answers({ inventory, hostFailure }: { inventory: Inventory; hostFailure?: Answer }) {
  const { vms } = inventory;
  const backup = `a good backup from the last ${RECENT_BACKUP_DAYS} days`;
  const answers: Record<string, Answer | undefined> = {
    Hosts: hostFailure && hosts(inventory),
    "Host failure": hostFailure,
    Storage: storage(inventory),
    Networks: networks(inventory),
    VMs: fromVms(inventory, {
      concern: "In trouble",
      among: vms,
      noun: "VM",
      good: "without a fault",
      bad: "crashed, lost with a host, paused by a fault, or unreachable",
      level: "critical",
    }),
    HA:
      hostFailure &&
      fromVms(inventory, {
        concern: "Running without HA",
        among: vms.filter(isRunning),
        noun: "running VM",
        good: "protected",
        bad: "without HA",
        level: "warning",
      }),
    Backups: fromVms(inventory, {
      concern: "No recent backup",
      among: vms.filter((vm) => !vm.template),
      noun: "VM",
      good: `with ${backup}`,
      bad: `without ${backup}`,
      level: "warning",
    }),
  };
  return (
    <Table
      rows={Object.entries(answers).flatMap(([topic, answer]) => (answer ? [{ topic, ...answer }] : []))}
      empty=""
      columns={{
        Topic: ({ topic, href }) => (
          <a class="nowrap" href={href}>
            {topic}
          </a>
        ),
        State: ({ level }) => <State value={level} />,
        Finding: ({ text }) => text,
      }}
    />
  );
}

function ClusterAnswers({ inventory }: { inventory: Inventory }) {
  return <Answers inventory={inventory} hostFailure={useHostFailure(inventory)} />;
}

export function Attention({ inventory }: { inventory: Inventory }) {
  return (
    <Card title="What needs attention">
      {inventory.cluster.clustered ? <ClusterAnswers inventory={inventory} /> : <Answers inventory={inventory} />}
    </Card>
  );
}
