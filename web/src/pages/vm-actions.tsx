// SPDX-License-Identifier: LGPL-2.1-or-later
// What can be done to one VM or to several, wherever they are shown.
import type { ComponentChildren as Children } from "preact";
import { run } from "../api";
import { ask, Choice, type Form, Items, Text } from "../dialog";
import {
  describeVms,
  hostChoices,
  hostState,
  type Inventory,
  mayRunOn,
  nameOf,
  refOf,
  stateOf,
  type Vm,
} from "../inventory";
import { Action } from "../widgets";
import { follow, runBatch } from "./batch";
import { cloneVm, exportOva } from "./create";
import { planDeletion } from "./deletion";
import { moveToFolder } from "./folders";
import { canMigrate, migrateVms } from "./migrate";
import { type Command, commands, inventoryCommands, protect } from "./power";
import { mayMoveIn, moveToPool } from "./places";
import { assignTag } from "./tags";

interface Props {
  vms: Vm[];
  inventory: Inventory;
}

interface Scope {
  vms: Vm[];
  /** They were selected too, but the command does not apply to them. */
  others: string[];
  consequences?: Children;
}

function confirmCommand({ label, warning, kind }: Command, scope: Scope, submit: Form["submit"]): void {
  const { vms, others, consequences } = scope;
  ask({
    title: `${label} ${describeVms(vms)}?`,
    button: label,
    danger: !!warning && kind !== "primary",
    body: (
      <>
        {vms.length > 1 && <Items label="VMs" items={vms.map(nameOf)} />}
        {consequences}
        <Items label="Left out" items={others} />
        {warning && <p>{warning}</p>}
      </>
    ),
    submit,
  });
}

async function confirmDeletion(command: Command, props: Props, others: string[]): Promise<void> {
  const { vms, spared, consequences, victims } = await planDeletion(props.vms, props.inventory);
  const refs = vms.map(refOf);
  const single = () => run("delete", { vm: refs[0], only: victims[refs[0]] });
  const many = async () => follow(command.label, "batch", { operation: "delete", vms: refs, victims });
  confirmCommand(command, { vms, others: [...others, ...spared], consequences }, vms.length === 1 ? single : many);
}

function perform(command: Command, props: Props, others: string[]): unknown {
  const { label, operation, args, warning } = command;
  const { vms } = props;
  const single = () => run(operation, { vm: refOf(vms[0]), ...args });
  const many = async () => runBatch(label, vms, operation, args);
  if (operation === "delete") return confirmDeletion(command, props, others);
  if (vms.length === 1 && !warning && !others.length) return single();
  return confirmCommand(command, { vms, others }, vms.length === 1 ? single : many);
}

const affectedBy = (command: Command, { vms, inventory }: Props): Vm[] =>
  vms.filter((vm) => command.states.includes(stateOf(vm, inventory)) && mayRunOn(command.operation, vm));

export function CommandButton({ command, ...props }: Props & { command: Command }) {
  const affected = affectedBy(command, props);
  const why = (vm: Vm) => (mayRunOn(command.operation, vm) ? stateOf(vm, props.inventory) : "not permitted");
  const others = () => props.vms.filter((vm) => !affected.includes(vm)).map((vm) => `${nameOf(vm)} (${why(vm)})`);
  return (
    <Action
      kind={command.kind}
      needs={command.operation}
      run={() => perform(command, { ...props, vms: affected }, others())}
      disabled={!affected.length && "Select VMs that this applies to"}
    >
      {command.label}
    </Action>
  );
}

/** Those of the commands that apply to any of the VMs. */
function CommandButtons({ of, ...props }: Props & { of: Command[] }) {
  const applicable = of.filter((command) => affectedBy(command, props).length);
  return (
    <>
      {applicable.map((command) => (
        <CommandButton
          key={command.label}
          command={{ ...command, kind: command.kind === "danger" ? "danger" : undefined }}
          {...props}
        />
      ))}
    </>
  );
}

function StartOnHost({ vm, inventory }: { vm: Vm; inventory: Inventory }) {
  const hosts = hostChoices(inventory.cluster.hosts.filter((host) => hostState(host) === "online"));
  const start = () =>
    ask({
      title: `Power on ${nameOf(vm)}`,
      button: "Power on",
      body: <Choice label="Host" name="host" options={hosts} />,
      submit: ({ host }) => run("start", { vm: refOf(vm), host }),
    });
  const isOff = commands[0].states.includes(stateOf(vm, inventory));
  return hosts.length > 1 && isOff ? <Action run={start}>Power on at a host</Action> : null;
}

export function PowerItems({ except, ...props }: Props & { except?: Command }) {
  return (
    <>
      <CommandButtons of={commands.filter((command) => command !== except)} {...props} />
      {props.vms.length === 1 && <StartOnHost vm={props.vms[0]} inventory={props.inventory} />}
    </>
  );
}

function SingleItems({ vm, inventory }: { vm: Vm; inventory: Inventory }) {
  const rename = () =>
    ask({
      title: `Rename ${nameOf(vm)}`,
      button: "Rename",
      body: <Text label="Name" name="name" value={nameOf(vm)} />,
      submit: ({ name }) => run("rename", { vm: refOf(vm), name }),
    });
  return (
    <>
      {mayRunOn("clone", vm) && (
        <Action needs="clone" run={() => cloneVm(vm, inventory)}>
          Clone
        </Action>
      )}
      {mayRunOn("rename", vm) && (
        <Action needs="rename" run={rename}>
          Rename
        </Action>
      )}
      <Action disabled={vm.state !== "off" && "Power off the VM first"} run={() => exportOva(vm, inventory)}>
        Export OVA
      </Action>
    </>
  );
}

export function InventoryItems(props: Props) {
  const { vms, inventory } = props;
  const unprotected = inventory.cluster.clustered ? vms.filter((vm) => !vm.ha) : [];
  const disabled = !vms.length && "Select VMs first";
  return (
    <>
      <Action
        disabled={disabled || (!canMigrate(vms, inventory) && "There is no other host or datastore")}
        run={() => migrateVms(vms, inventory)}
      >
        Migrate
      </Action>
      {vms.length === 1 && <SingleItems vm={vms[0]} inventory={inventory} />}
      {vms.every((vm) => mayRunOn("tag.attach", vm)) && (
        <>
          {mayMoveIn("folder") && (
            <Action
              needs="folder.put"
              disabled={disabled || (!inventory.folders.length && "Add a folder on the VMs page first")}
              run={() => moveToFolder(vms)}
            >
              Move to folder
            </Action>
          )}
          {mayMoveIn("pool") && inventory.pools.length > 0 && (
            <Action needs="pool.put" disabled={disabled} run={() => moveToPool(vms)}>
              Move to pool
            </Action>
          )}
          <Action needs="tag.attach" disabled={disabled} run={() => assignTag(vms)}>
            Assign tag
          </Action>
        </>
      )}
      <CommandButtons of={[protect]} vms={unprotected} inventory={inventory} />
      <CommandButtons of={inventoryCommands} {...props} />
    </>
  );
}

export function VmMenu(props: Props) {
  return (
    <>
      <PowerItems {...props} />
      <InventoryItems {...props} />
    </>
  );
}
