// SPDX-License-Identifier: LGPL-2.1-or-later
// Backup jobs.
import { useState } from "preact/hooks";
import { isOperator, run, useQuery } from "../api";
import { ask, Check, Choice, chosen, confirmRun, Count, filled, saveChanges, Text, type Values } from "../dialog";
import { ago, count, link, MIB, names, time } from "../format";
import type { Inventory, PageProps } from "../inventory";
import { Table } from "../table";
import { Action, Card, Heading, Loaded, matches, Search, State, Tabs } from "../widgets";
import { reword } from "../wording";
import { TargetField, Targets } from "./backup-targets";
import { isCurrent, type Selected, Selection } from "./job-selection";
import { Offsite } from "./offsite";
import { type Backup, BackupTable } from "./restore";
import { SiteRecovery } from "./site-recovery";

export interface Job extends Selected {
  name: string;
  target: string;
  schedule: string;
  enabled: boolean;
  /** Recovered from another site, and not yet taken over. */
  cloned?: boolean;
  selected: number;
  keep: number;
  keep_daily?: number;
  keep_weekly?: number;
  keep_monthly?: number;
  verify_days: number;
  keep_deleted?: number;
  prune_inherited?: boolean;
  require_quiesce?: boolean;
  offsite?: string;
  boot_test_days?: number;
  boot_test_agent?: boolean;
  compare?: boolean;
  time_zone?: string;
  stall_timeout?: number;
  rate?: number;
  state?: string;
  error?: string;
  last_good_time?: number;
  next_time?: number;
}

const NUMBERS = [
  "keep",
  "keep_daily",
  "keep_weekly",
  "keep_monthly",
  "keep_deleted",
  "verify_days",
  "boot_test_days",
  "stall_timeout",
];
function OffsiteChoice({ job }: { job?: Job }) {
  const repositories = useQuery<{ repositories: { name: string }[] }>("backup.offsite.list").data?.repositories ?? [];
  return (
    <Choice
      label="Off-site copy"
      name="offsite"
      value={job?.offsite}
      options={[["", "None"], ...repositories.map((r) => r.name)]}
      optional
    />
  );
}

function argumentsOf(
  {
    scope,
    vms,
    folders,
    tags,
    patterns,
    exclude,
    exclude_patterns,
    rate,
    target,
    enabled,
    offsite,
    require_quiesce,
    prune_inherited,
    boot_test_agent,
    compare,
    time_zone,
    ...values
  }: Values,
  job?: Job,
): object {
  return {
    offsite,
    keep_deleted: 0,
    boot_test_days: 0,
    ...(!!prune_inherited !== !!job?.prune_inherited && { prune_inherited: !!prune_inherited }),
    ...(!!boot_test_agent !== !!job?.boot_test_agent && { boot_test_agent: !!boot_test_agent }),
    ...(!!compare !== (job?.compare ?? true) && { compare: !!compare }),
    ...(time_zone !== (job?.time_zone ?? "") && { time_zone }),
    ...filled(values, ...NUMBERS),
    ...(target !== job?.target && { target }),
    vms: scope === "all" ? ["*"] : [...chosen(vms), ...names(patterns)],
    folders: chosen(folders),
    ...((tags || job) && { tags: chosen(tags) }),
    exclude: [...chosen(exclude), ...names(exclude_patterns)],
    rate: rate ? `${rate}M` : 0,
    require_quiesce: !!require_quiesce,
    enabled: !!enabled,
  };
}

function editJob(inventory: Inventory, job?: Job): void {
  ask({
    title: job ? `Edit ${job.name}` : "New backup job",
    button: "Save",
    body: (
      <>
        <div class="fields">
          {!job && <Text label="Name" name="name" />}
          <Text label="Schedule" name="schedule" value={job?.schedule ?? "02:00"} />
          <Text label="Time zone" name="time_zone" value={job?.time_zone} hint="the host's" optional />
        </div>
        <small>For example “02:00”, “mon-fri 12:00,22:00”, “every 4h” or “manual”.</small>
        <TargetField value={job?.target} />
        <Selection inventory={inventory} job={job} />
        <div class="fields four">
          <Count label="Keep last" name="keep" value={job?.keep ?? 7} min={0} />
          <Count label="Daily" name="keep_daily" value={job?.keep_daily ?? 0} min={0} />
          <Count label="Weekly" name="keep_weekly" value={job?.keep_weekly ?? 0} min={0} />
          <Count label="Monthly" name="keep_monthly" value={job?.keep_monthly ?? 0} min={0} />
        </div>
        <div class="fields">
          <Count label="Verify every (days)" name="verify_days" value={job?.verify_days ?? 7} min={0} />
          <Text label="Limit (MiB/s)" name="rate" value={job?.rate ? job.rate / MIB : ""} hint="none" optional />
        </div>
        <div class="fields">
          <OffsiteChoice job={job} />
          <Count
            label="Boot test every (days)"
            name="boot_test_days"
            value={job?.boot_test_days || ""}
            hint="never"
            optional
          />
        </div>
        <div class="fields">
          <Count
            label="Keep after deletion (days)"
            name="keep_deleted"
            value={job?.keep_deleted || ""}
            hint="always"
            optional
          />
          <Count label="Stall timeout (seconds)" name="stall_timeout" value={job?.stall_timeout ?? 300} />
        </div>
        <Check label="Fail for a guest that is not quiesced" name="require_quiesce" checked={job?.require_quiesce} />
        <Check label="A boot test needs the Tools or the agent" name="boot_test_agent" checked={job?.boot_test_agent} />
        <Check label="Compare disks with their backups over 30 days" name="compare" checked={job?.compare ?? true} />
        <Check label="Also prune the backups of an earlier job" name="prune_inherited" checked={job?.prune_inherited} />
        <Check label="Run on this schedule" name="enabled" checked={job?.enabled ?? true} />
      </>
    ),
    submit: job
      ? saveChanges("backup.job.set", { name: job.name }, (values) => argumentsOf(values, job))
      : (values) => run("backup.job.add", argumentsOf(values)),
  });
}

function Limits() {
  const limits = useQuery<{ per_host: number; per_target: number }>("backup.limits.show").data;
  const edit = () =>
    ask({
      title: "Parallel backups",
      button: "Save",
      body: (
        <>
          <p>How many VMs are backed up at once, by all jobs together.</p>
          <div class="fields">
            <Count label="On each host" name="per_host" value={limits?.per_host} />
            <Count label="To each target" name="per_target" value={limits?.per_target} />
          </div>
        </>
      ),
      submit: saveChanges("backup.limits.set", {}, (values) => filled(values, "per_host", "per_target")),
    });
  return limits ? <Action run={edit}>Parallel backups</Action> : null;
}

function needsTakeOver(job: Job, { backups }: Inventory): boolean {
  const errors = [...backups.values()].filter(({ jobs }) => jobs.includes(job.name)).map(({ error }) => error);
  return !!job.cloned || [job.error, ...errors].some((error) => error?.includes("another site writes"));
}

function takeOver({ name }: Job): void {
  const consequence = "The job continues the backups of another site. If that site still exists, its job then fails.";
  confirmRun("Take over", name, consequence, "backup.job.take-over", { name });
}

function EndRehearsal() {
  const consequence = "This becomes an ordinary site, whose jobs can run. The VMs keep what was written to them.";
  const end = () => confirmRun("End", "the rehearsal", consequence, "backup.site.end-rehearsal", {});
  return <Action run={end}>End the rehearsal</Action>;
}

function Jobs({ inventory }: { inventory: Inventory }) {
  const query = useQuery<{ jobs: Job[]; rehearsal?: boolean }>("backup.job.list", {}, 30_000);
  const remove = ({ name }: Job) =>
    confirmRun(
      "Remove",
      name,
      "The job no longer runs. Its backups stay, and are listed again for a new job with the same name and target.",
      "backup.job.remove",
      { name },
    );
  return (
    <Card title="Jobs" actions={query.data?.rehearsal ? <EndRehearsal /> : <Limits />}>
      <Loaded query={query}>
        {({ jobs }) => (
          <Table
            rows={jobs}
            empty="No VM is backed up. Create a job."
            columns={{
              Job: (j) => (
                <span>
                  {j.name}
                  <small class="line">{`${count(j.selected, "VM")} to ${j.target}`}</small>
                </span>
              ),
              Schedule: (j) => (
                <span>
                  {j.enabled ? j.schedule : "Disabled"}
                  <small class="line">{j.next_time && `next: ${time(j.next_time)}`}</small>
                </span>
              ),
              "Last run": (j) => (
                <span>
                  <State value={j.state ?? "not run"} /> {reword(j.error ?? "")}
                </span>
              ),
              "Last good run": (j) => ago(j.last_good_time),
            }}
            actions={(j) => (
              <>
                <Action
                  disabled={j.state === "running" && "The job is running"}
                  run={() => run("backup.run", { name: j.name })}
                >
                  Run now
                </Action>
                <Action
                  disabled={!isCurrent(j, inventory) && "A VM of the job has just been renamed"}
                  run={() => editJob(inventory, j)}
                >
                  Edit
                </Action>
                {needsTakeOver(j, inventory) && <Action run={() => takeOver(j)}>Take over</Action>}
                <Action kind="danger" run={() => remove(j)}>
                  Remove
                </Action>
              </>
            )}
          />
        )}
      </Loaded>
    </Card>
  );
}

function removeSet(backups: Backup[]): void {
  const sets = new Set(backups.map(({ backup }) => backup.slice(0, backup.lastIndexOf("/"))));
  ask({
    title: `Delete all backups of ${backups[0].name}?`,
    button: "Delete",
    danger: true,
    body: (
      <>
        <Choice label="Job and set" name="set" options={[...sets]} />
        <p>All backups in this set are deleted permanently.</p>
      </>
    ),
    submit: ({ set }) => run("backup.remove-set", { set, yes: true }),
  });
}

/** Also has the backups of VMs that no longer exist. */
function Stored({ inventory, name }: { inventory: Inventory; name?: string }) {
  const query = useQuery<{ backups: Backup[]; warnings?: string[] }>("backup.list", name ? { name } : { latest: true });
  const [filter, setFilter] = useState("");
  return (
    <Card
      title={name ? `Backups of ${query.data?.backups[0]?.name ?? name}` : "The newest backup of each VM"}
      actions={
        name ? (
          <>
            <a href={link("backups", "Restore")}>All VMs</a>
            <Action
              kind="danger"
              disabled={!query.data?.backups.length && "There are no backups"}
              run={() => removeSet(query.data!.backups)}
            >
              Delete all
            </Action>
          </>
        ) : (
          <Search label="Filter backups" change={setFilter} />
        )
      }
    >
      <Loaded query={query}>
        {({ backups, warnings }) => (
          <BackupTable
            isPartial={!!warnings?.length}
            backups={backups.filter((b) => name || matches(filter, b.name, b.job))}
            inventory={inventory}
            overview={!name}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function BackupsPage({ inventory, path: [tab, name] }: PageProps) {
  const stored = <Stored inventory={inventory} name={name} />;
  return (
    <>
      <Heading title="Backups">
        <Action kind="primary" run={() => editJob(inventory)}>
          New job
        </Action>
      </Heading>
      <Tabs
        base={["backups"]}
        current={tab}
        tabs={
          isOperator()
            ? { Restore: stored }
            : {
                Jobs: <Jobs inventory={inventory} />,
                Restore: stored,
                Targets: <Targets />,
                "Off-site": <Offsite />,
                "Site recovery": <SiteRecovery inventory={inventory} />,
              }
        }
      />
    </>
  );
}
