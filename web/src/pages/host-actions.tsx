// SPDX-License-Identifier: LGPL-2.1-or-later
// What can be done to a host, wherever it is shown.
import { call, downloadUrl, notify, run } from "../api";
import { ask, confirmRun, FieldError, Items, Text } from "../dialog";
import { count } from "../format";
import {
  hostOf,
  hostsOf,
  type Inventory,
  isRunning,
  type Member,
  nameOf,
  type ObjectProps,
  refOfHost,
} from "../inventory";
import { Action, Problem } from "../widgets";

/** The arguments that direct an operation to the host. */
export const argumentsFor = (host: Member): { host?: string } => (host.local ? {} : { host: refOfHost(host) });

function removeAnyway(host: Member, refusal: string): void {
  ask({
    title: `Remove ${host.name} anyway?`,
    button: "Remove anyway",
    danger: true,
    body: (
      <>
        <Problem kind="warning" text={refusal} />
        <p>The rules stay. A VM that they allow on no other host cannot start until you remove its rule.</p>
      </>
    ),
    submit: () => run("cluster.remove", { host: refOfHost(host), force: true }),
  });
}

function remove(host: Member): void {
  function refused(error: Error): void {
    if (!error.message.includes("it is in use by")) throw error;
    removeAnyway(host, error.message);
  }
  ask({
    title: `Remove ${host.name}?`,
    button: "Remove",
    danger: true,
    body: <p>Do this only for a host that will not come back.</p>,
    submit: () => run("cluster.remove", { host: refOfHost(host) }).catch(refused),
  });
}

function rename(host: Member): void {
  ask({
    title: `Rename ${host.name}`,
    button: "Rename",
    body: (
      <>
        <Text label="Name" name="name" value={host.name} />
        <p>This is its name in the cluster. Its VMs keep running, and its rules and its hostname stay.</p>
      </>
    ),
    submit: ({ name }) => run("host.rename", { host: refOfHost(host), name }),
  });
}

const runningOn = (host: Member, inventory: Inventory): string[] =>
  inventory.vms.filter((vm) => isRunning(vm) && hostOf(vm, inventory) === host.name).map(nameOf);

export function MaintenanceAction({ host, inventory }: { host: Member; inventory: Inventory }) {
  const { name, state, maintenance, entering_maintenance } = host;
  const args = host.uid ? { host: host.uid } : {};
  const consequence = (
    <>
      <Items label="VMs that migrate to other hosts" items={runningOn(host, inventory)} />
      <p>The host then starts no VM.</p>
    </>
  );
  const enter = () => confirmRun("Evacuate", name, consequence, "host.maintenance.enter", args);
  if (state !== "online")
    return (
      <Action kind="danger" run={() => remove(host)}>
        Remove from cluster
      </Action>
    );
  return maintenance || entering_maintenance ? (
    <Action run={() => run("host.maintenance.exit", args)}>Exit maintenance</Action>
  ) : (
    <Action run={enter}>Enter maintenance</Action>
  );
}

function changeAddresses(host: Member): void {
  ask({
    title: `Cluster addresses of ${host.name}`,
    button: "Save",
    body: (
      <>
        <Text label="Cluster traffic" name="first" value={host.address} />
        <Text label="Second network, used if the first fails" name="second" value={host.second_address} optional />
        <Text label="Migrations" name="migration" value={host.migration_address} optional />
        <p>The host must already have these addresses.</p>
      </>
    ),
    async submit(values, _files, _transfer, initial) {
      const changed = Object.keys(values).filter((field) => values[field] !== initial[field]);
      const argsOf = (field: string) => ({
        host: refOfHost(host),
        address: values[field] || "none",
        ...(field !== "first" && { [field]: true }),
      });
      if (values.second === values.first) throw new FieldError("second", "This must differ from the first address.");
      for (const field of changed)
        await call("cluster.address", { ...argsOf(field), check: true }).catch(({ message }) => {
          throw new FieldError(field, message);
        });
      for (const field of changed) await run("cluster.address", argsOf(field));
    },
  });
}

function power(label: string, operation: string, host: Member, inventory: Inventory): void {
  const running = runningOn(host, inventory);
  ask({
    title: `${label} ${host.name}?`,
    button: label,
    danger: true,
    body: (
      <>
        <Items label={`The host runs ${count(running.length, "VM")}`} items={running} />
        <p>
          {running.length
            ? "Those that HA protects migrate if they can, and the others are shut down."
            : "The host runs no VMs."}
        </p>
      </>
    ),
    async submit() {
      await run(operation, { ...argumentsFor(host), force: running.length > 0 });
      notify(`${host.name} is shutting down.`, "success");
    },
  });
}

export function HostActions({ name, inventory }: ObjectProps) {
  const host = hostsOf(inventory).find((member) => member.name === name)!;
  const disabled = host.state !== "online" && "The host does not answer";
  const href = downloadUrl("host.bundle", argumentsFor(host));
  return (
    <>
      {(inventory.cluster.clustered || host.maintenance) && <MaintenanceAction host={host} inventory={inventory} />}
      {inventory.cluster.clustered && <Action run={() => changeAddresses(host)}>Addresses</Action>}
      {inventory.cluster.clustered && (
        <Action disabled={disabled} run={() => rename(host)}>
          Rename
        </Action>
      )}
      <Action disabled={disabled} run={() => location.assign(href)}>
        Support bundle
      </Action>
      <Action kind="danger" disabled={disabled} run={() => power("Reboot", "host.reboot", host, inventory)}>
        Reboot
      </Action>
      <Action kind="danger" disabled={disabled} run={() => power("Shut down", "host.shutdown", host, inventory)}>
        Shut down
      </Action>
    </>
  );
}
