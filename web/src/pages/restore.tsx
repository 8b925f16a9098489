// SPDX-License-Identifier: LGPL-2.1-or-later
// The backups of a VM, their restore, and the files in them.
import { useState } from "preact/hooks";
import { downloadUrl, isAdmin, notify, run, useQuery } from "../api";
import { ask, Choice, confirmRun, Text } from "../dialog";
import { link, size, time } from "../format";
import { datastoreOptions, idOf, type Inventory, nameOf, type PageProps, type VmProps } from "../inventory";
import { Action, Card, Heading, Loaded, Problem, State, Table } from "../widgets";
import { showVm } from "./create";

export interface Backup {
  backup: string;
  job: string;
  name: string;
  time: number;
  bytes?: number;
  full?: boolean;
  damaged?: boolean;
  verified_time?: number;
  left_out?: string[];
  uid?: string;
}
interface GuestFile {
  name: string;
  type: string;
  bytes?: number;
  time?: number;
}

function RestoreFields({ backup, inventory }: { backup: Backup; inventory: Inventory }) {
  const [mode, setMode] = useState("new");
  return (
    <>
      <Choice
        label="Restore"
        name="mode"
        change={setMode}
        options={[
          ["new", "As a new VM"],
          ["replace", "In place of the original"],
        ]}
      />
      {mode === "new" ? (
        <Text label="Name" name="name" value={`${backup.name}-restored`} />
      ) : (
        <p>
          The original must be off. It is replaced by this backup; its disks stay on the datastore until you delete
          them.
        </p>
      )}
      <Choice
        label="Datastore"
        name="dir"
        optional
        options={[["", "That of the original"], ...datastoreOptions(inventory)]}
      />
    </>
  );
}

export function BackupTable({
  backups,
  inventory,
  overview,
}: {
  backups: Backup[];
  inventory: Inventory;
  overview?: boolean;
}) {
  const restore = (b: Backup) =>
    ask({
      title: `Restore ${b.name} as of ${time(b.time)}`,
      button: "Restore",
      body: <RestoreFields backup={b} inventory={inventory} />,
      submit: ({ name, dir }) =>
        run("backup.restore", { backup: b.backup, ...(name ? { name } : { replace: true }), ...(dir && { dir }) }).then(
          (result) => showVm(result!.name!),
        ),
    });
  const verify = ({ backup }: Backup) =>
    run("backup.verify", { backup }).then(() => notify("The backup matches its checksums.", "success"));
  const remove = (b: Backup) =>
    confirmRun("Delete", `the backup of ${time(b.time)}`, "Later backups stay complete.", "backup.remove", {
      backup: b.backup,
    });
  return (
    <Table
      rows={overview ? backups : [...backups].sort((a, b) => b.time - a.time)}
      empty="No backups."
      order={{ VM: (b) => b.name, Time: (b) => b.time }}
      columns={{
        ...(overview && { VM: (b: Backup) => <a href={link("backups", "Restore", b.uid ?? b.name)}>{b.name}</a> }),
        Time: (b) => time(b.time),
        Job: (b) => b.job,
        ...(!overview && {
          Size: (b: Backup) =>
            `${size(b.bytes)}, ${b.full ? "full" : "incremental"}` +
            (b.left_out?.length ? `, without ${b.left_out.join(", ")}` : ""),
        }),
        ...(!overview && {
          State: (b: Backup) => <State value={b.damaged ? "damaged" : b.verified_time ? "verified" : "done"} />,
        }),
      }}
      actions={(b) => (
        <>
          <Action run={() => restore(b)}>Restore</Action>
          <Action run={() => (location.hash = link("backup", b.backup))}>Files</Action>
          {!overview && <Action run={() => verify(b)}>Verify</Action>}
          {!overview && (
            <Action kind="danger" run={() => remove(b)}>
              Delete
            </Action>
          )}
        </>
      )}
    />
  );
}

export function VmBackups({ vm, inventory }: VmProps) {
  const query = useQuery<{ backups: Backup[] }>("backup.list", { name: idOf(vm) });
  const jobs = useQuery<{ jobs: { name: string }[] }>("backup.job.list").data?.jobs.map((job) => job.name);
  const last = inventory.backups.get(idOf(vm));
  const backUp = () =>
    ask({
      title: `Back up ${nameOf(vm)}`,
      button: "Back up",
      body: (
        <Choice label="With the target and retention of the job" name="name" options={jobs!} value={last?.jobs[0]} />
      ),
      submit: ({ name }) => run("backup.run", { name, vms: [idOf(vm)] }),
    });
  return (
    <>
      <Problem text={last?.error} />
      <Card
        title={last?.jobs.length ? `Backed up by ${last.jobs.join(", ")}` : "In no backup job"}
        actions={
          <Action kind="primary" disabled={!jobs?.length && "Create a job under Backups first"} run={backUp}>
            Back up now
          </Action>
        }
      >
        <Loaded query={query}>{({ backups }) => <BackupTable backups={backups} inventory={inventory} />}</Loaded>
      </Card>
    </>
  );
}

export function BackupFilesPage({ path: [backup, ...folder] }: PageProps) {
  const query = useQuery<{ files: GuestFile[] }>("backup.files", { backup, path: folder.join("/") }, Infinity);
  function name(file: GuestFile) {
    if (file.type === "directory")
      return (
        <a href={link("backup", backup, ...folder, file.name)}>
          <b>{file.name}/</b>
        </a>
      );
    if (!isAdmin() || file.type !== "file") return `${file.name} (${file.type})`;
    return (
      <a href={downloadUrl("backup.extract", { backup, path: [...folder, file.name].join("/") })} download={file.name}>
        {file.name}
      </a>
    );
  }
  return (
    <>
      <Heading title={`Files in ${backup}`} />
      <Card
        title={["Filesystems", ...folder].map((part, i) => (
          <>
            <a href={link("backup", backup, ...folder.slice(0, i))}>{part}</a> /{" "}
          </>
        ))}
      >
        {!query.data && !query.error && <p class="empty">Opening a backup can take a minute.</p>}
        <Loaded query={query}>
          {({ files }) => (
            <Table
              rows={[...files].sort((a, b) => Number(b.type === "directory") - Number(a.type === "directory"))}
              empty="This folder is empty."
              essential={["Name", "Size"]}
              columns={{ Name: name, Size: (f) => f.type === "file" && size(f.bytes), Modified: (f) => time(f.time) }}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
