// SPDX-License-Identifier: LGPL-2.1-or-later
// The file browser of a datastore.
import { useState } from "preact/hooks";
import { call, fileUrl, isAdmin, run, type Transfer, upload, useQuery } from "../api";
import { ask, Check, Items, Text } from "../dialog";
import { count, link, size, time } from "../format";
import { type Datastore, isWritable } from "../inventory";
import { Table } from "../table";
import { Action, Card, Loaded } from "../widgets";

const OPERATIONS = {
  Copy: { disk: "disk.copy", file: "file.copy" },
  Move: { disk: "disk.move", file: "file.move" },
  Delete: { disk: "disk.delete", file: "file.delete" },
};
type Verb = keyof typeof OPERATIONS;

interface Entry {
  name: string;
  type: string;
  bytes: number;
  allocated_bytes: number;
  modified: number;
  /** Of a virtual disk: its data files, which have no rows of their own. */
  parts?: Entry[];
}

const pathOf = (datastore: string, parts: string[]): string => `[${datastore}] ${parts.join("/")}`;
const isFolder = (entry: Entry): boolean => entry.type === "directory";

async function list(datastore: string, folder: string[]): Promise<Entry[]> {
  return (await call<{ files: Entry[] }>("file.list", { path: pathOf(datastore, folder) })).files;
}

const DISK_PART = /-(flat|delta|sesparse|ctk|[sf]\d{3})\.vmdk$/;

/** A data file without a descriptor keeps its row. */
function group(files: Entry[]): Entry[] {
  const rows = new Map(files.filter((file) => !/^\..*\.sf$/.test(file.name)).map((file) => [file.name, { ...file }]));
  for (const file of files) {
    const disk = DISK_PART.test(file.name) ? rows.get(file.name.replace(DISK_PART, ".vmdk")) : undefined;
    if (!disk) continue;
    disk.parts = [...(disk.parts ?? []), file];
    disk.bytes += file.bytes;
    disk.allocated_bytes += file.allocated_bytes;
    rows.delete(file.name);
  }
  return [...rows.values()].sort((a, b) => Number(isFolder(b)) - Number(isFolder(a)));
}

/** The virtual disks in the folder of a VM, without those of its snapshots. */
export async function listDisks(vmx: string): Promise<string[]> {
  const folder = vmx.replace(/[^/]*$/, "");
  const { files } = await call<{ files: Entry[] }>("file.list", { path: folder });
  const hasDeltas = (name: string) =>
    files.some((file) => file.name.replace(/-\d{6}\.vmdk$/, ".vmdk") === name && file.name !== name);
  return group(files)
    .filter((file) => file.parts && !/-\d{6}\.vmdk$/.test(file.name) && !hasDeltas(file.name))
    .map((file) => folder + file.name);
}

/** Looks in the root of each datastore, and in folders with "iso", "image" or "ova" in their names. */
export async function findFiles(datastores: Datastore[], pattern: RegExp): Promise<string[]> {
  const found: string[] = [];
  async function search(datastore: string, folder: string[]): Promise<void> {
    for (const entry of await list(datastore, folder)) {
      const parts = [...folder, entry.name];
      if (isFolder(entry) && /iso|image|ova/i.test(parts[0])) await search(datastore, parts);
      else if (pattern.test(entry.name)) found.push(pathOf(datastore, parts));
    }
  }
  for (const datastore of datastores) if (datastore.state === "online") await search(datastore.name, []);
  return found;
}

export async function uploadNew(datastore: string, folder: string[], file: File, transfer: Transfer): Promise<void> {
  if ((await list(datastore, folder)).some((entry) => entry.name === file.name))
    throw new Error(`${pathOf(datastore, [...folder, file.name])} already exists.`);
  await upload(datastore, [...folder, file.name].join("/"), file, transfer);
}

export function Files({ datastore, folder }: { datastore: Datastore; folder: string[] }) {
  const path = (...names: string[]) => pathOf(datastore.name, [...folder, ...names]);
  const open = (parts: string[]) => link("datastore", datastore.uuid ?? datastore.name, "Files", ...parts);
  const query = useQuery<{ files: Entry[] }>("file.list", { path: path() });
  const locked = !isWritable(datastore) && "The datastore is not writable";
  const [chosen, choose] = useState(new Set<string>());
  const rows = group(query.data?.files ?? []);
  const selected = rows.filter((row) => chosen.has(row.name));
  const none = !selected.length && "Select files first";
  const subject = selected.length === 1 ? selected[0].name : count(selected.length, "item");
  const apply = (verb: Verb, entry: Entry, args?: object) =>
    run(OPERATIONS[verb][entry.parts ? "disk" : "file"], { path: path(entry.name), ...args });

  const newFolder = () =>
    ask({
      title: "New folder",
      button: "Create",
      body: <Text label="Name" name="name" />,
      submit: (v) => run("file.mkdir", { path: path(v.name) }),
    });
  const rename = (entry: Entry) =>
    ask({
      title: `Rename ${entry.name}`,
      button: "Rename",
      body: (
        <>
          <Text label="Name" name="name" value={entry.name} />
          <p>VMs that refer to the old name are not updated.</p>
        </>
      ),
      submit: (v) => apply("Move", entry, { to: path(v.name) }),
    });
  async function applyToAll(verb: Verb, to?: string): Promise<void> {
    for (const entry of selected) {
      if (chosen.has(entry.name))
        await apply(verb, entry, to ? { to: `${to.replace(/\/$/, "")}/${entry.name}`.replace(/\] ?\//, "] ") } : {});
      chosen.delete(entry.name);
    }
  }
  const transfer = (verb: "Copy" | "Move") =>
    ask({
      title: `${verb} ${subject}`,
      button: verb,
      body: <Text label="To the folder" name="to" value={path()} />,
      submit: ({ to }) => applyToAll(verb, to),
    });
  const remove = () =>
    ask({
      title: `Delete ${subject}?`,
      button: "Delete",
      danger: true,
      body: (
        <Items
          label={
            selected.some(isFolder) ? "Permanently deleted, with all that the folders contain" : "Permanently deleted"
          }
          items={selected.flatMap((entry) => [entry, ...(entry.parts ?? [])]).map((entry) => path(entry.name))}
        />
      ),
      submit: () => applyToAll("Delete"),
    });
  const send = () =>
    ask({
      title: `Upload to ${path()}`,
      button: "Upload",
      body: (
        <>
          <label>
            Files
            <input type="file" name="files" multiple required />
          </label>
          <Check label="Replace existing files" name="replace" />
        </>
      ),
      async submit(values, files, transfer) {
        const present = "replace" in values ? [] : (await list(datastore.name, folder)).map(({ name }) => name);
        const taken = files.map(({ name }) => name).filter((name) => present.includes(name));
        if (taken.length) throw new Error(`Nothing was uploaded. These already exist: ${taken.join(", ")}`);
        for (const [i, file] of files.entries())
          await upload(datastore.name, [...folder, file.name].join("/"), file, transfer).catch(({ message }) => {
            const arrived = files.slice(0, i).map(({ name }) => name);
            throw new Error(`${arrived.length ? `Only ${arrived.join(", ")} arrived. ` : ""}${file.name}: ${message}`);
          });
      },
    });
  function name(entry: Entry) {
    const parts = [...folder, entry.name];
    if (isFolder(entry))
      return (
        <a href={open(parts)}>
          <b>{entry.name}/</b>
        </a>
      );
    const file = ({ name }: Entry) =>
      isAdmin() ? <a href={fileUrl(datastore.name, [...folder, name].join("/"))}>{name}</a> : name;
    return (
      <>
        {file(entry)}
        {entry.parts && <small class="line">Virtual disk: {entry.parts.map((part) => [file(part), " "])}</small>}
      </>
    );
  }
  return (
    <Card
      title={[datastore.name, ...folder].map((part, i) => (
        <>
          <a href={open(folder.slice(0, i))}>{part}</a> /{" "}
        </>
      ))}
      actions={
        <>
          <Action disabled={none} run={() => transfer("Copy")}>
            Copy
          </Action>
          <Action disabled={locked || none} run={() => transfer("Move")}>
            Move
          </Action>
          <Action
            disabled={locked || (selected.length !== 1 && "Select one file first")}
            run={() => rename(selected[0])}
          >
            Rename
          </Action>
          <Action kind="danger" disabled={locked || none} run={remove}>
            Delete
          </Action>
          <Action disabled={locked} run={newFolder}>
            New folder
          </Action>
          <Action kind="primary" disabled={locked} run={send}>
            Upload
          </Action>
        </>
      }
    >
      <Loaded query={query}>
        {() => (
          <Table
            rows={rows}
            essential={["Name", "Size"]}
            selection={{ of: (f) => f.name, label: (f) => f.name, chosen, change: choose }}
            order={{
              Name: (f) => f.name,
              Size: (f) => f.bytes,
              Allocated: (f) => f.allocated_bytes,
              Modified: (f) => f.modified,
            }}
            empty="This folder is empty."
            columns={{
              Name: name,
              Size: (f) => !isFolder(f) && size(f.bytes),
              Allocated: (f) => !isFolder(f) && size(f.allocated_bytes),
              Modified: (f) => time(f.modified),
            }}
          />
        )}
      </Loaded>
    </Card>
  );
}
