// SPDX-License-Identifier: LGPL-2.1-or-later
// The hardware and options of a VM.
import { run } from "../api";
import { ask, Check, Choice, confirmRun, Count, Text } from "../dialog";
import { GIB, MIB, size } from "../format";
import { type Drive, idOf, isRunning, type Nic, nameOf, type Vm, type VmProps } from "../inventory";
import { Action, Card, Facts, Table } from "../widgets";
import { networkNames } from "./create";
import { findImages } from "./files";

const change = (vm: Vm, args: object) => run("set", { vm: idOf(vm), ...args });

function Remove({ vm, node, disabled }: { vm: Vm; node: string; disabled?: boolean }) {
  const remove = () =>
    confirmRun("Remove", node, "The VM loses this device. No file is deleted.", "set", { vm: idOf(vm), remove: node });
  return (
    <Action kind="danger" disabled={disabled} run={remove}>
      Remove
    </Action>
  );
}

function General({ vm, inventory }: VmProps) {
  const clustered = inventory.members.length > 0;
  const edit = () =>
    ask({
      title: `Edit ${nameOf(vm)}`,
      button: "Save",
      body: (
        <>
          <Text label="Name" name="displayName" value={vm.name} />
          <label>
            Notes
            <textarea name="annotation" defaultValue={vm.annotation} />
          </label>
          {isRunning(vm) ? (
            <p>Power off the VM to change its CPUs and memory.</p>
          ) : (
            <>
              <Count label="CPUs" name="numvcpus" value={vm.cpus} />
              <Count label="Memory (MiB)" name="memSize" value={(vm.memory_bytes ?? 0) / MIB} />
            </>
          )}
        </>
      ),
      submit: (settings) => change(vm, { settings }),
    });
  return (
    <Card
      title="General"
      actions={
        <>
          {clustered && (
            <Action run={() => run(vm.ha ? "ha.disable" : "ha.enable", { vm: idOf(vm) })}>
              {vm.ha ? "Disable HA" : "Enable HA"}
            </Action>
          )}
          <Action run={() => run("autostart", { vm: idOf(vm), disable: !!vm.autostart })}>
            {vm.autostart ? "Disable autostart" : "Enable autostart"}
          </Action>
          <Action run={edit}>Edit</Action>
        </>
      }
    >
      <Facts
        of={{
          CPUs: vm.cpus,
          Memory: size(vm.memory_bytes),
          Firmware: vm.firmware === "efi" ? "UEFI" : "BIOS",
          "Starts with the host": vm.autostart ? "Yes" : "No",
          Notes: vm.annotation,
        }}
      />
    </Card>
  );
}

function Drives({ vm, inventory }: VmProps) {
  const add = () =>
    ask({
      title: "Add a disk",
      button: "Add",
      body: (
        <>
          <Count label="Size (GiB)" name="size" value={16} />
          <Check label="Allocate all space now" name="thick" />
        </>
      ),
      submit: (v) => change(vm, { add_disk: Number(v.size) * GIB, thick: "thick" in v }),
    });
  function extend({ node, bytes }: Drive): void {
    const min = Math.floor(bytes / GIB) + 1;
    ask({
      title: `Extend ${node}`,
      button: "Extend",
      body: (
        <>
          <Count label="New size (GiB)" name="size" value={min} min={min} />
          <p>A disk cannot be shrunk again. A running guest sees the new size of a SCSI disk after a rescan.</p>
        </>
      ),
      submit: (v) => run("extend", { vm: idOf(vm), disk: node, size: Number(v.size) * GIB }),
    });
  }
  async function insert(device?: string): Promise<void> {
    const images = await findImages(inventory.datastores);
    ask({
      title: "Choose a CD image",
      button: "Save",
      body: <Choice label="Image" name="cdrom" options={[...images, ["none", "Empty drive"]]} />,
      submit: ({ cdrom }) => change(vm, { cdrom, device }),
    });
  }
  return (
    <Card
      title="Drives"
      actions={
        <>
          {!vm.drives?.some((d) => d.kind === "cdrom") && (
            <Action disabled={isRunning(vm)} run={() => insert()}>
              Add CD drive
            </Action>
          )}
          <Action run={add}>Add disk</Action>
        </>
      }
    >
      <Table
        rows={vm.drives ?? []}
        empty="No drives."
        columns={{
          Device: (d) => d.node,
          Type: (d) => (d.kind === "disk" ? `Disk, ${size(d.bytes)}` : "CD drive"),
          File: (d) => d.path ?? "Empty",
        }}
        actions={(d) => (
          <>
            {d.kind === "disk" ? (
              <Action run={() => extend(d)}>Extend</Action>
            ) : (
              <Action run={() => insert(d.node)}>Change</Action>
            )}
            <Remove vm={vm} node={d.node} disabled={d.kind !== "disk" && isRunning(vm)} />
          </>
        )}
      />
    </Card>
  );
}

function Nics({ vm }: VmProps) {
  const toggle = (nic: Nic) =>
    change(vm, { settings: { [`${nic.node}.startConnected`]: nic.connected ? "FALSE" : "TRUE" } });
  async function add(): Promise<void> {
    const networks = await networkNames();
    ask({
      title: "Add a network adapter",
      button: "Add",
      body: (
        <>
          <Choice label="Network" name="add_nic" options={networks} />
          <Choice label="Model" name="nic_model" options={["vmxnet3", "virtio", "e1000e", "e1000"]} />
        </>
      ),
      submit: (values) => change(vm, values),
    });
  }
  async function move({ node, network }: Nic): Promise<void> {
    const others = (await networkNames()).filter((name) => name !== network);
    ask({
      title: `Change the network of ${node}`,
      button: "Save",
      body: <Choice label="Network" name="network" options={others} />,
      submit: (v) => change(vm, { settings: { [`${node}.networkName`]: v.network } }),
    });
  }
  return (
    <Card title="Network adapters" actions={<Action run={add}>Add adapter</Action>}>
      <Table
        rows={vm.nics ?? []}
        empty="No network adapters."
        columns={{
          Device: (n) => n.node,
          Network: (n) => n.network,
          Model: (n) => n.model,
          "MAC address": (n) => n.mac,
        }}
        actions={(n) => (
          <>
            <Action run={() => toggle(n)}>{n.connected ? "Disconnect" : "Connect"}</Action>
            <Action run={() => move(n)}>Change network</Action>
            <Remove vm={vm} node={n.node} />
          </>
        )}
      />
    </Card>
  );
}

export function Settings(props: VmProps) {
  return (
    <>
      <General {...props} />
      <Drives {...props} />
      <Nics {...props} />
    </>
  );
}
