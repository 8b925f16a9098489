// SPDX-License-Identifier: LGPL-2.1-or-later
// The options of a VM.  Its disks and adapters are in devices.tsx.
import type { ComponentChildren as Children } from "preact";
import { call, run } from "../api";
import { ask, changesOf, Check, Choice, Count, type Form, Lines, Text, type Values } from "../dialog";
import { MIB, size } from "../format";
import { isRunning, nameOf, refOf, type VmDetails, type VmProps } from "../inventory";
import { Table } from "../table";
import { Action, Card, Facts } from "../widgets";
import { guestName, guestSystems } from "../wording";
import { cloudInitArgs, CloudInitFields, firmwares } from "./create";
import { VmProperties } from "./properties";
import { VmLabels } from "./tags";

const FLAGS = ["vcpu.hotadd", "mem.hotadd", "vhv.enable", "uefi.secureBoot.enabled", "vtpm.present"];
const BOOT_ORDERS: [string, string][] = [
  ["", "Disk, then CD"],
  ["cdrom,hdd", "CD, then disk"],
  ["ethernet0,hdd", "Network, then disk"],
  ["hdd", "Disk only"],
];
const STOP_ACTIONS: [string, string][] = [
  ["shutdown", "Shut down the guest"],
  ["poweroff", "Power off"],
];
export const SHARES: [string, string][] = [
  ["", "Normal"],
  ["low", "Low"],
  ["high", "High"],
];

/** The keys of a .vmx have no case. */
const find = (values: Record<string, string> = {}, key: string): string | undefined =>
  Object.entries(values).find(([name]) => name.toLowerCase() === key.toLowerCase())?.[1];
export const stored = (vm: VmDetails, key: string): string => find(vm.config, key) ?? "";

/** The value that the host applies.  The forms show a default, such as "normal" or no limit, as an empty field. */
export function setting(vm: VmDetails, key: string): string {
  return find(vm.settings, key)?.replace(/^(normal|persistent|unlimited|off)$/, "") ?? stored(vm, key);
}
const flag = (vm: VmDetails, key: string): boolean => setting(vm, key) === "TRUE";
const yesNo = (value: unknown): string => (value ? "Yes" : "No");

interface SaveOptions {
  /** The keys that are checkboxes. */
  flags?: string[];
  expect?: object;
  check?: boolean;
}

/** Sends only the keys that have changed, because a running VM refuses most.  An empty value removes its key. */
export async function saveSettings(
  vm: VmDetails,
  values: Values,
  { flags = [], ...more }: SaveOptions = {},
): Promise<void> {
  const changed = Object.entries(values).filter(([key, value]) => !flags.includes(key) && value !== setting(vm, key));
  // A flag that is stored but not applied could take effect through the other changes.
  const isDormant = (key: string) => !flag(vm, key) && /^(true|yes|on|1)$/i.test(stored(vm, key));
  for (const key of flags)
    if (key in values !== flag(vm, key) || isDormant(key)) changed.push([key, key in values ? "TRUE" : "FALSE"]);
  const settings = Object.fromEntries(changed.map(([key, value]) => [key, value || null]));
  if (changed.length) await (more.check ? call : run)("set", { vm: refOf(vm), settings, ...more });
}

function Section(props: {
  vm: VmDetails;
  title: string;
  facts: Record<string, Children>;
  fields: Children;
  disabled?: string | false;
  needs?: string;
  submit: Form["submit"];
}) {
  const edit = () =>
    ask({ title: `${props.title}: ${nameOf(props.vm)}`, button: "Save", body: props.fields, submit: props.submit });
  return (
    <Card
      title={props.title}
      actions={
        <Action needs={props.needs ?? "set"} disabled={props.disabled} run={edit}>
          Edit
        </Action>
      }
    >
      <Facts of={props.facts} />
    </Card>
  );
}

function Compute({ vm }: VmProps) {
  const running = isRunning(vm);
  const text = (key: string) => ({ name: key, value: setting(vm, key), optional: true });
  const check = (key: string) => ({ name: key, checked: flag(vm, key) });
  const memory = (vm.memory_bytes ?? 0) / MIB;
  return (
    <Section
      vm={vm}
      title="CPU and memory"
      facts={{
        CPUs: vm.cpus,
        "Cores per socket": setting(vm, "cpuid.coresPerSocket"),
        Memory: size(vm.memory_bytes),
        "Hot add":
          [flag(vm, "vcpu.hotadd") && "CPUs", flag(vm, "mem.hotadd") && "memory"].filter(Boolean).join(", ") || "No",
        "CPU reservation (MHz)": setting(vm, "sched.cpu.min"),
        "CPU limit (MHz)": setting(vm, "sched.cpu.max"),
        "Memory reservation (MiB)": setting(vm, "sched.mem.min"),
      }}
      fields={
        <>
          <div class="fields">
            {(!running || flag(vm, "vcpu.hotadd")) && (
              <Count label="CPUs" name="numvcpus" value={vm.cpus} min={running ? vm.cpus : 1} />
            )}
            {!running && <Count label="Cores per socket" {...text("cpuid.coresPerSocket")} />}
            {(!running || flag(vm, "mem.hotadd")) && (
              <Count label="Memory (MiB)" name="memSize" value={memory} min={running ? memory : 4} />
            )}
          </div>
          {running ? (
            <p>Power off the VM to change its other CPU and memory settings.</p>
          ) : (
            <div class="fields">
              <Check label="CPU hot add" {...check("vcpu.hotadd")} />
              <Check label="Memory hot add" {...check("mem.hotadd")} />
              <Check label="Nested VMs" {...check("vhv.enable")} />
            </div>
          )}
          <div class="fields">
            <Count label="CPU reservation (MHz)" min={0} {...text("sched.cpu.min")} />
            <Text label="CPU limit (MHz)" hint="unlimited" {...text("sched.cpu.max")} />
          </div>
          <div class="fields">
            <Choice label="CPU shares" options={SHARES} {...text("sched.cpu.shares")} />
            <Count label="Memory reservation (MiB)" min={0} {...text("sched.mem.min")} />
          </div>
        </>
      }
      submit={(values) => saveSettings(vm, values, { flags: running ? [] : FLAGS.slice(0, 3) })}
    />
  );
}

function Boot({ vm }: VmProps) {
  const order = setting(vm, "bios.bootOrder");
  return (
    <Section
      vm={vm}
      title="Boot"
      disabled={isRunning(vm) && "Power off the VM first"}
      facts={{
        "Guest OS": guestName(vm.guest_os),
        Firmware: vm.firmware === "efi" ? "UEFI" : "BIOS",
        "Secure Boot": yesNo(flag(vm, "uefi.secureBoot.enabled")),
        "TPM 2.0": yesNo(flag(vm, "vtpm.present")),
        "Boot order": BOOT_ORDERS.find(([value]) => value === order)?.[1] ?? order,
      }}
      fields={
        <>
          <div class="fields">
            <Choice label="Guest OS" name="guestOS" options={guestSystems} value={vm.guest_os} />
            <Choice label="Firmware" name="firmware" options={firmwares} value={vm.firmware} />
            <Choice label="Boot order" name="bios.bootOrder" options={BOOT_ORDERS} value={order} optional />
          </div>
          <div class="fields">
            <Check label="Secure Boot" name={FLAGS[3]} checked={flag(vm, FLAGS[3])} />
            <Check label="TPM 2.0" name={FLAGS[4]} checked={flag(vm, FLAGS[4])} />
          </div>
          <p>A guest that was installed with one firmware usually does not boot with the other.</p>
        </>
      }
      submit={(values) => saveSettings(vm, values, { flags: FLAGS.slice(3) })}
    />
  );
}

function Availability({ vm, inventory: { cluster } }: VmProps) {
  const target = { vm: refOf(vm) };
  const haOf = (values: Values) => ({
    priority: values.priority,
    max_restarts: Number(values.max_restarts),
    agent_timeout: Number(values.agent_timeout),
    restart_on_panic: "panic" in values,
  });
  const autostartOf = ({ order, delay, stop, stop_timeout }: Values) => ({
    order: Number(order),
    delay: Number(delay),
    stop,
    stop_timeout: Number(stop_timeout),
  });
  const submit: Form["submit"] = async (values, _files, _transfer, initial) => {
    const ha = changesOf(haOf(values), haOf(initial));
    const autostart = changesOf(autostartOf(values), autostartOf(initial));
    if (values.ha && (ha || !initial.ha)) await run("ha.enable", { ...target, ...(initial.ha ? ha : haOf(values)) });
    else if (!values.ha && initial.ha) await run("ha.disable", target);
    if (values.autostart && (autostart || !initial.autostart))
      await run("autostart", { ...target, ...(initial.autostart ? autostart : autostartOf(values)) });
    else if (!values.autostart && initial.autostart) await run("autostart", { ...target, disable: true });
  };
  return (
    <Section
      vm={vm}
      title="Availability"
      needs="autostart"
      facts={{
        "High availability": cluster.clustered && (vm.ha ? `Protected, ${vm.ha.priority} priority` : "Not protected"),
        "Starts with this host": vm.autostart ? `Yes, in position ${vm.autostart.order}` : "No",
      }}
      fields={
        <>
          {cluster.clustered && (
            <>
              <Check label="Restart the VM when it or its host fails (HA)" name="ha" checked={!!vm.ha} />
              <div class="fields">
                <Choice
                  label="Priority"
                  name="priority"
                  options={["low", "medium", "high"]}
                  value={vm.ha?.priority ?? "medium"}
                />
                <Count label="Restart limit" name="max_restarts" value={vm.ha?.max_restarts ?? 5} />
              </div>
              <Count
                label="Also restart a guest whose Tools or agent are silent for (s)"
                name="agent_timeout"
                value={vm.ha?.agent_timeout || undefined}
                hint="never"
                optional
              />
              <Check label="Also restart a guest that panics" name="panic" checked={vm.ha?.restart_on_panic} />
            </>
          )}
          <Check label="Start the VM when this host boots" name="autostart" checked={!!vm.autostart} />
          <div class="fields">
            <Count label="Position (lower starts first)" name="order" value={vm.autostart?.order ?? 100} min={0} />
            <Count label="Delay before the next VM (s)" name="delay" value={vm.autostart?.delay ?? 0} min={0} />
          </div>
          <div class="fields">
            <Choice label="When the host shuts down" name="stop" options={STOP_ACTIONS} value={vm.autostart?.stop} />
            <Count
              label="Time to shut down (s)"
              name="stop_timeout"
              value={vm.autostart?.stop_timeout || undefined}
              hint="as for all VMs"
              optional
            />
          </div>
        </>
      }
      submit={submit}
    />
  );
}

function Advanced({ vm }: VmProps) {
  const edit = (key = "") =>
    ask({
      title: key ? `Change ${key}` : "Add a setting",
      button: "Save",
      body: (
        <>
          {!key && <Text label="Key" name="key" />}
          <Text label="Value (empty removes the key)" name="value" value={stored(vm, key)} optional />
        </>
      ),
      submit: (values) => run("set", { vm: refOf(vm), settings: { [key || values.key.trim()]: values.value || null } }),
    });
  return (
    <details class="card">
      <summary>All settings of the .vmx file</summary>
      <div class="heading">
        <div class="actions">
          <Action needs="set" run={() => edit()}>
            Add setting
          </Action>
        </div>
      </div>
      <Table
        rows={Object.entries(vm.config ?? {})}
        empty="No settings."
        columns={{ Key: ([key]) => key, Value: ([, value]) => value.slice(0, 200) }}
        actions={([key]) => (
          <Action needs="set" run={() => edit(key)}>
            Change
          </Action>
        )}
      />
    </details>
  );
}

export function Settings(props: VmProps) {
  const { vm } = props;
  return (
    <>
      <Compute {...props} />
      <Boot {...props} />
      <Availability {...props} />
      <Section
        vm={vm}
        title="Cloud-init"
        facts={{
          Metadata: yesNo(setting(vm, "guestinfo.metadata")),
          "User data": yesNo(setting(vm, "guestinfo.userdata")),
        }}
        fields={
          <>
            <p>Empty fields keep their values. The guest applies the settings when it is next powered on.</p>
            <CloudInitFields />
          </>
        }
        submit={(values) => run("set", { vm: refOf(vm), ...cloudInitArgs(values) })}
      />
      <Section
        vm={vm}
        title="Notes"
        facts={{ Notes: vm.annotation || "None" }}
        fields={<Lines label="Notes" name="annotation" value={vm.annotation} rows={6} />}
        submit={(values) => saveSettings(vm, values)}
      />
      <VmProperties vm={vm} />
      <VmLabels vm={vm} />
      <Advanced {...props} />
    </>
  );
}
