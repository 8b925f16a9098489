// SPDX-License-Identifier: LGPL-2.1-or-later
// The dialogs that create a VM: from nothing, from an OVA file, and as a clone.
import { useState } from "preact/hooks";
import { call, fileUrl, isAdmin, notify, run, type Transfer } from "../api";
import { ask, Check, Choice, Count, FieldError, filled, Lines, Text, type Values } from "../dialog";
import { GIB, link, names } from "../format";
import { awaitVm, datastoreOptions, type Inventory, nameOf, refOf, type Vm } from "../inventory";
import { Action } from "../widgets";
import { guestSystems } from "../wording";
import { FileSource, StagedUpload } from "./file-source";
import { findFiles } from "./files";
import { importFromEsxi } from "./import";
import { NewPlace, placeArgs } from "./places";
import { askForProperties, type Property } from "./properties";

export const firmwares: [string, string][] = [
  ["bios", "BIOS"],
  ["efi", "UEFI"],
];
export const buses: [string, string][] = [
  ["scsi", "SCSI"],
  ["virtio", "virtio"],
  ["sata", "SATA"],
  ["nvme", "NVMe"],
  ["ide", "IDE"],
];
const FIRST_NETWORK = "NAT";
const datastoreOf = (dir: string): string => dir.slice(1, -1);

export async function networkNames(): Promise<string[]> {
  const { networks } = await call<{ networks: { name: string }[] }>("network.list");
  return networks.map((network) => network.name);
}

/** Opens the page of a new VM, unless the user has left its dialog to do something else. */
export async function showVm(name: string, { signal }: Transfer): Promise<void> {
  await awaitVm(name);
  if (signal.aborted) notify(`${name} is ready.`, "success");
  else location.hash = link("vm", name);
}

function checkName(name: string, { vms }: Inventory): void {
  if (vms.some((vm) => vm.registered === name)) throw new FieldError("name", "A VM with this name exists.");
}

/** Only Linux installers include drivers for the paravirtual devices. */
const isParavirtual = (os: string): boolean => !/^(win|other-)/.test(os);

function SystemFields() {
  const [os, setOs] = useState(guestSystems[0][0]);
  const windows = os.startsWith("win");
  return (
    <>
      <div class="fields">
        <Choice label="Guest OS" name="guest_os" options={guestSystems} change={setOs} />
        <Choice
          key={`firmware ${windows}`}
          label="Firmware"
          name="firmware"
          options={firmwares}
          value={windows ? "efi" : "bios"}
        />
        <Choice
          key={`bus ${isParavirtual(os)}`}
          label="Disk bus"
          name="bus"
          options={buses}
          value={isParavirtual(os) ? "scsi" : "sata"}
        />
      </div>
      <div class="fields" key={windows}>
        <Check label="Secure Boot" name="secure_boot" checked={windows} />
        <Check label="TPM 2.0" name="tpm" checked={windows} />
      </div>
    </>
  );
}

async function createVm(inventory: Inventory): Promise<void> {
  const [images, networks] = await Promise.all([findFiles(inventory.datastores, /\.iso$/i), networkNames()]);
  const offered: (string | [string, string])[] =
    networks.length || !isAdmin() ? networks : [[FIRST_NETWORK, "New NAT network"]];
  const staged = new StagedUpload();
  ask({
    abandon: staged.discard,
    title: "Create a VM",
    button: "Create",
    body: (
      <>
        <div class="fields">
          <Text label="Name" name="name" />
          <NewPlace inventory={inventory} />
        </div>
        <SystemFields />
        <div class="fields">
          <Count label="CPUs" name="cpus" value={1} />
          <Count label="Memory (MiB)" name="memory" value={2048} min={32} />
          <Count label="Thin disk (GiB)" name="disk" value={16} />
        </div>
        <Choice label="Network" name="network" optional options={[...offered, ["", "None"]]} />
        {!networks.length && isAdmin() && (
          <small>
            This host has no network yet. With NAT, a guest can connect out but cannot be reached; to put it on your
            LAN, add a network on the Networks page first.
          </small>
        )}
        <FileSource label="Installation image" files={images} upload="Or upload an ISO image" accept=".iso" />
      </>
    ),
    async submit({ name, dir, guest_os, firmware, bus, ...values }, [file], transfer) {
      checkName(name, inventory);
      const cdrom = (await staged.choose(datastoreOf(dir), file, transfer)) ?? (values.stored || "none");
      if (values.network && !networks.length) {
        await run(inventory.cluster.clustered ? "cluster.network.add" : "network.add", {
          name: FIRST_NETWORK,
          user: true,
        });
        networks.push(FIRST_NETWORK);
      }
      const nic = values.network && {
        add_nic: values.network,
        nic_model: isParavirtual(guest_os) ? "vmxnet3" : "e1000e",
      };
      const security = { secure_boot: "secure_boot" in values, tpm: "tpm" in values };
      const set = { cdrom, firmware, add_disk: Number(values.disk) * GIB, bus, ...security, ...nic };
      await run("create", {
        name,
        dir,
        guest_os,
        cpus: Number(values.cpus),
        memory: Number(values.memory),
        register: true,
        ...placeArgs(values),
        set,
      });
      await showVm(name, transfer);
    },
  });
}

/** Asks where the networks of a package lead here.  "next" gets the argument map_network. */
function askForNetworks(
  name: string,
  old: string[],
  inventory: Inventory,
  next: (map: string[], transfer: Transfer) => Promise<void>,
  abandon: () => void,
): void {
  const options = inventory.networks.map((network) => network.name);
  ask({
    abandon,
    title: `Networks of ${name}`,
    button: "Import",
    body: old.map((source, i) => (
      <Choice
        label={`Network for ${source}`}
        name={`network${i}`}
        options={options}
        value={options.find((same) => same === source)}
      />
    )),
    submit: (values, _files, transfer) =>
      next(
        old.map((source, i) => `${source}=${values[`network${i}`]}`),
        transfer,
      ),
  });
}

interface Package {
  properties: Property[];
  networks: string[];
  deployment_options?: { id: string; label: string; description: string; default: boolean }[];
}

function askForConfiguration(
  name: string,
  options: NonNullable<Package["deployment_options"]>,
  next: (id: string, transfer: Transfer) => Promise<void>,
  abandon: () => void,
): void {
  ask({
    abandon,
    title: `Configuration of ${name}`,
    button: "Import",
    body: (
      <>
        <Choice
          label="Configuration"
          name="option"
          options={options.map(({ id, label }): [string, string] => [id, label || id])}
          value={options.find((option) => option.default)?.id}
        />
        {options
          .filter((option) => option.description)
          .map(({ id, label, description }) => (
            <p key={id}>
              {label || id}: {description}
            </p>
          ))}
      </>
    ),
    submit: ({ option }, _files, transfer) => next(option, transfer),
  });
}

async function importOva(inventory: Inventory): Promise<void> {
  const found = await findFiles(inventory.datastores, /\.ov[af]$/i);
  const staged = new StagedUpload();
  ask({
    abandon: staged.discard,
    title: "Import an OVA",
    button: "Import",
    body: (
      <>
        <div class="fields">
          <Text label="Name" name="name" />
          <NewPlace inventory={inventory} />
        </div>
        <FileSource label="File on a datastore" files={found} upload="Or upload an OVA file" accept=".ova" />
        <div class="fields">
          <Choice
            label="Disks"
            name="thick"
            options={[
              ["", "Thin"],
              ["yes", "Thick"],
            ]}
            optional
          />
          <Text label="ID of the VM, if the file has several" name="system" optional />
        </div>
      </>
    ),
    async submit({ name, dir, folder, pool, stored, thick, system }, [upload], transfer) {
      checkName(name, inventory);
      const file = (await staged.choose(datastoreOf(dir), upload, transfer)) ?? stored;
      if (!file) throw new FieldError("stored", "Choose a file.");
      const source = { file, system: system || undefined, deployment_option: undefined as string | undefined };
      const target = { name, dir, ...placeArgs({ folder, pool }), thick: !!thick };
      async function finish(map_network: string[], property: Values | undefined, last: Transfer): Promise<void> {
        await run("ova.import", { ...source, ...target, map_network, property });
        await staged.discard();
        await showVm(name, last);
      }
      async function connect({ properties, networks }: Package, current: Transfer): Promise<void> {
        async function configure(map: string[], last: Transfer): Promise<void> {
          const configurable = properties.filter((property) => property.configurable);
          if (!configurable.length) return finish(map, undefined, last);
          askForProperties(name, "Import", configurable, (values, own) => finish(map, values, own), staged.discard);
        }
        if (!networks.length || !inventory.networks.length) return configure([], current);
        askForNetworks(name, [...new Set(networks)], inventory, configure, staged.discard);
      }
      async function deploy(id: string, current: Transfer): Promise<void> {
        source.deployment_option = id;
        await connect(await call<Package>("ova.properties", source), current);
      }
      const contents = await call<Package>("ova.properties", source);
      const options = contents.deployment_options ?? [];
      if (options.length < 2) return connect(contents, transfer);
      askForConfiguration(name, options, deploy, staged.discard);
    },
  });
}

export function exportOva(vm: Vm, inventory: Inventory): void {
  ask({
    title: `Export ${nameOf(vm)}`,
    button: "Export",
    body: (
      <>
        <div class="fields">
          <Text label="File name" name="name" value={`${nameOf(vm)}.ova`} />
          <Choice label="Datastore" name="dir" options={datastoreOptions(inventory)} />
        </div>
        <Check label="Then download it" name="download" checked />
      </>
    ),
    async submit({ name, dir, download }) {
      await run("ova.export", { vm: refOf(vm), file: `${dir} ${name}` });
      notify(`The VM was exported to ${dir} ${name}.`, "success");
      if (download) location.assign(fileUrl(datastoreOf(dir), name));
    },
  });
}

export function CloudInitFields() {
  return (
    <>
      <div class="fields">
        <Text label="Host name" name="hostname" optional />
        <Text label="IP address" name="ip" hint="dhcp, or 192.0.2.5/24" optional />
      </div>
      <div class="fields">
        <Text label="Gateway" name="gateway" optional />
        <Text label="DNS servers" name="dns" hint="separated by commas" optional />
      </div>
      <Lines label="Public SSH keys" name="ssh_key" rows={2} />
      <Lines label="User data" name="user_data" hint="#cloud-config" />
    </>
  );
}

export function cloudInitArgs({ hostname, ip, gateway, dns, ssh_key, user_data }: Values): object {
  return { ...filled({ hostname, ip, gateway, ssh_key, user_data }), ...(dns && { dns: names(dns) }) };
}

export async function cloneVm(vm: Vm, inventory: Inventory): Promise<void> {
  const { snapshots } = await call<{ snapshots: { id: number; name: string }[] }>("snapshot.list", {
    vm: refOf(vm),
    partial: true,
  });
  const states = snapshots.map(({ id, name }): [string, string] => [String(id), `Snapshot ${name}`]);
  const { nics = [] } = await call<{ nics?: { node: string }[] }>("status", { vm: refOf(vm) });
  const networks = inventory.networks.map((network) => network.name);
  ask({
    title: vm.template ? `New VM from ${nameOf(vm)}` : `Clone ${nameOf(vm)}`,
    button: "Create",
    body: (
      <>
        <div class="fields">
          <Text label="Name" name="name" />
          <NewPlace inventory={inventory} like={vm} />
          {nics.length > 0 && (
            <Choice label="Network" name="network" options={[["", "As the source"], ...networks]} optional />
          )}
        </div>
        {states.length > 0 && <Choice label="State" name="snapshot" options={[["", "Current"], ...states]} optional />}
        <Check label="Linked clone: share the disks of a snapshot" name="linked" />
        <Check label="Copy thick disks as thin ones" name="thin" />
        <details>
          <summary>Customize the guest</summary>
          <div class="stack">
            <CloudInitFields />
          </div>
        </details>
      </>
    ),
    async submit(values, _files, transfer) {
      const settings = Object.fromEntries(nics.map((nic) => [`${nic.node}.networkName`, values.network]));
      await run("clone", {
        vm: refOf(vm),
        name: values.name,
        dir: values.dir,
        linked: "linked" in values,
        thin: "thin" in values,
        snapshot: values.snapshot || undefined,
        register: true,
        set: values.network ? { settings } : undefined,
        ...placeArgs(values),
        ...cloudInitArgs(values),
      });
      await showVm(values.name, transfer);
    },
  });
}

export function CreateActions({ inventory }: { inventory: Inventory }) {
  const disabled = !datastoreOptions(inventory).length && "Add a writable datastore first";
  return (
    <>
      <Action disabled={disabled} run={() => importFromEsxi(inventory)}>
        Import from ESXi
      </Action>
      <Action disabled={disabled} run={() => importOva(inventory)}>
        Import OVA
      </Action>
      <Action kind="primary" needs="create" disabled={disabled} run={() => createVm(inventory)}>
        Create VM
      </Action>
    </>
  );
}
