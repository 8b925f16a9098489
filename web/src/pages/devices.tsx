// SPDX-License-Identifier: LGPL-2.1-or-later
// The drives and network adapters of a VM.
import { isAdmin, run } from "../api";
import { ask, changesOf, Check, Choice, confirmRun, Count, Text } from "../dialog";
import { GIB, size } from "../format";
import { type Drive, isRunning, nameOf, type Nic, refOf, type Vm, type VmDetails, type VmProps } from "../inventory";
import { Table } from "../table";
import { Action, Card, State } from "../widgets";
import { buses, networkNames } from "./create";
import { findFiles, listDisks } from "./files";
import { SHARES, saveSettings, setting, stored } from "./settings";

const MODELS = ["vmxnet3", "virtio", "e1000e", "e1000"];
const MODES: [string, string][] = [
  ["", "In snapshots and backups"],
  ["independent-persistent", "Independent"],
];
const SHARING: [string, string][] = [
  ["", "This VM only"],
  ["multi-writer", "Multi-writer"],
];
const POWER_OFF = "Power off the VM first";

const change = (vm: Vm, args: object) => run("set", { vm: refOf(vm), ...args });

const describeDisk = (d: Drive) =>
  `Disk, ${size(d.bytes)}${d.mode === "persistent" ? "" : ", independent"}${d.multi_writer ? ", multi-writer" : ""}`;

/** The argument "expect", with which a change fails if another device has taken the node meanwhile. */
function identityOf(vm: VmDetails, node: string): object {
  const key = `${node}.${node.startsWith("ethernet") ? "generatedAddress" : "fileName"}`;
  return stored(vm, key) ? { [key]: stored(vm, key) } : {};
}

const macOf = ({ mac }: Nic): string => (/^[0:]+$/.test(mac) ? "" : mac);

function Remove({
  vm,
  node,
  what,
  disabled,
}: {
  vm: VmDetails;
  node: string;
  what: string;
  disabled?: string | false;
}) {
  const args = { vm: refOf(vm), remove: node, expect: identityOf(vm, node) };
  const remove = () =>
    confirmRun("Remove", `${node} from ${nameOf(vm)}`, `The VM loses ${what}. No file is deleted.`, "set", args);
  return (
    <Action needs="set" kind="danger" disabled={disabled} run={remove}>
      Remove
    </Action>
  );
}

function Drives({ vm, inventory }: VmProps) {
  const usable = isRunning(vm) ? buses.slice(0, 2) : buses;
  const usual = vm.drives?.find((drive) => drive.kind === "disk")?.node.replace(/\d.*/, "");
  const hasCd = vm.drives?.some((drive) => drive.kind === "cdrom");
  const isUsable = usable.some(([name]) => name === usual);
  const bus = (
    <>
      <Choice label="Bus" name="bus" options={usable} value={isUsable ? usual : undefined} />
      {usual && !isUsable && (
        <small>The guest needs a driver for this bus. To use that of its other disks, power off the VM first.</small>
      )}
    </>
  );
  const shared = <Check label="Multi-writer, for a cluster of guests" name="multi_writer" />;
  const sharing = (values: object) => ("multi_writer" in values ? { multi_writer: true } : {});
  const add = () =>
    ask({
      title: "Add a disk",
      button: "Add",
      body: (
        <>
          <div class="fields">
            <Count label="Size (GiB)" name="size" value={16} />
            {bus}
          </div>
          <Check label="Allocate all space now" name="thick" />
          {isAdmin() && shared}
        </>
      ),
      submit: (v) => change(vm, { add_disk: Number(v.size) * GIB, thick: "thick" in v, bus: v.bus, ...sharing(v) }),
    });
  const listUnused = async () =>
    (await listDisks(vm.vmx)).filter((path) => !vm.drives?.some((drive) => drive.path === path));
  async function deleteUnused(): Promise<void> {
    const unused = await listUnused();
    if (!unused.length) throw new Error("The VM's folder has no detached disk.");
    ask({
      title: "Delete a detached disk?",
      button: "Delete",
      danger: true,
      body: (
        <>
          <Choice label="Disk file" name="path" options={unused} />
          <p>The disk and its data are permanently deleted.</p>
        </>
      ),
      submit: ({ path }) => run("disk.delete", { path }),
    });
  }
  async function attach(): Promise<void> {
    const unused = await listUnused();
    ask({
      title: "Attach an existing disk",
      button: "Attach",
      body: (
        <>
          <Text label="Disk file" name="attach_disk" value={unused.at(-1)} hint="[datastore] folder/disk.vmdk" />
          {unused.length > 1 && <small>In the VM's folder: {unused.join(", ")}</small>}
          {bus}
          {isAdmin() && shared}
        </>
      ),
      submit: (values) => change(vm, { ...values, ...sharing(values) }),
    });
  }
  function edit({ node, path, bytes }: Drive): void {
    const current = Math.ceil(bytes / GIB);
    const [mode, cap] = [`${node}.mode`, `sched.${node}.throughputCap`];
    const [shares, writers] = [`sched.${node}.shares`, `${node}.sharing`];
    ask({
      title: `Edit ${node} of ${nameOf(vm)}`,
      button: "Save",
      body: (
        <>
          <p>{path}</p>
          <div class="fields">
            <Count label="New size (GiB)" name="size" min={current} hint={`now ${size(bytes)}`} optional />
            {isAdmin() && <Text label="Limit (IOPS)" name={cap} value={setting(vm, cap)} hint="off" optional />}
            {isAdmin() && <Choice label="Shares" name={shares} options={SHARES} value={setting(vm, shares)} optional />}
          </div>
          {!isRunning(vm) && <Choice label="Mode" name={mode} options={MODES} value={setting(vm, mode)} optional />}
          {!isRunning(vm) && isAdmin() && (
            <Choice label="Sharing" name={writers} options={SHARING} value={setting(vm, writers)} optional />
          )}
          <p>A disk cannot be shrunk again. A running guest sees the new size of a SCSI disk after a rescan.</p>
        </>
      ),
      async submit({ size: gib, ...settings }) {
        const [expect, wanted] = [identityOf(vm, node), Number(gib) * GIB];
        if (wanted > bytes) {
          await saveSettings(vm, settings, { check: true });
          await run("extend", { vm: refOf(vm), disk: node, size: wanted, expect });
        }
        await saveSettings(vm, settings, { expect });
      },
    });
  }
  async function insert(device?: string, inserted?: string): Promise<void> {
    const images = await findFiles(inventory.datastores, /\.iso$/i);
    ask({
      title: "Choose a CD image",
      button: "Save",
      body: <Choice label="Image" name="cdrom" options={[...images, ["none", "Empty drive"]]} value={inserted} />,
      submit: ({ cdrom }) => change(vm, { cdrom, device }),
    });
  }
  const moveAll = () =>
    ask({
      title: "Move all disks to another bus",
      button: "Move",
      body: (
        <>
          <Choice label="Bus" name="disk_bus" options={buses} value={usual} />
          <p>The guest needs a driver for the new bus to boot.</p>
        </>
      ),
      submit: (values) => change(vm, values),
    });
  return (
    <Card
      title="Drives"
      actions={
        <>
          <Action needs="set" disabled={isRunning(vm) && POWER_OFF} run={() => insert(hasCd ? "new" : undefined)}>
            Add CD drive
          </Action>
          <Action needs="set" disabled={isRunning(vm) && POWER_OFF} run={moveAll}>
            Change bus
          </Action>
          <Action needs="disk.delete" run={deleteUnused}>
            Delete detached disk
          </Action>
          <Action needs="set" run={attach}>
            Attach disk
          </Action>
          <Action needs="set" run={add}>
            Add disk
          </Action>
        </>
      }
    >
      <Table
        rows={vm.drives ?? []}
        empty="No drives."
        columns={{
          Device: (d) => d.node,
          Type: (d) => (d.kind === "disk" ? describeDisk(d) : "CD drive"),
          File: (d) => d.path ?? "Empty",
        }}
        actions={(d) => (
          <>
            {d.kind === "disk" ? (
              <Action needs="set" run={() => edit(d)}>
                Edit
              </Action>
            ) : (
              <Action needs="set" run={() => insert(d.node, d.path ?? "none")}>
                Change
              </Action>
            )}
            <Remove
              vm={vm}
              node={d.node}
              what={d.kind === "disk" ? `the disk ${d.path} (${size(d.bytes)})` : "this CD drive"}
              disabled={isRunning(vm) && (d.kind !== "disk" || !/^(scsi|virtio)/.test(d.node)) && POWER_OFF}
            />
          </>
        )}
      />
    </Card>
  );
}

function Nics({ vm }: VmProps) {
  function toggle({ node, network, connected }: Nic): unknown {
    const args = { vm: refOf(vm), settings: { [`${node}.startConnected`]: connected ? "FALSE" : "TRUE" } };
    return connected
      ? confirmRun(
          "Disconnect",
          `${node} of ${nameOf(vm)}`,
          `The guest loses its connection to ${network}.`,
          "set",
          args,
        )
      : run("set", args);
  }
  async function add(): Promise<void> {
    const networks = await networkNames();
    ask({
      title: "Add a network adapter",
      button: "Add",
      body: (
        <div class="fields">
          <Choice label="Network" name="add_nic" options={networks} />
          <Choice label="Model" name="nic_model" options={MODELS} />
        </div>
      ),
      submit: (values) => change(vm, values),
    });
  }
  async function edit(nic: Nic): Promise<void> {
    const [{ node, network, model }, mac] = [nic, macOf(nic)];
    const networks = await networkNames();
    ask({
      title: `Edit ${node} of ${nameOf(vm)}`,
      button: "Save",
      body: (
        <>
          <Choice label="Network" name="networkName" options={networks} value={network} />
          <Text
            label="MAC addresses that the guest may use besides its own"
            name="allowGuestMACs"
            value={setting(vm, `${node}.allowGuestMACs`)}
            hint="none, any, or 00:00:5e:00:01:01,…"
            optional
          />
          {!isRunning(vm) && (
            <div class="fields">
              <Choice label="Model" name="virtualDev" options={MODELS} value={model} />
              <Text label="MAC address" name="address" value={mac} optional={!mac} />
            </div>
          )}
        </>
      ),
      submit({ address = mac, ...values }, _files, _transfer, { address: _, ...initial }) {
        const settings = { ...changesOf(values, initial), ...(address !== mac && { address, addressType: "static" }) };
        const byKey = Object.fromEntries(
          Object.entries(settings).map(([key, value]) => [`${node}.${key}`, String(value)]),
        );
        return saveSettings(vm, byKey, { expect: identityOf(vm, node) });
      },
    });
  }
  return (
    <Card
      title="Network adapters"
      actions={
        <Action needs="set" run={add}>
          Add adapter
        </Action>
      }
    >
      <Table
        rows={vm.nics ?? []}
        empty="No network adapters."
        columns={{
          Device: (n) => n.node,
          Network: (n) => n.network,
          Link: (n) => <State value={n.connected ? "connected" : "disconnected"} />,
          Model: (n) => n.model,
          "MAC address": (n) => macOf(n) || "Assigned at the first start",
        }}
        actions={(n) => (
          <>
            <Action needs="set" run={() => toggle(n)}>
              {n.connected ? "Disconnect" : "Connect"}
            </Action>
            <Action needs="set" run={() => edit(n)}>
              Edit
            </Action>
            <Remove vm={vm} node={n.node} what={`its adapter on ${n.network}`} />
          </>
        )}
      />
    </Card>
  );
}

export function Devices(props: VmProps) {
  return (
    <>
      <Drives {...props} />
      <Nics {...props} />
    </>
  );
}
