// SPDX-License-Identifier: LGPL-2.1-or-later
// Lists of VMs, to filter, act on and export.
import type { ComponentChildren as Children } from "preact";
import { useState } from "preact/hooks";
import { isOperator, mayRun, Store } from "../api";
import { saveCsv } from "../csv";
import { ago, count, link, size } from "../format";
import {
  datastoresOf,
  diskBytes,
  type Inventory,
  isRunning,
  nameOf,
  type PageProps,
  refOf,
  refOfHostNamed,
  stateOf,
  type Vm,
} from "../inventory";
import { folderLink, vmMatches } from "../nodes";
import { Table } from "../table";
import { Card, Heading, Menu, Meter, Search, Select, State } from "../widgets";
import { guestName } from "../wording";
import { CreateActions } from "./create";
import { FolderActions } from "./folders";
import { commands } from "./power";
import { CommandButton, InventoryItems, PowerItems, VmMenu } from "./vm-actions";

export const RECENT_BACKUP_DAYS = 7;
const COLUMNS_KEY = "vm-columns";
const DEFAULT_COLUMNS = ["State", "Host", "HA", "CPU", "Memory", "IP address", "Last backup"];
const TROUBLE = ["crashed", "lost", "inaccessible", "invalid", "unknown", "conflict"];

/** Sets of VMs that need attention.  Their names are part of the address of the list. */
export const concerns = {
  "In trouble": (vm, inventory) => TROUBLE.includes(stateOf(vm, inventory)) || (vm.state === "paused" && !!vm.reason),
  "Running without HA": (vm) => isRunning(vm) && !vm.ha,
  "No recent backup": (vm, { backups }) =>
    !vm.template && (backups.get(refOf(vm))?.time ?? 0) < Date.now() / 1000 - RECENT_BACKUP_DAYS * 86_400,
} satisfies Record<string, (vm: Vm, inventory: Inventory) => boolean>;
export type Concern = keyof typeof concerns;

interface Column {
  /** For sorting, and for the export. */
  value: (vm: Vm) => string | number;
  /** The export's title, if the value has a unit. */
  exported?: string;
  cell?: (vm: Vm) => Children;
  unavailable?: boolean;
}

function columnsOf(inventory: Inventory): Record<string, Column> {
  const { usage, backups, cluster } = inventory;
  const cpu = (vm: Vm) => Math.round((usage.get(vm.key)?.cpu_percent ?? 0) / (vm.cpus ?? 1));
  const muted = (text: string) => <span class="muted">{text}</span>;
  function memory(vm: Vm) {
    const used = usage.get(vm.key)?.memory_bytes;
    if (!used) return muted(size(vm.memory_bytes));
    return `${size(Math.min(used, vm.memory_bytes ?? Infinity))} of ${size(vm.memory_bytes)}`;
  }
  function backupTime(vm: Vm): string {
    const seconds = backups.get(refOf(vm))?.time;
    return seconds ? new Date(seconds * 1000).toISOString() : "";
  }
  const all: Record<string, Column> = {
    Name: { value: nameOf, cell: (vm) => <a href={link("vm", refOf(vm))}>{nameOf(vm)}</a> },
    State: { value: (vm) => stateOf(vm, inventory), cell: (vm) => <State value={stateOf(vm, inventory)} /> },
    Host: {
      value: (vm) => vm.host ?? "",
      cell: (vm) => vm.host && <a href={link("hosts", refOfHostNamed(vm.host, inventory))}>{vm.host}</a>,
      unavailable: !cluster.clustered,
    },
    HA: {
      value: (vm) => vm.ha?.priority ?? "",
      cell: (vm) => !vm.template && (vm.ha?.priority ?? muted("none")),
      unavailable: !cluster.clustered,
    },
    Folder: {
      value: (vm) => vm.folder ?? "",
      cell: (vm) => vm.folder && <a href={folderLink(vm.folder)}>{vm.folder}</a>,
    },
    Pool: {
      value: (vm) => vm.pool ?? "",
      cell: (vm) => vm.pool && <a href={link("pool", vm.pool)}>{vm.pool}</a>,
      unavailable: !inventory.pools.length,
    },
    Tags: { value: (vm) => vm.tags?.join(", ") ?? "" },
    "Guest OS": { value: (vm) => guestName(vm.guest_os) },
    vCPUs: { value: (vm) => vm.cpus ?? 0 },
    CPU: {
      value: cpu,
      exported: "CPU (%)",
      cell: (vm) =>
        usage.has(vm.key) ? (
          <Meter part={cpu(vm) / 100}>{`${cpu(vm)}% of ${vm.cpus}`}</Meter>
        ) : (
          vm.cpus && muted(count(vm.cpus, "vCPU"))
        ),
    },
    Memory: { value: (vm) => vm.memory_bytes ?? 0, exported: "Memory (bytes)", cell: memory },
    Provisioned: { value: diskBytes, exported: "Provisioned (bytes)", cell: (vm) => size(diskBytes(vm)) },
    Datastores: { value: (vm) => datastoresOf(vm).join(", ") },
    Networks: { value: (vm) => vm.networks?.join(", ") ?? "" },
    "Guest service": {
      value: (vm) => (vm.guest_service ? { agent: "QEMU agent", tools: "VMware Tools" }[vm.guest_service] : ""),
    },
    "IP address": { value: (vm) => vm.ip_addresses?.[0] ?? "" },
    "Last backup": {
      value: backupTime,
      cell: (vm) =>
        backups.get(refOf(vm))?.error ? <State value="failed" /> : ago(backups.get(refOf(vm))?.time) || muted("never"),
      unavailable: !mayRun("backup.list"),
    },
  };
  return Object.fromEntries(Object.entries(all).filter(([, column]) => !column.unavailable));
}

const chosenColumns = new Store<string[]>(JSON.parse(localStorage.getItem(COLUMNS_KEY) ?? "null") ?? DEFAULT_COLUMNS);

function ColumnChoice({ titles }: { titles: string[] }) {
  const chosen = chosenColumns.use();
  function toggle(title: string): void {
    chosenColumns.set(chosen.includes(title) ? chosen.filter((other) => other !== title) : [...chosen, title]);
    localStorage.setItem(COLUMNS_KEY, JSON.stringify(chosenColumns.value));
  }
  return (
    <Menu title="Columns">
      {titles.map((title) => (
        <label class="check">
          <input type="checkbox" checked={chosen.includes(title)} onChange={() => toggle(title)} />
          {title}
        </label>
      ))}
    </Menu>
  );
}

/** It has all columns, also those that are hidden. */
function exportVms(vms: Vm[], inventory: Inventory): void {
  const columns = Object.entries(columnsOf(inventory));
  const titles = columns.map(([title, column]) => column.exported ?? title);
  saveCsv("vms.csv", [titles, ...vms.map((vm) => columns.map(([, column]) => column.value(vm)))]);
}

interface ListProps {
  inventory: Inventory;
  vms: Vm[];
  empty: string;
}

export function VmTable(props: ListProps & { chosen?: Set<string>; choose?: (chosen: Set<string>) => void }) {
  const { inventory, vms, chosen, choose } = props;
  const titles = ["Name", ...chosenColumns.use()];
  const columns = Object.entries(columnsOf(inventory)).filter(([title]) => titles.includes(title));
  const targets = (vm: Vm) => (chosen?.has(refOf(vm)) ? vms.filter((other) => chosen.has(refOf(other))) : [vm]);
  return (
    <Table
      rows={vms}
      empty={props.empty}
      essential={["Name", "State"]}
      selection={chosen && { of: refOf, label: nameOf, chosen, change: choose! }}
      order={Object.fromEntries(columns.map(([title, column]) => [title, column.value]))}
      columns={Object.fromEntries(columns.map(([title, column]) => [title, column.cell ?? column.value]))}
      menu={(vm) => <VmMenu vms={targets(vm)} inventory={inventory} />}
    />
  );
}

/** "only" is a state or a concern, and "text" a filter, with which the list begins. */
export function VmList({ inventory, vms, empty, only = "", text = "" }: ListProps & { only?: string; text?: string }) {
  const [filter, setText] = useState<string>(history.state?.filter ?? text);
  /** The entry of the history keeps it, so that Back returns to the same list. */
  function setFilter(next: string): void {
    history.replaceState({ ...history.state, filter: next }, "");
    setText(next);
  }
  const [wanted, setWanted] = useState(only);
  const [chosen, choose] = useState(new Set<string>());
  const states = [...new Set(vms.map((vm) => stateOf(vm, inventory)))].sort();
  const isWanted = (vm: Vm) =>
    Object.hasOwn(concerns, wanted) ? concerns[wanted as Concern](vm, inventory) : stateOf(vm, inventory) === wanted;
  const shown = vms.filter(
    (vm) => (!wanted || isWanted(vm)) && (!filter || vmMatches(filter, vm, vm.folder, vm.pool, vm.host)),
  );
  const selected = { vms: shown.filter((vm) => chosen.has(refOf(vm))), inventory };
  const options = new Set([...states, ...(isOperator() ? [] : Object.keys(concerns)), wanted].filter(Boolean));
  if (!vms.length) return <p class="card empty">{empty}</p>;
  return (
    <>
      <div class="heading">
        <Search label="Filter VMs" value={filter} change={setFilter} />
        <Select label="Show" value={wanted} change={setWanted} options={[["", "All VMs"], ...options]} />
        <div class="actions">
          <CommandButton command={{ ...commands[0], kind: undefined }} {...selected} />
          <CommandButton command={commands[2]} {...selected} />
          <Menu title="More">
            <PowerItems {...selected} />
            <InventoryItems {...selected} />
          </Menu>
          <ColumnChoice titles={Object.keys(columnsOf(inventory)).slice(1)} />
          <button onClick={() => exportVms(shown, inventory)}>Export</button>
        </div>
      </div>
      <Card
        title={selected.vms.length ? `${selected.vms.length} of ${shown.length} selected` : count(shown.length, "VM")}
      >
        <VmTable inventory={inventory} vms={shown} empty="No VM matches the filter." chosen={chosen} choose={choose} />
      </Card>
    </>
  );
}

export function VmsPage({ inventory, path: [only, text] }: PageProps) {
  const empty = isOperator()
    ? "Your account has no VMs."
    : "No VMs. Create or import one, or open a datastore to register the VMs on it.";
  return (
    <>
      <Heading title="Virtual machines">
        <FolderActions name="" inventory={inventory} />
        <CreateActions inventory={inventory} />
      </Heading>
      <VmList key={`${only}/${text}`} inventory={inventory} vms={inventory.vms} empty={empty} only={only} text={text} />
    </>
  );
}
