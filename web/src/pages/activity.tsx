// SPDX-License-Identifier: LGPL-2.1-or-later
// Tasks and events.
import { useState } from "preact/hooks";
import { call, isAdmin, refresh, type Task, useQuery } from "../api";
import { link, time, timeTaken } from "../format";
import {
  hostChoices,
  type Inventory,
  inventory as current,
  nameOf,
  type PageProps,
  refOf,
  refOfHost,
  refOfHostNamed,
  type Vm,
  type VmProps,
} from "../inventory";
import { Table } from "../table";
import { Action, Card, Heading, Loaded, matches, Meter, Search, Select, State } from "../widgets";
import { describeArguments, reword } from "../wording";
import { Outcomes } from "./batch";
import { argumentsFor } from "./host-actions";

const RECENT_TASKS = 20;

interface HostEvent {
  time: number;
  type: string;
  subject?: string;
  uid?: string;
  message: string;
  user?: string;
  login?: string;
  host?: string;
  summary?: string;
}

const titles: Record<string, string> = {
  batch: "Act on several VMs",
  create: "Create VM",
  set: "Change settings",
  start: "Power on",
  stop: "Shut down",
  reboot: "Restart",
  move: "Move to a datastore",
  extend: "Extend a disk",
  template: "Convert a template",
  "backup.run": "Back up",
  "folder.put": "Move to a folder",
  "pool.put": "Move to a pool",
  "pool.quota": "Change a quota",
  "site.shutdown": "Shut down the site",
  "secure-boot.update": "Update Secure Boot",
  "tag.category.add": "Add a tag category",
  "cluster.remove": "Remove host",
  "cluster.token": "Create a token for a new host",
  "cluster.address": "Change a host's address",
  "api.set": "Change the vSphere API",
  "backup.restore": "Restore a VM",
  "backup.restore-disk": "Restore a disk",
  "backup.remove-set": "Delete all backups of a VM",
  "backup.job.take-over": "Take over a backup job",
  "backup.site.end-rehearsal": "End a rehearsal",
  "snapshot.delete-all": "Delete all snapshots",
  "cluster.home": "Set the home host",
  "user.enable-totp": "Turn on one-time codes",
  "user.disable-totp": "Turn off one-time codes",
  "host.maintenance.enter": "Enter maintenance",
  "host.maintenance.exit": "Exit maintenance",
};

/** The arguments in a summary, with the names of the datastores that it gives by UUID. */
export function detailsOf(summary = ""): string {
  let text = describeArguments(summary);
  for (const { uuid, name } of current.value.data?.datastores ?? []) if (uuid) text = text.split(uuid).join(name);
  return text;
}

/** "snapshot.create" is "Create snapshot".  The summary has the arguments. */
export function titleOf(operation: string, summary = ""): string {
  const given = summary.split(", ");
  const words = operation.replace(/\.set$/, ".change").split(".");
  const text = [words.pop(), ...words].join(" ").replace(/\b(ha|drs|ova|api)\b/, (word) => word.toUpperCase());
  const title = titles[operation] ?? text.charAt(0).toUpperCase() + text.slice(1);
  if (operation === "stop" && given.includes("hard")) return "Power off";
  return given.includes("dry_run") ? `Plan: ${title}` : title;
}

/** What a task or an event is about.  Only a record without an ID is matched by its name or path. */
function subjects({ vms, cluster }: Inventory) {
  const byId = new Map<string | undefined, { name: string; href: string }>();
  const byName: typeof byId = new Map();
  for (const host of cluster.hosts)
    byId.set(refOfHost(host), { name: host.name, href: link("hosts", refOfHost(host)) });
  for (const vm of vms) {
    const subject = { name: nameOf(vm), href: link("vm", refOf(vm)) };
    byId.set(refOf(vm), subject);
    byName.set(vm.vmx, subject);
    byName.set(vm.registered ?? vm.vmx, subject);
  }
  const find = (name?: string, uid?: string) => (uid ? byId.get(uid) : byName.get(name));
  return {
    text: (name?: string, uid?: string) => find(name, uid)?.name ?? name,
    link(name?: string, uid?: string) {
      const found = find(name, uid);
      return found ? <a href={found.href}>{found.name}</a> : name;
    },
  };
}

/** In a cluster, lets the user choose the host that a page is about. */
export function useHost({ cluster }: Inventory) {
  const local = cluster.hosts.find((host) => host.local);
  const [picked, pick] = useState("");
  const host = cluster.hosts.find((member) => refOfHost(member) === picked) ?? local;
  return {
    name: host?.name ?? "",
    args: host ? argumentsFor(host) : {},
    chooser: host && cluster.hosts.length > 1 && (
      <div class="heading">
        <h2>On the host</h2>
        <Select label="Host" value={refOfHost(host)} options={hostChoices(cluster.hosts)} change={pick} />
      </div>
    ),
  };
}

function TaskTable({ tasks, inventory }: { tasks: Task[]; inventory: Inventory }) {
  const subject = subjects(inventory);
  return (
    <Table
      rows={[...tasks].reverse()}
      empty="No tasks."
      columns={{
        Task: (t) => (
          <>
            {titleOf(t.operation, t.summary)}
            <small class="line">{detailsOf(t.summary)}</small>
          </>
        ),
        Target: (t) => subject.link(t.target, t.uid),
        User: (t) => t.login ?? t.user,
        ...(inventory.cluster.clustered && { Host: (t: Task) => t.host }),
        Started: (t) => time(t.started),
        Duration: (t) => <span class="nowrap">{timeTaken((t.ended ?? Date.now() / 1000) - t.started)}</span>,
        Status: (t) =>
          t.state === "running" ? (
            <Meter part={(t.percent ?? 0) / 100} plain>{`${t.percent ?? 0}% ${t.phase ?? ""}`}</Meter>
          ) : (
            <>
              <State value={t.state} /> {t.error?.desc !== t.state && reword(t.error?.desc ?? "")}{" "}
              <small class="line">{t.result?.warnings?.map(reword).join(". ")}</small>
              {t.result?.vms?.[0]?.state && <Outcomes vms={t.result.vms} />}
            </>
          ),
      }}
      actions={(t) =>
        t.state === "running" && (
          <Action
            needs="task.cancel"
            disabled={t.cancel_requested && "The task is being cancelled"}
            run={() =>
              call("task.cancel", {
                id: t.id,
                ...(isAdmin() && { host: t.host && refOfHostNamed(t.host, inventory) }),
              }).then(refresh)
            }
          >
            Cancel task
          </Action>
        )
      }
    />
  );
}

function RecentTasks({ inventory }: { inventory: Inventory }) {
  const query = useQuery<{ tasks: Task[] }>("task.list", { cached: true });
  const ended = query.data?.tasks.filter((task) => task.state !== "running").slice(-RECENT_TASKS) ?? [];
  return (
    <Loaded query={query}>{() => <TaskTable tasks={[...ended, ...inventory.tasks]} inventory={inventory} />}</Loaded>
  );
}

/** Below every page.  While it is closed, it shows only the tasks that are running. */
export function TaskPane({ inventory }: { inventory: Inventory }) {
  const [open, setOpen] = useState(false);
  const running = inventory.tasks.length;
  return (
    <aside aria-label="Recent tasks">
      <button aria-expanded={open} onClick={() => setOpen(!open)}>
        {running ? `Recent tasks (${running} running)` : "Recent tasks"}
      </button>
      {open ? (
        <RecentTasks inventory={inventory} />
      ) : (
        running > 0 && <TaskTable tasks={inventory.tasks} inventory={inventory} />
      )}
    </aside>
  );
}

interface ListProps {
  inventory: Inventory;
  /** Only the records of this VM. */
  vm?: Vm;
}

function concerns(vm: Vm | undefined, name?: string, uid?: string): boolean {
  if (!vm) return true;
  return uid ? uid === vm.uid : name === (vm.registered ?? vm.vmx) || name === vm.vmx;
}

function Tasks({ inventory, vm }: ListProps) {
  const query = useQuery<{ tasks: Task[] }>("task.list", { cached: true }, inventory.tasks.length ? 5000 : undefined);
  const [filter, setFilter] = useState("");
  const subject = subjects(inventory);
  const wanted = (t: Task) =>
    concerns(vm, t.target, t.uid) &&
    matches(
      filter,
      titleOf(t.operation, t.summary),
      subject.text(t.target, t.uid),
      t.login ?? t.user,
      t.host,
      t.state,
      detailsOf(t.summary),
      t.error?.desc,
    );
  return (
    <Card title="Recent tasks" actions={<Search label="Filter tasks" change={setFilter} />}>
      <Loaded query={query}>{({ tasks }) => <TaskTable tasks={tasks.filter(wanted)} inventory={inventory} />}</Loaded>
    </Card>
  );
}

function describe({ type, message, summary }: HostEvent): string {
  if (!type.startsWith("task.")) return reword(message);
  const [operation, ...error] = message.split(": ");
  const details = detailsOf(summary);
  return reword([titleOf(operation, summary) + (details ? ` (${details})` : ""), ...error].join(": "));
}

function Events({ inventory, vm }: ListProps) {
  const query = useQuery<{ events: HostEvent[] }>("events", { cached: true });
  const [filter, setFilter] = useState("");
  const subject = subjects(inventory);
  return (
    <Card title="Recent events" actions={<Search label="Filter events" change={setFilter} />}>
      <Loaded query={query}>
        {({ events }) => (
          <Table
            rows={events
              .filter((e) => concerns(vm, e.subject, e.uid))
              .filter((e) =>
                matches(filter, e.type, subject.text(e.subject, e.uid), e.login ?? e.user, e.host, describe(e)),
              )
              .reverse()}
            empty="No events."
            columns={{
              Time: (e) => time(e.time),
              Event: (e) => (
                <span class="nowrap">
                  {e.type.replace(/[.-]/g, " ").replace(/^(vm|ha|drs|api)/, (word) => word.toUpperCase())}
                </span>
              ),
              Subject: (e) => subject.link(e.subject, e.uid),
              User: (e) => e.login ?? e.user,
              ...(inventory.cluster.clustered && { Host: (e: HostEvent) => e.host }),
              Message: describe,
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function TasksPage({ inventory }: PageProps) {
  return (
    <>
      <Heading title="Tasks" />
      <Tasks inventory={inventory} />
    </>
  );
}

export function EventsPage({ inventory }: PageProps) {
  return (
    <>
      <Heading title="Events" />
      <Events inventory={inventory} />
    </>
  );
}

export function VmActivity(props: VmProps) {
  return (
    <>
      <Tasks {...props} />
      <Events {...props} />
    </>
  );
}
