// SPDX-License-Identifier: LGPL-2.1-or-later
// The table of VMs, and actions on many at once.
import { useState } from "preact/hooks";
import { call, isOperator, notify, Store } from "../api";
import { ask } from "../dialog";
import { ago, count, link, size } from "../format";
import { idOf, type Inventory, nameOf, type PageProps, stateOf, type Vm } from "../inventory";
import { Action, Card, Heading, matches, Menu, Meter, Search, Select, State, Table } from "../widgets";
import { guestName } from "../wording";
import { CreateActions } from "./create";
import { moveToFolder } from "./folders";
import { type Command, commands, inventoryCommands } from "./power";

const AT_ONCE = 4;
const protect: Command = {
  label: "Protect with HA",
  operation: "ha.enable",
  states: ["on", "off", "paused", "suspended", "crashed"],
};
const batch = new Store<{ label: string; done: number; total: number; stopped?: boolean } | null>(null);

addEventListener("beforeunload", (event) => batch.value && event.preventDefault());

/** A failure does not stop the others.  A shutdown only has to be asked for. */
async function runOnAll({ label, operation, args }: Command, vms: Vm[]): Promise<void> {
  const [waiting, failures] = [[...vms], [] as string[]];
  async function work(): Promise<void> {
    while (waiting.length && !batch.value!.stopped) {
      const vm = waiting.shift()!;
      const name = nameOf(vm);
      await call(operation, { vm: idOf(vm), ...(operation === "stop" && !args && { timeout: 0 }), ...args }).catch(
        (error) => failures.push(`${name}: ${error.message}`),
      );
      batch.set({ ...batch.value!, done: batch.value!.done + 1 });
    }
  }
  batch.set({ label, done: 0, total: vms.length });
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  const text = `${label}: ${batch.value!.done - failures.length} of ${count(vms.length, "VM")}.`;
  notify(
    [text, ...failures.slice(0, 3), failures.length > 3 ? "See Tasks for the other failures." : ""].join(" "),
    failures.length ? "error" : "success",
  );
  batch.set(null);
}

function BulkAction({ command, vms, inventory }: { command: Command; vms: Vm[]; inventory: Inventory }) {
  const affected = vms.filter((vm) => command.states.includes(stateOf(vm, inventory)));
  const shown =
    affected.slice(0, 10).map(nameOf).join(", ") + (affected.length > 10 ? `, and ${affected.length - 10} more` : "");
  const confirm = () =>
    ask({
      title: `${command.label}: ${count(affected.length, "VM")}?`,
      button: command.label,
      danger: command.kind === "danger",
      body: (
        <>
          <p>{shown}</p>
          <p>{command.warning} Keep this browser tab open until all are done.</p>
        </>
      ),
      submit: async () => void runOnAll(command, affected),
    });
  return (
    <Action
      kind={command.kind === "danger" ? "danger" : undefined}
      needs={command.operation}
      run={confirm}
      disabled={batch.value ? "Another action is in progress" : !affected.length && "Select VMs that this applies to"}
    >
      {command.label}
    </Action>
  );
}

export function VmTable({
  inventory,
  vms,
  chosen,
  choose,
}: {
  inventory: Inventory;
  vms: Vm[];
  chosen?: Set<string>;
  choose?: (chosen: Set<string>) => void;
}) {
  const cpu = (vm: Vm) =>
    inventory.usage.has(vm.vmx) ? inventory.usage.get(vm.vmx)!.cpu_percent / (vm.cpus ?? 1) : -1;
  const backup = (vm: Vm) => inventory.backups.get(idOf(vm));
  const used = (vm: Vm) => inventory.usage.get(vm.vmx)?.memory_bytes;
  return (
    <Table
      rows={vms}
      empty={
        inventory.vms.length
          ? "No VM matches the filter."
          : isOperator()
            ? "Your account has no VMs."
            : "No VMs. Create or import one, or open a datastore to register the VMs on it."
      }
      essential={["Name", "State"]}
      selection={chosen && { of: idOf, label: nameOf, chosen, change: choose! }}
      order={{
        Name: nameOf,
        State: (vm) => stateOf(vm, inventory),
        Host: (vm) => (vm.started ? (vm.host ?? "") : ""),
        HA: (vm) => vm.ha?.priority ?? "",
        Folder: (vm) => vm.folder ?? "",
        "Guest OS": (vm) => guestName(vm.guest_os),
        CPU: cpu,
        Memory: (vm) => vm.memory_bytes ?? 0,
        "IP address": (vm) => vm.ip_addresses?.[0] ?? "",
        "Last backup": (vm) => backup(vm)?.time ?? 0,
      }}
      columns={{
        Name: (vm) => <a href={link("vm", idOf(vm))}>{nameOf(vm)}</a>,
        State: (vm) => <State value={stateOf(vm, inventory)} />,
        ...(inventory.cluster.clustered && {
          Host: (vm: Vm) => vm.started && vm.host,
          HA: (vm: Vm) => !vm.template && (vm.ha?.priority ?? <span class="muted">none</span>),
        }),
        ...(inventory.vms.some((vm) => vm.folder) && { Folder: (vm: Vm) => vm.folder }),
        "Guest OS": (vm) => guestName(vm.guest_os),
        CPU: (vm) =>
          cpu(vm) < 0 ? (
            vm.cpus && <span class="muted">{count(vm.cpus, "vCPU")}</span>
          ) : (
            <Meter part={cpu(vm) / 100}>{`${Math.round(cpu(vm))}% of ${vm.cpus}`}</Meter>
          ),
        Memory: (vm) =>
          used(vm) ? (
            `${size(Math.min(used(vm)!, vm.memory_bytes ?? Infinity))} of ${size(vm.memory_bytes)}`
          ) : (
            <span class="muted">{size(vm.memory_bytes)}</span>
          ),
        "IP address": (vm) => vm.ip_addresses?.[0],
        ...(!isOperator() && {
          "Last backup": (vm: Vm) =>
            backup(vm)?.error ? <State value="failed" /> : ago(backup(vm)?.time) || <span class="muted">never</span>,
        }),
      }}
    />
  );
}

export function VmsPage({ inventory }: PageProps) {
  const [filter, setFilter] = useState("");
  const [state, setState] = useState("");
  const [chosen, choose] = useState(new Set<string>());
  const progress = batch.use();
  const states = [...new Set(inventory.vms.map((vm) => stateOf(vm, inventory)))].sort();
  const shown = inventory.vms.filter(
    (vm) =>
      (!state || stateOf(vm, inventory) === state) &&
      (!filter ||
        matches(
          filter,
          nameOf(vm),
          vm.folder,
          vm.started ? vm.host : "",
          guestName(vm.guest_os),
          ...(vm.ip_addresses ?? []),
        )),
  );
  const selected = shown.filter((vm) => chosen.has(idOf(vm)));
  const action = (command: Command) => (
    <BulkAction key={command.label} command={command} vms={selected} inventory={inventory} />
  );
  return (
    <>
      <Heading title="Virtual machines">{!isOperator() && <CreateActions inventory={inventory} />}</Heading>
      {progress && (
        <p class="notice warning" role="status">
          <Meter
            plain
            part={progress.done / progress.total}
          >{`${progress.label}: ${progress.done} of ${progress.total}`}</Meter>
          <button onClick={() => batch.set({ ...progress, stopped: true })}>Stop</button>
        </p>
      )}
      <div class="heading">
        <Search label="Filter VMs" change={setFilter} />
        <Select
          label="State"
          value={state}
          change={setState}
          options={[["", "Any state"], ...new Set([...states, state].filter(Boolean))]}
        />
        <div class="actions">
          {[commands[0], commands[2]].map(action)}
          <Menu title="More">
            {[commands[1], ...commands.slice(3), ...inventoryCommands.slice(2)].map(action)}
            {inventory.cluster.clustered && action(protect)}
            <Action disabled={!selected.length && "Select VMs first"} run={() => moveToFolder(selected)}>
              Move to folder
            </Action>
          </Menu>
        </div>
      </div>
      <Card title={selected.length ? `${selected.length} of ${shown.length} selected` : count(shown.length, "VM")}>
        <VmTable inventory={inventory} vms={shown} chosen={chosen} choose={choose} />
      </Card>
    </>
  );
}
