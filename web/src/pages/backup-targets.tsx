// SPDX-License-Identifier: LGPL-2.1-or-later
// Backup targets: shares and directories.
import { useState } from "preact/hooks";
import { run, useQuery } from "../api";
import { ask, changesOf, Choice, confirmRun, FieldError, filled, Text, type Values } from "../dialog";
import { Table } from "../table";
import { Action, Capacity, Card, Loaded, State } from "../widgets";
import { reword } from "../wording";

export interface Target {
  name: string;
  location: string;
  target: string;
  state: string;
  has_password: boolean;
  jobs: string[];
  user?: string;
  options?: string;
  capacity_bytes?: number;
  free_bytes?: number;
  error?: string;
}

const EXAMPLES: Record<string, string> = {
  nfs: "nfs://nas.example.org/export/vms",
  smb: "smb://files.example.org/backup",
  directory: "/mnt/disk/vms",
};

export const useTargets = (interval?: number) => useQuery<{ targets: Target[] }>("backup.target.list", {}, interval);

/** The field "target" of a job.  It keeps the job's own value unless the user changes it. */
export function TargetField({ value }: { value?: string }) {
  const query = useTargets(Infinity);
  const [other, setOther] = useState(false);
  const options = (query.data?.targets ?? []).map((t): [string, string] => [
    t.target === value ? value : t.name,
    t.name,
  ]);
  if (!query.data && !query.error && !value) return <small>Looking for targets…</small>;
  if (options.length && !other)
    return (
      <Choice
        label="Target"
        name="target"
        value={value}
        options={[...options, ["", "Another directory"]]}
        change={(next) => setOther(!next)}
      />
    );
  return (
    <>
      <Text label="Target directory" name="target" value={value} hint={EXAMPLES.directory} />
      <small>For an NFS or SMB share, first add it under Targets.</small>
    </>
  );
}

function Location({ target }: { target?: Target }) {
  const [kind, setKind] = useState(
    target ? (/^(nfs|smb):/.exec(target.location.toLowerCase())?.[1] ?? "directory") : "nfs",
  );
  return (
    <>
      <Choice
        label="Kind"
        name="kind"
        value={kind}
        change={setKind}
        options={[
          ["nfs", "NFS share"],
          ["smb", "SMB share"],
          ["directory", "Directory"],
        ]}
      />
      <Text label="Location" name="location" value={target && reword(target.location)} hint={EXAMPLES[kind]} />
      {kind === "smb" && (
        <div class="fields">
          <Text label="User" name="user" value={target?.user} hint="guest" optional />
          <Text label="User's password" name="share_password" hint={target?.user && "unchanged"} secret optional />
        </div>
      )}
      {kind !== "directory" && (
        <Text label="Mount options" name="options" value={target?.options} hint="none" optional />
      )}
    </>
  );
}

function Password({ optional }: { optional?: boolean }) {
  return (
    <>
      <div class="fields">
        <Text label="Recovery password" name="password" secret optional={optional} />
        <Text label="Repeat it" name="again" secret optional={optional} />
      </div>
      <small>It encrypts the accounts and other secrets that each run saves. Keep it outside this site.</small>
    </>
  );
}

/** "nas:/export" is the usual way to write an NFS share. */
function withUrl({ kind, ...values }: Values): Values {
  const location = kind === "nfs" ? values.location.replace(/^([^/]+):\/(?!\/)/, "nfs://$1/") : values.location;
  return { ...values, location };
}

async function store(operation: string, { again, ...values }: Values, kept: object = {}) {
  if (values.password !== again) throw new FieldError("again", "The passwords differ.");
  return run(operation, { ...kept, ...filled(withUrl(values)) });
}

export function addTarget(): void {
  ask({
    title: "Add a backup target",
    button: "Add",
    body: (
      <>
        <Text label="Name" name="name" />
        <Location />
        <Password optional />
      </>
    ),
    submit: (values) => store("backup.target.add", values),
  });
}

function editTarget(target: Target): void {
  ask({
    title: `Edit ${target.name}`,
    button: "Save",
    body: (
      <>
        <Location target={target} />
        <small>The jobs follow to another location, but the backups are not moved.</small>
      </>
    ),
    async submit(values, _files, _transfer, initial) {
      const argsOf = (fields: Values) => ({ user: "", options: "", ...filled(withUrl(fields)) });
      // The host keeps no login for another location.
      const changes =
        values.location === initial.location ? changesOf(argsOf(values), argsOf(initial)) : argsOf(values);
      if (changes) await run("backup.target.set", { ...changes, name: target.name });
    },
  });
}

function setPassword({ name }: Target): void {
  ask({
    title: `Password of ${name}`,
    button: "Save",
    body: <Password />,
    submit: (values) => store("backup.target.set", values, { name }),
  });
}

export function Targets() {
  const query = useTargets(30_000);
  const remove = ({ name }: Target) =>
    confirmRun("Remove", name, "Its backups stay, but the hosts forget its passwords.", "backup.target.remove", {
      name,
    });
  return (
    <Card title="Targets" actions={<Action run={addTarget}>Add target</Action>}>
      <Loaded query={query}>
        {({ targets }) => (
          <Table
            rows={targets}
            empty="There is no target. Add an NFS or SMB share, or a directory."
            columns={{
              Target: (t) => (
                <span>
                  {t.name}
                  <small class="line">{reword(t.location)}</small>
                </span>
              ),
              State: (t) => (
                <span>
                  <State value={t.state} /> {reword(t.error ?? "")}
                </span>
              ),
              Space: (t) => !!t.capacity_bytes && <Capacity total={t.capacity_bytes} free={t.free_bytes ?? 0} />,
              Secrets: (t) => (t.has_password ? "Encrypted" : "No password"),
              Jobs: (t) => t.jobs.join(", "),
            }}
            actions={(t) => (
              <>
                <Action run={() => editTarget(t)}>Edit</Action>
                <Action run={() => setPassword(t)}>Password</Action>
                <Action kind="danger" disabled={t.jobs.length > 0 && "A job uses it"} run={() => remove(t)}>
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
