// SPDX-License-Identifier: LGPL-2.1-or-later
// Off-site repositories, and the copies in them.
import { useState } from "preact/hooks";
import { notify, run, useQuery } from "../api";
import { ask, Check, Choice, confirmRun, Count, filled, Lines, saveChanges, Text, type Values } from "../dialog";
import { MIB, names, time } from "../format";
import type { Alarm } from "../inventory";
import { Table } from "../table";
import { Action, Card, Loaded, matches, Search, State } from "../widgets";
import { TargetField } from "./backup-targets";

const RULES = [
  ["keep", "newest"],
  ["keep_daily", "daily"],
  ["keep_weekly", "weekly"],
  ["keep_monthly", "monthly"],
] as const;
const KINDS: Record<string, { title: string; url: string; user: string; secret: string }> = {
  rest: { title: "REST server", url: "rest:https://vault.example.com/site", user: "User", secret: "Login password" },
  s3: { title: "S3", url: "s3:https://s3.example.com/bucket", user: "Access key ID", secret: "Secret access key" },
  sftp: { title: "SFTP", url: "sftp://vault.example.com/srv/site", user: "User", secret: "Private SSH key" },
};
const SHOWN_COPIES = 200;

interface Repository extends Partial<Record<(typeof RULES)[number][0], number>> {
  name: string;
  url: string;
  jobs: string[];
  user?: string;
  region?: string;
  rate?: number;
  timeout?: number;
  verify?: boolean;
}
interface Copy {
  id: string;
  job: string;
  time: number;
  vm?: string;
  lacking?: boolean;
}

const rateOf = (repository?: Repository): number => Math.ceil((repository?.rate ?? 0) / MIB);
const contentOf = (copy: Copy): string => (copy.vm ?? "Configuration") + (copy.lacking ? " (incomplete)" : "");

function retentionOf(repository: Repository): string {
  const rules = RULES.filter(([key]) => repository[key]);
  return rules.map(([key, word]) => `${repository[key]} ${word}`).join(", ") || "Everything";
}

function Settings({ old }: { old?: Repository }) {
  const [kind, setKind] = useState(old?.url.split(":")[0] ?? "rest");
  const labels = KINDS[kind];
  const hint = old && "Unchanged";
  const kinds = Object.entries(KINDS).map(([value, { title }]): [string, string] => [value, title]);
  return (
    <>
      {!old && <Text label="Name" name="name" />}
      {!old && <Choice label="Kind" name="" options={kinds} change={setKind} />}
      <Text label="URL" name="url" value={old?.url} hint={labels.url} />
      <Text label="Encryption password" name="password" secret optional={!!old} hint={hint} />
      {!old && <Text label="Repeat the password" name="again" secret />}
      <small>Keep this password outside the site. Nothing can be restored without it.</small>
      <Text label={labels.user} name="user" value={old?.user} optional={kind === "rest"} />
      {kind === "sftp" ? (
        <>
          <Lines label={labels.secret} name="secret" hint={hint} />
          <Lines label="The server's public key" name="host_key" hint={hint ?? "ssh-ed25519 AAAA…"} rows={2} />
        </>
      ) : (
        <>
          <Text label={labels.secret} name="secret" secret optional hint={hint} />
          <Lines label="CA certificate" name="ca" hint={hint ?? "The system's"} rows={2} />
        </>
      )}
      {kind === "s3" && <Text label="Region" name="region" value={old?.region} optional hint="Automatic" />}
      <details>
        <summary>Retention and limits</summary>
        <small>With 0 in all four, every copy stays. An append-only server needs that.</small>
        {RULES.map(([key, word]) => (
          <Count label={`Keep ${word} copies`} name={key} value={old?.[key] ?? 0} min={0} />
        ))}
        <Count label="Upload limit (MiB/s; 0: none)" name="rate" value={rateOf(old)} min={0} />
        <Count label="Timeout without progress (seconds)" name="timeout" value={old?.timeout ?? 300} />
        <Check label="Download and check all data over 30 days" name="verify" checked={old?.verify ?? true} />
      </details>
    </>
  );
}

function argumentsOf({ again, rate, verify, ...values }: Values, old?: Repository): object {
  const args = filled({ ...values, url: values.url.trim() }, "timeout", ...RULES.map(([key]) => key));
  if (Number(rate) !== rateOf(old)) args.rate = Number(rate) * MIB;
  if (!!verify !== (old?.verify ?? true)) Object.assign(args, { verify: !!verify });
  if (!old && again !== values.password) throw new Error("The passwords differ.");
  if (old?.user && !values.user) Object.assign(args, { user: "", secret: "" });
  if (old?.region && !values.region) args.region = "";
  return args;
}

function edit(old?: Repository): void {
  ask({
    title: old ? `Edit ${old.name}` : "Add an off-site repository",
    button: old ? "Save" : "Add",
    body: <Settings old={old} />,
    submit: old
      ? saveChanges("backup.offsite.set", { name: old.name }, (values) => argumentsOf(values, old))
      : async (values) => run("backup.offsite.add", argumentsOf(values)),
  });
}

function JobChoice({ value }: { value?: string }) {
  const query = useQuery<{ jobs: { name: string }[] }>("backup.job.list", {}, Infinity);
  return (
    <Loaded query={query}>
      {({ jobs }) => <Choice label="Job" name="job" value={value} options={jobs.map((job) => job.name)} />}
    </Loaded>
  );
}

function send({ name, jobs }: Repository, sent: () => void): void {
  ask({
    title: `Send new backups to ${name}`,
    button: "Send",
    body: (
      <>
        <JobChoice value={jobs[0]} />
        <Check label="Read all data again, as after a repair of the repository" name="full" />
      </>
    ),
    async submit(values) {
      await run("backup.offsite.send", { name, job: values.job, full: "full" in values }).finally(sent);
      notify(`${name} has the backups of ${values.job}.`, "success");
    },
  });
}

function fetchCopies(name: string, copy?: Copy): void {
  ask({
    title: `Fetch from ${name}`,
    button: "Fetch",
    body: (
      <>
        <p>
          {copy ? `${contentOf(copy)}, ${time(copy.time)}` : "The newest backup of each VM, and the configuration."}
        </p>
        <TargetField />
        {!copy && <Text label="Only these VMs" name="vms" hint="all" optional />}
        {!copy && <Check label="Also the older backups" name="all" />}
        {!copy && <Text label="Copies up to (UTC)" name="at" hint="YYYY-MM-DD HH:MM" optional />}
        <Check label="Take what is readable of damaged copies" name="salvage" />
        <small>The backups appear under Restore if the directory is listed under Targets.</small>
      </>
    ),
    submit: (values) =>
      run("backup.offsite.fetch", {
        name,
        dir: values.target,
        all: "all" in values,
        vms: values.vms ? names(values.vms) : undefined,
        at: values.at || undefined,
        salvage: "salvage" in values,
        ids: copy && [copy.id],
      }).then(() => notify("The copies were fetched.", "success")),
  });
}

function verify({ name }: Repository): void {
  ask({
    title: `Verify ${name}`,
    button: "Verify",
    body: <Count label="Share of the data to download and check (%)" name="read" value={10} min={0} />,
    submit: (values) =>
      run("backup.offsite.verify", { name, ...filled(values, "read") }).then((result) =>
        notify(`${name}: ${result!.summary}`, "success"),
      ),
  });
}

function remove({ name }: Repository): void {
  confirmRun("Remove", name, "Its copies stay. To read them, you need its password.", "backup.offsite.remove", {
    name,
  });
}

function Copies({ name, reload }: { name: string; reload: () => void }) {
  const query = useQuery<{ copies: Copy[] }>("backup.offsite.copies", { name }, Infinity);
  const [filter, setFilter] = useState("");
  const rows = (query.data?.copies ?? [])
    .filter((copy) => matches(filter, `${contentOf(copy)} ${copy.job} ${time(copy.time)}`))
    .sort((a, b) => b.time - a.time);
  const discard = (copy: Copy) =>
    ask({
      title: `Delete the copy of ${contentOf(copy)}?`,
      button: "Delete",
      danger: true,
      body: <p>The copy from {time(copy.time)} is deleted permanently.</p>,
      submit: () => run("backup.offsite.delete", { name, ids: [copy.id] }).then(reload),
    });
  return (
    <Card title={`Copies in ${name}`} actions={<Search label="Filter" change={setFilter} />}>
      <Loaded query={query}>
        {() => (
          <Table
            rows={rows.slice(0, SHOWN_COPIES)}
            empty="No copies."
            columns={{ Content: contentOf, Job: (c) => c.job, Taken: (c) => time(c.time) }}
            actions={(c) => (
              <>
                <Action run={() => fetchCopies(name, c)}>Fetch</Action>
                <Action kind="danger" run={() => discard(c)}>
                  Delete
                </Action>
              </>
            )}
          />
        )}
      </Loaded>
      {rows.length > SHOWN_COPIES && <small>Filter to see the {rows.length - SHOWN_COPIES} older copies.</small>}
    </Card>
  );
}

export function Offsite() {
  const query = useQuery<{ repositories: Repository[] }>("backup.offsite.list");
  const alarms = useQuery<{ alarms: Alarm[] }>("alarm.list").data?.alarms ?? [];
  const isDamaged = ({ name }: Repository) =>
    alarms.some(({ type, subject }) => type === "backup-damaged" && subject === name);
  const [opened, setOpened] = useState<{ name: string }>();
  const reload = () => setOpened((shown) => shown && { ...shown });
  return (
    <>
      <Card title="Off-site repositories" actions={<Action run={() => edit()}>Add repository</Action>}>
        <Loaded query={query}>
          {({ repositories }) => (
            <Table
              rows={repositories}
              empty="Backups are not copied to another site."
              columns={{
                Name: (r) => (
                  <>
                    {r.name} {isDamaged(r) && <State value="damaged" />}
                  </>
                ),
                URL: (r) => r.url,
                Jobs: (r) => r.jobs.join(", ") || "None",
                Keeps: retentionOf,
              }}
              actions={(r) => (
                <>
                  <Action run={() => setOpened({ name: r.name })}>Copies</Action>
                  <Action run={() => send(r, reload)}>Send</Action>
                  <Action run={() => fetchCopies(r.name)}>Fetch</Action>
                  <Action run={() => verify(r)}>Verify</Action>
                  <Action run={() => edit(r)}>Edit</Action>
                  <Action kind="danger" run={() => remove(r)}>
                    Remove
                  </Action>
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
      {opened && query.data?.repositories.some((r) => r.name === opened.name) && (
        <Copies key={opened} name={opened.name} reload={reload} />
      )}
    </>
  );
}
