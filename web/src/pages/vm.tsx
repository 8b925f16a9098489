// SPDX-License-Identifier: LGPL-2.1-or-later
import { isOperator, mayRun, run, useQuery } from "../api";
import { ask, Choice, confirmRun, Text } from "../dialog";
import { ago, count, link, size, time } from "../format";
import {
  datastoreOptions,
  idOf,
  isRunning,
  nameOf,
  type PageProps,
  stateOf,
  type VmDetails,
  type VmProps,
} from "../inventory";
import { Action, Card, Facts, Heading, Loaded, Menu, Problem, Tabs } from "../widgets";
import { guestName } from "../wording";
import { VmActivity } from "./activity";
import { AlarmTable } from "./alarms";
import { Charts, plots } from "./charts";
import { Console } from "./console";
import { cloneVm, exportOva, showVm } from "./create";
import { Devices } from "./devices";
import { moveToFolder } from "./folders";
import { type Command, commands, inventoryCommands } from "./power";
import { VmBackups } from "./restore";
import { Settings } from "./settings";
import { Snapshots } from "./snapshots";

function Commands({ vm, inventory }: VmProps) {
  const target = { vm: idOf(vm) };
  const state = stateOf(vm, inventory);
  const hosts = inventory.cluster.hosts
    .filter((h) => isRunning(vm) && h.name !== vm.host && h.state === "online" && !h.maintenance)
    .map((h): [string, string] => [h.name, `Host ${h.name}`]);
  const datastores = datastoreOptions(inventory).filter(([path]) => !vm.vmx.startsWith(path));
  const destinations = [...hosts, ...datastores.map(([path, name]): [string, string] => [path, `Datastore ${name}`])];
  const migrate = () =>
    ask({
      title: `Migrate ${nameOf(vm)}`,
      button: "Migrate",
      body: <Choice label="Destination" name="to" options={destinations} />,
      submit: ({ to }) =>
        to.startsWith("[") ? run("move", { ...target, dir: to }) : run("migrate", { ...target, host: to }),
    });
  const rename = () =>
    ask({
      title: `Rename ${nameOf(vm)}`,
      button: "Rename",
      body: <Text label="Name" name="name" value={nameOf(vm)} />,
      submit: ({ name }) => run("rename", { ...target, name }).then(() => showVm(name)),
    });
  // The main button has no key, so that it keeps the focus when the state changes.
  const button = ({ label, operation, args, warning, kind }: Command) => (
    <Action
      kind={kind}
      needs={operation}
      run={() =>
        warning
          ? confirmRun(label, nameOf(vm), warning, operation, { ...target, ...args })
          : run(operation, { ...target, ...args })
      }
    >
      {label}
    </Action>
  );
  const [main, ...power] = commands.filter((command) => command.states.includes(state));
  return (
    <>
      {main && button(main)}
      {vm.template && (
        <Action kind="primary" run={() => cloneVm(vm, inventory)}>
          New VM from template
        </Action>
      )}
      {power.length > 0 && <Menu title="Power">{power.map(button)}</Menu>}
      {!isOperator() && (
        <Menu title="More">
          <Action disabled={!destinations.length && "There is no other host or datastore"} run={migrate}>
            Migrate
          </Action>
          <Action run={() => cloneVm(vm, inventory)}>Clone</Action>
          <Action run={rename}>Rename</Action>
          <Action run={() => moveToFolder([vm])}>Move to folder</Action>
          <Action disabled={vm.state !== "off" && "Power off the VM first"} run={() => exportOva(vm, inventory)}>
            Export OVA
          </Action>
          {inventoryCommands.filter((command) => command.states.includes(state)).map(button)}
        </Menu>
      )}
    </>
  );
}

function Summary({ vm, inventory }: VmProps) {
  const snapshots = useQuery<{ snapshots: object[] }>("snapshot.list", { vm: idOf(vm), partial: true }).data?.snapshots;
  const disks = vm.drives?.filter((drive) => drive.kind === "disk") ?? [];
  const backup = inventory.backups.get(idOf(vm));
  const usage = inventory.usage.get(vm.vmx);
  const tab = (name: string, text: string) => <a href={link("vm", idOf(vm), name)}>{text}</a>;
  return (
    <div class="summary">
      <section class="card">
        <Facts
          of={{
            "Guest OS": guestName(vm.guest_os),
            Hardware: vm.cpus && `${count(vm.cpus, "vCPU")}, ${size(vm.memory_bytes)}`,
            "CPU use": usage && `${Math.round(usage.cpu_percent / (vm.cpus ?? 1))}%`,
            Host: inventory.cluster.clustered && isRunning(vm) && vm.host,
            Folder: vm.folder,
            HA:
              inventory.cluster.clustered &&
              !vm.template &&
              tab("Settings", vm.ha ? `Protected, ${vm.ha.priority} priority` : "Not protected"),
            Disks: disks.map((disk) => size(disk.bytes)).join(", "),
            Networks: vm.nics?.map((nic) => nic.network + (nic.connected ? "" : " (disconnected)")).join(", "),
            "IP addresses": vm.ip_addresses?.join(", "),
            "Guest service":
              isRunning(vm) &&
              (vm.agent ? "QEMU guest agent" : vm.guest_service ? "VMware Tools" : "None: backups are not quiesced"),
            "Running since": time(vm.started),
            "Last exit": vm.last_exit && [vm.last_exit.reason, vm.last_exit.detail].filter(Boolean).join(": "),
            Snapshots: snapshots && tab("Snapshots", String(snapshots.length || "None")),
            "Last good backup":
              !isOperator() &&
              tab("Backups", ago(backup?.time) || (backup?.jobs.length ? "None yet" : "In no backup job")),
            Configuration: vm.vmx,
            Notes: vm.annotation,
          }}
        />
      </section>
      <Console vm={vm} inventory={inventory} kind="screen" />
    </div>
  );
}

function Log({ vm }: { vm: VmDetails }) {
  const query = useQuery<{ text: string }>("log", { vm: idOf(vm) });
  return (
    <Card title="Log of the last run">
      <Loaded query={query}>{({ text }) => (text ? <pre>{text}</pre> : <p class="empty">The log is empty.</p>)}</Loaded>
    </Card>
  );
}

function Page({ vm: row, inventory, tab }: VmProps & { tab?: string }) {
  const details = useQuery<VmDetails>("status", { vm: idOf(row), ...(!isOperator() && { config: true }) });
  const {
    reason: _reason,
    started: _started,
    ha: _ha,
    folder: _folder,
    autostart: _autostart,
    ...lasting
  } = details.data ?? row;
  const vm = { ...lasting, ...row };
  const props = { vm, inventory };
  const alarms = inventory.alarms.filter(
    (alarm) => /^(vm|ha|snapshot)-/.test(alarm.type) && alarm.subject === vm.registered,
  );
  const memory = { ...plots.memory, title: "Host memory", top: vm.memory_bytes ?? 0 };
  return (
    <>
      <Heading title={nameOf(vm)} state={stateOf(vm, inventory)}>
        <Commands {...props} />
      </Heading>
      <Problem text={vm.error ?? details.error} />
      <Problem kind="warning" text={vm.reason && `Paused: ${vm.reason}`} />
      {alarms.length > 0 && (
        <section class="card">
          <AlarmTable alarms={alarms} inventory={inventory} />
        </section>
      )}
      <Tabs
        base={["vm", idOf(vm)]}
        current={tab}
        tabs={{
          Summary: <Summary {...props} />,
          Screen: <Console {...props} kind="screen" />,
          Serial: <Console {...props} kind="serial" />,
          Load: (
            <Charts
              of={{ vm: idOf(vm) }}
              shown={[plots.cpu, memory, plots.disk, plots.latency, plots.iops, plots.network]}
            />
          ),
          ...(!isOperator() && {
            Settings: <Loaded query={{ data: details.data }}>{() => <Settings {...props} />}</Loaded>,
            Devices: <Loaded query={{ data: details.data }}>{() => <Devices {...props} />}</Loaded>,
            Snapshots: <Snapshots {...props} />,
            Backups: <VmBackups {...props} />,
            Activity: <VmActivity {...props} />,
          }),
          ...(mayRun("host.logs") && { Log: <Log vm={vm} /> }),
        }}
      />
    </>
  );
}

export function VmPage({ inventory, path: [id, tab] }: PageProps) {
  const vm = inventory.vms.find((candidate) => idOf(candidate) === id);
  return vm ? (
    <Page vm={vm} inventory={inventory} tab={tab} />
  ) : (
    <p class="empty">
      “{id}” is not in the inventory. <a href={link("vms")}>Show all VMs</a>
    </p>
  );
}
