// SPDX-License-Identifier: LGPL-2.1-or-later
// The backups of a VM, their restore, and the files in them.
import { useState } from "preact/hooks";
import { downloadUrl, isAdmin, notify, run, useQuery } from "../api";
import { ask, Check, Choice, confirmRun, Count, filled, Text, type Values } from "../dialog";
import { compare, link, newestFirst, size, time } from "../format";
import { datastoreOptions, type Inventory, nameOf, type PageProps, refOf, type VmProps } from "../inventory";
import { Table } from "../table";
import { Action, Card, Heading, Loaded, Problem, State } from "../widgets";
import { reword } from "../wording";
import { showVm } from "./create";
import { DatastoreChoice, placeArgs, PlaceChoice } from "./places";

export interface Backup {
  backup: string;
  job: string;
  name: string;
  time: number;
  bytes?: number;
  full?: boolean;
  consistency?: string;
  damaged?: boolean;
  held?: boolean;
  verified_time?: number;
  left_out?: string[];
  lacking?: boolean;
  uid?: string;
}
interface GuestFile {
  name: string;
  type: string;
  bytes?: number;
  time?: number;
}
interface Disk {
  node: string;
  path: string;
  bytes: number;
}
interface BackupProps {
  backup: Backup;
  inventory: Inventory;
}

const INSTANT_SNAPSHOT = "Deleted by 'hv backup finish'";
const MAPPING = "map:";
const METHODS: Record<string, [string, object]> = {
  copy: ["Copy the disks", {}],
  thin: ["Copy the disks, and make thick ones thin", { thin: true }],
  instant: ["Instant: start the VM now, and move it while it runs", { instant: true }],
  stay: ["Instant: start the VM now, and finish later", { instant: true, no_move: true }],
  salvage: ["Salvage what is readable of a damaged backup", { salvage: true }],
};

const OWNERS_METHODS = ["copy", "thin"];

const useDisks = ({ backup }: Backup) => useQuery<{ disks: Disk[] }>("backup.disks", { backup }, Infinity);

/** The datastore may no longer exist. */
function formerDatastore({ path }: Disk): string[] {
  const found = /^\[(.+?)\]|^\/vmfs\/volumes\/([^/]+)/.exec(reword(path));
  return found ? [found[1] ?? found[2]] : [];
}

function Destination(props: { inventory: Inventory; pool?: string; usual?: string }) {
  return <DatastoreChoice usual="That of the original" {...props} />;
}

function stateOf(backup: Backup): string {
  if (backup.damaged) return "damaged";
  if (backup.lacking) return "incomplete";
  if (backup.held) return "held";
  return backup.verified_time ? "verified" : "done";
}

const Salvage = () => <Check label="Salvage what is readable of a damaged backup" name="salvage" />;

function Mappings({ backup, inventory }: BackupProps) {
  const targets = datastoreOptions(inventory).map(([, name]) => name);
  return (
    <Loaded query={useDisks(backup)}>
      {({ disks }) =>
        [...new Set(disks.flatMap(formerDatastore))].map((old) => (
          <Choice
            label={`Disks that were on ${old}`}
            name={MAPPING + old}
            optional
            options={[["", "With the VM"], ...targets]}
          />
        ))
      }
    </Loaded>
  );
}

function restoreArguments({ name, dir, method, incomplete, ...rest }: Values): object {
  const mappings = Object.entries(rest)
    .filter(([key, target]) => key.startsWith(MAPPING) && target)
    .map(([key, target]) => `${key.slice(MAPPING.length)}=${target}`);
  return {
    ...(name ? { name, ...placeArgs(rest) } : { replace: true }),
    ...(dir && { dir }),
    ...(incomplete && { incomplete: true }),
    ...(mappings.length > 0 && { map_datastore: mappings }),
    ...METHODS[method][1],
  };
}

function RestoreFields({ backup, inventory }: BackupProps) {
  const [method, setMethod] = useState("copy");
  const [mode, setMode] = useState("new");
  const [pool, setPool] = useState<string>();
  const original = inventory.vms.find((vm) => vm.uid === backup.uid);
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
        <div class="fields">
          <Text label="Name" name="name" value={`${backup.name}-restored`} />
          <PlaceChoice like={original} changePool={setPool} />
        </div>
      ) : (
        <p>
          The original must be off. It is replaced by this backup; its disks stay on the datastore until you delete
          them.
        </p>
      )}
      <Choice
        label="Method"
        name="method"
        change={setMethod}
        options={Object.entries(METHODS)
          .filter(([name]) => isAdmin() || OWNERS_METHODS.includes(name))
          .map(([name, [text]]): [string, string] => [name, text])}
      />
      {backup.lacking && isAdmin() && (
        <Check label={`Restore the VM without ${backup.left_out?.join(", ")}`} name="incomplete" />
      )}
      <Destination inventory={inventory} pool={mode === "new" ? pool : original?.pool} />
      {isAdmin() && !("instant" in METHODS[method][1]) && datastoreOptions(inventory).length > 1 && (
        <Mappings backup={backup} inventory={inventory} />
      )}
    </>
  );
}

function DiskFields({ backup, inventory }: BackupProps) {
  const option = (d: Disk): [string, string] => [d.node, `${d.node}, ${size(d.bytes)}`];
  return (
    <>
      <Loaded query={useDisks(backup)}>
        {({ disks }) => <Choice label="Disk" name="node" options={disks.map(option)} />}
      </Loaded>
      <Destination inventory={inventory} />
      <Text label="Folder" name="name" optional hint="Named after the backup" />
      <Check label="Make a thick disk thin" name="thin" />
      <Salvage />
    </>
  );
}

function restoreDisk(backup: Backup, inventory: Inventory): void {
  ask({
    title: `Restore a disk of ${backup.name} as of ${time(backup.time)}`,
    button: "Restore",
    body: <DiskFields backup={backup} inventory={inventory} />,
    submit: async (values) => {
      const result = await run("backup.restore-disk", {
        ...filled(values),
        backup: backup.backup,
        salvage: !!values.salvage,
        thin: !!values.thin,
      });
      notify(`Restored ${reword(result!.path!)}. Attach it in a VM's settings.`, "success");
    },
  });
}

function testBoot(backup: Backup, inventory: Inventory): void {
  ask({
    title: `Test ${backup.name} as of ${time(backup.time)}`,
    button: "Test",
    body: (
      <>
        <p>A temporary VM boots from the backup without a network, and is then deleted.</p>
        <Count label="Time to boot (seconds)" name="timeout" optional hint="300" />
        <Destination inventory={inventory} />
        <Check label="Require VMware Tools or the guest agent" name="agent" />
      </>
    ),
    submit: async (values) => {
      await run("backup.test", { ...filled(values, "timeout"), backup: backup.backup, agent: !!values.agent });
      notify("The guest has booted from the backup.", "success");
    },
  });
}

function UnfinishedRestore({ vm, inventory }: VmProps) {
  const query = useQuery<{ snapshots: { description?: string }[] }>("snapshot.list", { vm: refOf(vm), partial: true });
  if (!query.data?.snapshots.some((snapshot) => snapshot.description === INSTANT_SNAPSHOT)) return null;
  const finish = () =>
    ask({
      title: `Finish the restore of ${nameOf(vm)}`,
      button: "Finish",
      body: (
        <>
          <Destination inventory={inventory} usual="The one that has its changes" />
          <Salvage />
        </>
      ),
      submit: (values) => run("backup.finish", { ...filled(values), vm: refOf(vm), salvage: !!values.salvage }),
    });
  return (
    <Card
      title="Instant restore"
      actions={
        <Action kind="primary" run={finish}>
          Finish
        </Action>
      }
    >
      <p class="empty">This VM needs its backup until the restore has finished.</p>
    </Card>
  );
}

function BackupName({ backup: { name, uid }, inventory }: BackupProps) {
  return (
    <span>
      <a href={link("backups", "Restore", uid ?? name)}>{name}</a>
      {uid && !inventory.vms.some((vm) => vm.uid === uid) && <small class="line">No longer in the inventory</small>}
    </span>
  );
}

export function BackupTable({
  backups,
  inventory,
  overview,
  isPartial,
}: {
  backups: Backup[];
  inventory: Inventory;
  overview?: boolean;
  /** A target has not answered. */
  isPartial?: boolean;
}) {
  const restore = (b: Backup) =>
    ask({
      title: `Restore ${b.name} as of ${time(b.time)}`,
      button: "Restore",
      body: <RestoreFields backup={b} inventory={inventory} />,
      submit: (values, _files, transfer) =>
        run("backup.restore", { backup: b.backup, ...restoreArguments(values) }).then((result) =>
          showVm(result!.name!, transfer),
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
      rows={
        overview
          ? [...backups].sort((a, b) => compare(a.name, b.name))
          : newestFirst(backups, (b) => b.backup.replace(/\d+$/, ""))
      }
      empty={isPartial ? "No backups could be listed." : "No backups."}
      order={{ VM: (b) => b.name, Time: (b) => b.time }}
      columns={{
        ...(overview && { VM: (b: Backup) => <BackupName backup={b} inventory={inventory} /> }),
        Time: (b) => time(b.time),
        Job: (b) => b.job,
        ...(!overview && {
          Size: (b: Backup) =>
            `${size(b.bytes)}, ${b.full ? "full" : "incremental"}` +
            (b.left_out?.length ? `, without ${b.left_out.join(", ")}` : ""),
        }),
        ...(!overview && { Consistency: (b: Backup) => b.consistency }),
        State: (b) => <State value={stateOf(b)} />,
      }}
      actions={(b) => (
        <>
          <Action needs="backup.restore" run={() => restore(b)}>
            Restore
          </Action>
          <Action run={() => (location.hash = link("backup", b.backup))}>Files</Action>
          {!overview && <Action run={() => restoreDisk(b, inventory)}>Disk</Action>}
          {!overview && <Action run={() => testBoot(b, inventory)}>Boot test</Action>}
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
  const query = useQuery<{ backups: Backup[]; warnings?: string[] }>("backup.list", { name: refOf(vm) });
  const jobs = useQuery<{ jobs: { name: string }[] }>("backup.job.list").data?.jobs.map((job) => job.name);
  const last = inventory.backups.get(refOf(vm));
  const backUp = () =>
    ask({
      title: `Back up ${nameOf(vm)}`,
      button: "Back up",
      body: (
        <Choice label="With the target and retention of the job" name="name" options={jobs!} value={last?.jobs[0]} />
      ),
      submit: ({ name }) => run("backup.run", { name, vms: [refOf(vm)] }),
    });
  return (
    <>
      <Problem text={last?.error} />
      <UnfinishedRestore vm={vm} inventory={inventory} />
      <Card
        title={last?.jobs.length ? `Backed up by ${last.jobs.join(", ")}` : "In no backup job"}
        actions={
          <Action kind="primary" disabled={!jobs?.length && "Create a job under Backups first"} run={backUp}>
            Back up now
          </Action>
        }
      >
        <Loaded query={query}>{({ backups }) => <BackupTable backups={backups} inventory={inventory} />}</Loaded>
        {query.data?.warnings && (
          <p class="hint">
            <a href={link("backups", "Restore")}>The backups of all VMs, also of deleted ones</a>
          </p>
        )}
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
    return <a href={downloadUrl("backup.extract", { backup, path: [...folder, file.name].join("/") })}>{file.name}</a>;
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
