// SPDX-License-Identifier: LGPL-2.1-or-later
// The wizard that imports VMs from an ESXi host: the host, its certificate, the VMs, and where they go.
import { call, notify, run } from "../api";
import { ask, Check, Choice, chosen, Several, Text, type Values } from "../dialog";
import { count, size } from "../format";
import { type Inventory, isWritable } from "../inventory";

interface Source {
  source: string;
  user: string;
  password: string;
  fingerprint?: string;
}
interface SourceVm {
  name: string;
  vmx?: string;
  state: string;
  used_bytes: number;
  networks: string[];
  datastores: string[];
}
interface Imported {
  name: string;
  checks: { status: string; topic: string; detail: string }[];
}

const FINGERPRINT = /and has the fingerprint ([0-9A-F:]+)/;
const distinct = (lists: string[][]): string[] => [...new Set(lists.flat())];

function mappings(values: Values, kind: string, old: string[]): string[] {
  return old.map((name, i) => `${name}=${values[`${kind}${i}`]}`);
}

async function chooseTargets(inventory: Inventory, source: Source, vms: SourceVm[]): Promise<void> {
  const { networks } = await call<{ networks: { name: string }[] }>("network.list");
  const names = networks.map((network) => network.name);
  const oldNetworks = distinct(vms.map((vm) => vm.networks));
  const oldDatastores = distinct(vms.map((vm) => vm.datastores));
  const datastores = inventory.datastores.filter(isWritable).map((datastore) => datastore.name);
  const running = vms.filter((vm) => vm.state === "on");
  ask({
    title: `Import ${vms.length === 1 ? vms[0].name : count(vms.length, "VM")}`,
    button: "Import",
    body: (
      <>
        {vms.length === 1 && <Text label="Another name" name="name" optional />}
        <div class="fields">
          {oldDatastores.map((old, i) => (
            <Choice label={`Datastore for ${old}`} name={`datastore${i}`} options={datastores} />
          ))}
          {oldNetworks.map((old, i) => (
            <Choice
              label={`Network for ${old}`}
              name={`network${i}`}
              value={names.includes(old) ? old : ""}
              options={[["", "Choose"], ...names]}
            />
          ))}
        </div>
        {running.length > 0 && (
          <>
            <p>Running at the source: {running.map((vm) => vm.name).join(", ")}.</p>
            <Check label="Copy while running, then shut down at the source" name="warm" />
          </>
        )}
        <Check label="Power on after the import" name="start" />
      </>
    ),
    async submit(values) {
      const result = (await run("import", {
        ...source,
        vms: vms.map((vm) => vm.vmx),
        datastore: values.datastore0 ?? datastores[0],
        map_datastore: mappings(values, "datastore", oldDatastores),
        map_network: mappings(values, "network", oldNetworks),
        warm: "warm" in values,
        start: "start" in values,
        ...(values.name ? { name: values.name } : {}),
      })) as { imported: Imported[] };
      showChecks(result.imported);
    },
  });
}

function showChecks(imported: Imported[]): void {
  notify(`Imported ${imported.map((vm) => vm.name).join(", ")}.`, "success");
  for (const vm of imported)
    for (const check of vm.checks.filter(({ status }) => status !== "ok"))
      notify(`${vm.name}, ${check.topic}: ${check.detail}`, check.status === "error" ? "error" : "warning");
}

async function chooseVms(inventory: Inventory, source: Source): Promise<void> {
  const { machines } = await call<{ machines: SourceVm[] }>("import.list", source);
  const unique = (vm: SourceVm) => machines.filter((other) => other.name === vm.name).length === 1;
  const label = (vm: SourceVm) => `${unique(vm) ? vm.name : vm.vmx} (${vm.state}, ${size(vm.used_bytes)})`;
  const available = machines.filter((vm) => vm.vmx);
  if (!available.length) throw new Error("The host has no accessible VMs.");
  ask({
    title: "Choose the VMs",
    button: "Next",
    body: <Several label="VMs" name="vms" options={available.map(label)} />,
    async submit({ vms }) {
      const wanted = available.filter((vm) => chosen(vms).includes(label(vm)));
      if (!wanted.length) throw new Error("Choose at least one VM.");
      await chooseTargets(inventory, source, wanted);
    },
  });
}

function confirmCertificate(inventory: Inventory, source: Source, fingerprint: string): void {
  ask({
    title: "Trust this host?",
    button: "Trust",
    body: (
      <label>
        No trusted authority has signed its certificate. Compare this SHA-256 fingerprint with the one on the host's own
        screen. The password has not been sent yet.
        <textarea readOnly rows={3} value={fingerprint} />
      </label>
    ),
    submit: () => chooseVms(inventory, { ...source, fingerprint }),
  });
}

export function importFromEsxi(inventory: Inventory): void {
  ask({
    title: "Import from ESXi",
    button: "Next",
    body: (
      <>
        <Text label="Host" name="host" hint="esxi.example.org" />
        <div class="fields">
          <Text label="User" name="user" value="root" />
          <Text label="Password" name="password" secret />
        </div>
      </>
    ),
    async submit({ host, user, password }) {
      const source = { source: `esxi://${host.trim().replace(/^\w+:\/\/|\/.*/g, "")}`, user, password };
      await chooseVms(inventory, source).catch((error: Error) => {
        const fingerprint = FINGERPRINT.exec(error.message)?.[1];
        if (!fingerprint) throw error;
        confirmCertificate(inventory, source, fingerprint);
      });
    },
  });
}
