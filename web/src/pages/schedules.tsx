// SPDX-License-Identifier: LGPL-2.1-or-later
// Operations that run on many VMs at set times.
import { useState } from "preact/hooks";
import { call, mayRun, run, useQuery } from "../api";
import {
  ask,
  Check,
  Choice,
  chosen,
  confirmRun,
  Count,
  Items,
  saveChanges,
  Several,
  Text,
  type Values,
} from "../dialog";
import { listOf, names, time } from "../format";
import type { Inventory, PageProps } from "../inventory";
import { Table } from "../table";
import { Action, Card, Heading, Loaded, State } from "../widgets";
import { reword } from "../wording";
import { titleOf } from "./activity";
import { follow } from "./batch";
import { Exceptions, fieldsOf, isCurrent, type Selected } from "./job-selection";

interface Schedule extends Selected {
  name: string;
  operation: string;
  arguments?: { hard?: boolean };
  schedule: string;
  time_zone?: string;
  pools?: string[];
  hosts: string[];
  datastores: string[];
  window?: number;
  keep?: number;
  keep_hours?: number;
  enabled: boolean;
  author: string;
  state?: string;
  error?: string;
  started?: number;
  next_time?: number;
}

const SNAPSHOT = "snapshot.create";
const actions: [string, string][] = [
  [SNAPSHOT, "Take a snapshot"],
  ["start", "Power on"],
  ["stop", "Shut down"],
  ["reboot", "Restart"],
  ["suspend", "Suspend"],
  ["update.guest.scan", "Scan the guest for updates"],
  ["update.guest.remediate", "Update the guest"],
];

function actionOf(s: Schedule): string {
  if (s.arguments?.hard) return "Power off";
  return new Map(actions).get(s.operation) ?? titleOf(s.operation);
}

function selectionOf(s: Schedule): string {
  const parts: [string, string[] | undefined][] = [
    ["", s.vms.map((vm) => (vm === "*" ? "All" : vm))],
    ["folders ", s.folders],
    ["pools ", s.pools],
    ["tags ", s.tags],
    ["on hosts ", s.hosts],
    ["on datastores ", s.datastores],
    ["except ", s.exclude],
  ];
  return parts.flatMap(([label, items]) => (items?.length ? label + listOf(items) : [])).join("; ") || "None";
}

/** What the dialog cannot change. */
function FixedParts({ s }: { s: Schedule }) {
  const hosts = s.hosts.length ? ` Only on the hosts ${listOf(s.hosts)}.` : "";
  const datastores = s.datastores.length ? ` Only on the datastores ${listOf(s.datastores)}.` : "";
  return <p>{`${actionOf(s)}.${hosts}${datastores}`}</p>;
}

function Fields({ inventory, s }: { inventory: Inventory; s?: Schedule }) {
  const offered = actions.filter(([operation]) => mayRun(operation));
  const [operation, setOperation] = useState(s?.operation ?? offered[0][0]);
  const included = fieldsOf(inventory, s?.vms, s?.vm_uids);
  const tags = useQuery<{ tags: { name: string }[] }>("tag.list").data?.tags.map((tag) => tag.name) ?? [];
  const places: [string, "folders" | "pools" | "tags", string[]][] = [
    ["Also the VMs in or below these folders", "folders", inventory.folders],
    ["Also the VMs in or below these pools", "pools", inventory.pools],
    ["Also the VMs with any of these tags", "tags", tags],
  ];
  return (
    <>
      {s ? (
        <FixedParts s={s} />
      ) : (
        <div class="fields">
          <Text label="Name" name="name" />
          <Choice label="Action" name="operation" options={offered} change={setOperation} />
        </div>
      )}
      <div class="fields">
        <Text label="Schedule" name="schedule" value={s?.schedule} hint="mon-fri 22:00" />
        <Text label="Time zone" name="time_zone" value={s?.time_zone} hint="the host's" optional />
      </div>
      <Several label="Chosen VMs" name="vms" options={included.options} values={included.values} />
      {places
        .filter(([, name, options]) => options.length || s?.[name]?.length)
        .map(([label, name, options]) => (
          <Several key={name} label={label} name={name} options={options} values={s?.[name]} />
        ))}
      <Text label="Also VMs that match" name="patterns" value={included.patterns} hint="web-*" optional />
      <Exceptions inventory={inventory} job={s} />
      {operation === SNAPSHOT && (
        <div class="fields">
          <Count label="Snapshots to keep" name="keep" value={s?.keep ?? 3} />
          <Count
            label="Delete them after (hours)"
            name="keep_hours"
            value={s?.keep_hours || ""}
            hint="never"
            optional
          />
        </div>
      )}
      <Count label="Begin no VM after (minutes)" name="window" value={s?.window || ""} hint="no limit" optional />
      <Check label="Enabled" name="enabled" checked={s?.enabled ?? true} />
    </>
  );
}

const argumentsOf = (values: Values): object => ({
  schedule: values.schedule,
  time_zone: values.time_zone,
  vms: [...chosen(values.vms), ...names(values.patterns)],
  folders: chosen(values.folders),
  pools: chosen(values.pools),
  tags: chosen(values.tags),
  exclude: [...chosen(values.exclude), ...names(values.exclude_patterns)],
  window: Number(values.window),
  ...(values.keep && { keep: Number(values.keep), keep_hours: Number(values.keep_hours) }),
  enabled: !!values.enabled,
});

function edit(inventory: Inventory, s?: Schedule): void {
  const add = (values: Values) =>
    run("schedule.add", { name: values.name, operation: values.operation, ...argumentsOf(values) });
  ask({
    title: s ? `Edit ${s.name}` : "New schedule",
    button: "Save",
    body: <Fields inventory={inventory} s={s} />,
    submit: s ? saveChanges("schedule.set", { name: s.name }, argumentsOf) : add,
  });
}

/** What a run would do with a VM.  The note says why its snapshots cannot be listed. */
interface Preview {
  uid: string;
  name: string;
  expiring?: { id: number; name: string }[];
  note?: string;
}

async function runNow(s: Schedule): Promise<void> {
  const { vms } = await call<{ vms: Preview[] }>("schedule.run", { name: s.name, check: true });
  const expiring = vms.flatMap((vm) => (vm.expiring ?? []).map((snapshot) => ({ ...snapshot, vm })));
  const unread = vms.flatMap(({ name, note }) => (note ? `${name}: ${reword(note)}` : []));
  const args = {
    name: s.name,
    only: vms.map((vm) => vm.uid),
    only_snapshots: expiring.map(({ vm, id }) => `${vm.uid}/${id}`),
  };
  ask({
    title: `Run ${s.name} now?`,
    button: "Run",
    danger: expiring.length > 0,
    body: (
      <>
        <Items label={actionOf(s)} items={vms.map((vm) => vm.name)} />
        <Items label="Snapshots that are then deleted" items={expiring.map(({ vm, name }) => `${vm.name}: ${name}`)} />
        <Items label="VMs whose snapshots cannot be listed, and stay" items={unread} />
      </>
    ),
    submit: async () => follow(s.name, "schedule.run", args),
  });
}

function remove({ name, operation }: Schedule): void {
  const consequence = operation === SNAPSHOT ? "Its snapshots stay, and no longer expire." : "It no longer runs.";
  confirmRun("Remove", name, consequence, "schedule.remove", { name });
}

export function SchedulesPage({ inventory }: PageProps) {
  const query = useQuery<{ schedules: Schedule[] }>("schedule.list", {}, 30000);
  return (
    <>
      <Heading title="Schedules">
        <Action kind="primary" needs="schedule.add" run={() => edit(inventory)}>
          New schedule
        </Action>
      </Heading>
      <Card title="Snapshots, power and guest updates at set times">
        <Loaded query={query}>
          {({ schedules }) => (
            <Table
              rows={schedules}
              empty="No schedules. A schedule runs with the rights that its author has at that time."
              columns={{
                Name: (s) => (
                  <>
                    {s.name} <small class="line">{`By ${s.author}`}</small>
                  </>
                ),
                Action: actionOf,
                VMs: selectionOf,
                Schedule: (s) => (
                  <>
                    {s.schedule}
                    <small class="line">{s.enabled ? s.next_time && `Next: ${time(s.next_time)}` : "Disabled"}</small>
                  </>
                ),
                "Last run": (s) =>
                  s.state && (
                    <>
                      <State value={s.state} /> {time(s.started)}
                      <small class="line">{reword(s.error ?? "")}</small>
                    </>
                  ),
              }}
              actions={(s) => (
                <>
                  <Action needs="schedule.run" run={() => runNow(s)}>
                    Run now
                  </Action>
                  <Action
                    needs="schedule.set"
                    disabled={!isCurrent(s, inventory) && "A VM of the schedule has just been renamed"}
                    run={() => edit(inventory, s)}
                  >
                    Edit
                  </Action>
                  <Action kind="danger" needs="schedule.remove" run={() => remove(s)}>
                    Remove
                  </Action>
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
