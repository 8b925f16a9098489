// SPDX-License-Identifier: LGPL-2.1-or-later
// The trial: boots the VMs of a datastore or an ESXi host from overlays, and shows which of them work.
import { useState } from "preact/hooks";
import { call, downloadUrl, pause, refresh, run, type Task, useQuery } from "../api";
import { ask, Check, Choice, chosen, Count, FieldError, filled, Several } from "../dialog";
import { count, size, time } from "../format";
import type { Inventory, PageProps, Vm } from "../inventory";
import { Table } from "../table";
import { Action, Card, Facts, Heading, Loaded, matches, Meter, Problem, Search } from "../widgets";
import { guestName, reword } from "../wording";
import { type Finding, FindingTable } from "./health";
import { connectToEsxi, labelsOf } from "./import";

const MAX_TIMEOUT_S = 86400;
const MAX_JOBS = 64;
const START_MS = 1500;

interface TriedVm {
  name: string;
  guest_os?: string;
  cpus: number;
  memory_bytes: number;
  verdict: string;
  evidence?: string;
  after_prepare?: string;
  remedy?: string;
  hardware: { device: string; before: string; after: string }[];
  checks: Finding[];
}
interface Trial {
  source?: string;
  datastore?: string;
  time: number;
  totals: Record<string, number>;
  machines: TriedVm[];
  warnings?: string[];
}
interface Candidate {
  name?: string;
  vmx?: string;
  state: string;
}

/** The worst first.  The second member is the state whose colour the verdict has. */
const verdicts: Record<string, [string, string]> = {
  fails: ["Does not boot", "failed"],
  "not-tried": ["Not tried", "not run"],
  unknown: ["Unknown", "unknown"],
  "boots-after-prepare": ["Boots with drivers", "planned"],
  boots: ["Boots", "ok"],
};
const rank = (vm: TriedVm): number => Object.keys(verdicts).indexOf(vm.verdict);

/** The host words the remedies for the command line. */
const phrases: [RegExp, string][] = [
  [/judge by the screenshot/, "judge by the screenshot in the report"],
  [/raise --timeout/, "allow more time for each boot"],
  [/start it with 'hv start --overlay', and .*/, "see its last screen in the report"],
  [/give the guest its boot drivers with 'hv prepare'|use 'hv prepare'/, "install boot drivers in the VM's Health tab"],
  [/what has kept 'hv prepare' from converting the guest/, "what has prevented the installation of boot drivers"],
  [/'hv prepare' does not help/, "boot drivers do not help"],
  [/ with 'hv set'/, " in the VM's settings"],
  [/try its host with 'hv trial .*'/, "try its ESXi host with snapshots allowed"],
  [/use --snapshot/, "allow snapshots"],
  [/the work directory is full; .*/, "the host's system disk is full; free space on it, or try fewer VMs at once"],
];
const inConsoleTerms = (text = ""): string =>
  reword(phrases.reduce((result, [pattern, phrase]) => result.replace(pattern, phrase), text));

function chooseOptions(source: object, vms: Candidate[], isHost: boolean): void {
  const labels = labelsOf(vms, (vm) => vm.state);
  ask({
    title: "Start the trial",
    button: "Start",
    body: (
      <>
        <Several label="VMs" name="vms" options={labels} />
        <small>With none chosen, all are tried.</small>
        <div class="fields">
          <Count label="Time for each boot (seconds)" name="timeout" value={300} />
          <Count label="VMs at once" name="jobs" hint="half the CPUs" optional />
        </div>
        <Check label="If a guest does not boot, try it again with boot drivers (needs virt-v2v)" name="prepare" />
        {isHost && <Check label="Also try running VMs, from a temporary snapshot on the ESXi host" name="snapshot" />}
      </>
    ),
    async submit({ vms: ticked, timeout, jobs, prepare, snapshot }) {
      if (Number(timeout) > MAX_TIMEOUT_S) throw new FieldError("timeout", `At most ${MAX_TIMEOUT_S} seconds.`);
      if (Number(jobs) > MAX_JOBS) throw new FieldError("jobs", `At most ${MAX_JOBS} VMs can be tried at once.`);
      const wanted = vms.filter((_vm, i) => chosen(ticked).includes(labels[i]));
      const args = {
        ...source,
        ...filled({ timeout, jobs }, "timeout", "jobs"),
        ...(isHost && { snapshot: !!snapshot }),
        vms: wanted.map((vm) => vm.vmx),
        prepare: !!prepare,
      };
      await startTrial(args);
    },
  });
}

/** An early error, such as a missing virt-v2v, stays in the dialog.  After that, the page follows the task. */
function startTrial(args: object): Promise<unknown> {
  const trial = run("trial.run", args, true);
  return Promise.race([trial, pause(START_MS)]).then(() => void trial.catch(() => {}));
}

function tryDatastore({ datastores }: Inventory): void {
  ask({
    title: "Try a datastore",
    button: "Next",
    body: (
      <>
        <Choice
          label="Datastore"
          name="datastore"
          options={datastores.filter((d) => d.state === "online").map((d) => d.name)}
        />
        <p>To try a LUN of ESXi, add it under Storage first. It stays read-only until you adopt it.</p>
      </>
    ),
    async submit({ datastore }) {
      const root = `[${datastore}] `;
      const { machines } = await call<{ machines: Vm[] }>("list", { dirs: [root] });
      if (!machines.length) throw new Error("The datastore has no VMs; choose another.");
      const vms = machines.map((vm) => ({ ...vm, vmx: vm.vmx.replace(root, "") }));
      chooseOptions({ datastore }, vms, false);
    },
  });
}

const tryHost = () => connectToEsxi("Try an ESXi host", (source, vms) => chooseOptions(source, vms, true));

function Progress({ task }: { task: Task }) {
  const cancel = () => call("task.cancel", { id: task.id }).then(refresh);
  return (
    <Card
      title="A trial is running"
      actions={
        <Action disabled={!!task.cancel_requested && "It is being cancelled"} run={cancel}>
          Cancel
        </Action>
      }
    >
      <Facts
        of={{
          Started: `${time(task.started)} by ${task.user}`,
          "VMs tried": <Meter plain part={(task.percent ?? 0) / 100}>{`${task.percent ?? 0}%`}</Meter>,
        }}
      />
    </Card>
  );
}

function Verdict({ value }: { value: string }) {
  const [text, state] = verdicts[value] ?? [value, value];
  return (
    <span class="state" data-state={state}>
      {text}
    </span>
  );
}

function showDetails(vm: TriedVm): void {
  ask({
    title: vm.name,
    button: "Close",
    body: (
      <>
        <Facts
          of={{
            Verdict: <Verdict value={vm.verdict} />,
            Guest: guestName(vm.guest_os),
            Size: vm.cpus > 0 && `${count(vm.cpus, "CPU")}, ${size(vm.memory_bytes)}`,
          }}
        />
        {vm.hardware.length > 0 && (
          <Table
            rows={vm.hardware}
            empty=""
            columns={{ Device: (d) => d.device, "On ESXi": (d) => d.before, Here: (d) => d.after }}
          />
        )}
        <FindingTable findings={vm.checks} />
      </>
    ),
  });
}

function countFindings({ checks }: TriedVm): string {
  const counts = ["error", "warning"].map(
    (status) => [checks.filter((f) => f.status === status).length, status] as const,
  );
  return counts.flatMap(([n, status]) => (n ? count(n, status) : [])).join(", ");
}

function Result({ trial }: { trial: Trial }) {
  const [filter, setFilter] = useState("");
  const rows = trial.machines
    .filter((vm) => matches(filter, vm.name, verdicts[vm.verdict]?.[0], vm.evidence))
    .sort((a, b) => rank(a) - rank(b));
  const totals = Object.entries(verdicts).map(([verdict, [text]]) => [text, trial.totals[verdict]]);
  return (
    <>
      <Card
        title={`Last trial: ${trial.datastore ?? trial.source}`}
        actions={<a href={downloadUrl("trial.report", {})}>Download the report</a>}
      >
        <Facts of={{ Ended: time(trial.time), ...Object.fromEntries(totals) }} />
      </Card>
      {trial.warnings?.map((text) => (
        <Problem kind="warning" text={text} />
      ))}
      <Card title="Verdicts" actions={<Search label="Filter VMs" change={setFilter} />}>
        <Table
          rows={rows}
          empty="No VM matches the filter."
          order={{ VM: (vm) => vm.name, Verdict: rank }}
          columns={{
            VM: (vm) => vm.name,
            Verdict: (vm) => <Verdict value={vm.verdict} />,
            Evidence: (vm) => (
              <span>
                {inConsoleTerms(vm.evidence)}
                {vm.after_prepare && <small class="line">With boot drivers: {inConsoleTerms(vm.after_prepare)}</small>}
                {vm.remedy && <small class="line">Remedy: {inConsoleTerms(vm.remedy)}</small>}
              </span>
            ),
            Findings: (vm) => <span class="nowrap">{countFindings(vm)}</span>,
          }}
          actions={(vm) => <button onClick={() => showDetails(vm)}>Details</button>}
        />
      </Card>
    </>
  );
}

/** The list has the tasks of all hosts, but each host has its own trial. */
function useLastTask({ tasks, cluster }: Inventory): Task | undefined {
  const local = cluster.hosts.find((host) => host.local)?.name;
  const isOwn = (task: Task) => task.operation === "trial.run" && (task.host ?? local) === local;
  const recent = useQuery<{ tasks: Task[] }>("task.list", { cached: true }).data?.tasks ?? [];
  return tasks.find(isOwn) ?? recent.filter((task) => isOwn(task) && task.state !== "running").at(-1);
}

export function TrialPage({ inventory }: PageProps) {
  const task = useLastTask(inventory);
  const running = task?.state === "running";
  const busy = running && "A trial is running";
  const online = inventory.datastores.some((d) => d.state === "online");
  return (
    <>
      <Heading title="Trial">
        <Action disabled={busy || (!online && "No datastore is online")} run={() => tryDatastore(inventory)}>
          Try a datastore
        </Action>
        <Action disabled={busy} run={tryHost}>
          Try an ESXi host
        </Action>
      </Heading>
      {running && <Progress task={task} />}
      {task?.state === "failed" && <Problem text={`The latest trial has failed: ${task.error?.desc}`} />}
      <LastTrial key={`${task?.id} ${task?.state}`} />
    </>
  );
}

/** The result can be large, so it is loaded once.  The page gives it a new key when a trial ends. */
function LastTrial() {
  const query = useQuery<{ trial?: Trial }>("trial.status", {}, Infinity);
  return (
    <Loaded query={query}>
      {({ trial }) =>
        trial ? (
          <Result trial={trial} />
        ) : (
          <p class="card empty">
            A trial shows which VMs of ESXi would work here. It boots each from a temporary overlay, with its network
            disconnected, and does not change its disks.
          </p>
        )
      }
    </Loaded>
  );
}
