// SPDX-License-Identifier: LGPL-2.1-or-later
import { isAdmin, isOperator, mayRun, useQuery } from "../api";
import { ago, count, link, size, time } from "../format";
import {
  datastoresOf,
  isAbout,
  isRunning,
  mayRunOn,
  nameOf,
  type PageProps,
  refOf,
  refOfHostNamed,
  stateOf,
  type Vm,
  type VmDetails,
  type VmProps,
} from "../inventory";
import { Action, Card, Facts, Heading, Loaded, Menu, NotFound, Problem, Tabs } from "../widgets";
import { guestName } from "../wording";
import { VmActivity } from "./activity";
import { AlarmTable } from "./alarms";
import { Charts, plots } from "./charts";
import { Console } from "./console";
import { cloneVm } from "./create";
import { Devices } from "./devices";
import { VmHealth } from "./health";
import { commands } from "./power";
import { VmBackups } from "./restore";
import { Settings } from "./settings";
import { Snapshots } from "./snapshots";
import { CommandButton, InventoryItems, PowerItems } from "./vm-actions";

function Commands({ vm, inventory }: VmProps) {
  const props = { vms: [vm], inventory };
  const main = commands.find(
    (command) => command.states.includes(stateOf(vm, inventory)) && mayRunOn(command.operation, vm),
  );
  // The main button has no key, so that it keeps the focus when the state changes.
  return (
    <>
      {main && <CommandButton command={main} {...props} />}
      {vm.template && mayRunOn("clone", vm) && (
        <Action kind="primary" needs="clone" run={() => cloneVm(vm, inventory)}>
          New VM from template
        </Action>
      )}
      <Menu title="Power">
        <PowerItems except={main} {...props} />
      </Menu>
      <Menu title="More">
        <InventoryItems {...props} />
      </Menu>
    </>
  );
}

/** May the user see the VM's settings, snapshots and backups? */
const hasDetails = (vm: Vm): boolean => !isOperator() || vm.access === "owner";

/** Links to the pages of objects of one kind. */
function links(page: string, names: (string | undefined)[], refOfName = (name: string) => name) {
  const known = [...new Set(names)].flatMap((name) => name ?? []);
  if (isOperator()) return known.join(", ");
  return known.length > 0 && known.map((name, i) => [i > 0 && ", ", <a href={link(page, refOfName(name))}>{name}</a>]);
}

function Summary({ vm, inventory }: VmProps) {
  const snapshots = useQuery<{ snapshots: object[] }>("snapshot.list", { vm: refOf(vm), partial: true }).data
    ?.snapshots;
  const disks = vm.drives?.filter((drive) => drive.kind === "disk") ?? [];
  const backup = inventory.backups.get(refOf(vm));
  const usage = inventory.usage.get(vm.key);
  const tab = (name: string, text: string) =>
    hasDetails(vm) ? <a href={link("vm", refOf(vm), name)}>{text}</a> : text;
  return (
    <div class="summary">
      <section class="card">
        <Facts
          of={{
            "Guest OS": guestName(vm.guest_os),
            Hardware: vm.cpus && `${count(vm.cpus, "vCPU")}, ${size(vm.memory_bytes)}`,
            "CPU use": usage && `${Math.round(usage.cpu_percent / (vm.cpus ?? 1))}%`,
            Host: inventory.cluster.clustered && links("hosts", [vm.host], (name) => refOfHostNamed(name, inventory)),
            Folder: links("folder", [vm.folder]),
            Pool: links("pool", [vm.pool]),
            Tags: vm.tags?.join(", "),
            HA:
              inventory.cluster.clustered &&
              !vm.template &&
              tab("Settings", vm.ha ? `Protected, ${vm.ha.priority} priority` : "Not protected"),
            Disks: disks.map((disk) => size(disk.bytes)).join(", "),
            Datastores: links("datastore", datastoresOf(vm)),
            Networks: links("network", vm.networks ?? []),
            Disconnected: vm.nics?.flatMap((nic) => (nic.connected ? [] : nic.node)).join(", "),
            "IP addresses": vm.ip_addresses?.join(", "),
            "Guest service":
              isRunning(vm) &&
              (vm.agent ? "QEMU guest agent" : vm.guest_service ? "VMware Tools" : "None: backups are not quiesced"),
            "Running since": time(vm.started),
            "Last exit": vm.last_exit && [vm.last_exit.reason, vm.last_exit.detail].filter(Boolean).join(": "),
            Snapshots: snapshots && tab("Snapshots", String(snapshots.length || "None")),
            "Last good backup":
              hasDetails(vm) &&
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

/** The supervisor's log has paths of the host, so others get that of the serial port. */
function Log({ vm }: { vm: VmDetails }) {
  const query = useQuery<{ text: string }>("log", { vm: refOf(vm), serial: !isAdmin() });
  return (
    <Card title={isAdmin() ? "Log of the last run" : "Serial output of the last run"}>
      <Loaded query={query}>{({ text }) => (text ? <pre>{text}</pre> : <p class="empty">The log is empty.</p>)}</Loaded>
    </Card>
  );
}

function Page({ vm: row, inventory, tab }: VmProps & { tab?: string }) {
  const details = useQuery<VmDetails>("status", { vm: refOf(row), ...(hasDetails(row) && { config: true }) });
  const {
    reason: _reason,
    started: _started,
    ha: _ha,
    folder: _folder,
    autostart: _autostart,
    tags: _tags,
    lost: _lost,
    guest_service: _service,
    ...lasting
  } = details.data ?? row;
  const vm = { ...lasting, ...row };
  const props = { vm, inventory };
  const alarms = inventory.alarms.filter(
    (alarm) => /^(vm|ha|snapshot)-/.test(alarm.type) && isAbout(alarm, vm.uid, vm.registered),
  );
  const memory = { ...plots.memory, title: "Host memory", top: vm.memory_bytes ?? 0 };
  return (
    <>
      <Heading title={nameOf(vm)} icon="vm" state={stateOf(vm, inventory)}>
        <Commands {...props} />
      </Heading>
      <Problem text={vm.error ?? details.error} />
      <Problem kind="warning" text={vm.reason && `Paused: ${vm.reason}`} />
      <Problem
        text={
          stateOf(vm, inventory) === "lost" ? "The VM has stopped with its host. Power it on, or choose Leave off." : ""
        }
      />
      {alarms.length > 0 && (
        <section class="card">
          <AlarmTable alarms={alarms} inventory={inventory} />
        </section>
      )}
      <Tabs
        base={["vm", refOf(vm)]}
        current={tab}
        tabs={{
          Summary: <Summary {...props} />,
          Screen: <Console {...props} kind="screen" />,
          Serial: <Console {...props} kind="serial" />,
          ...(mayRun("history") && {
            Load: (
              <Charts
                of={{ vm: refOf(vm) }}
                shown={[plots.cpu, memory, plots.disk, plots.latency, plots.iops, plots.network]}
              />
            ),
          }),
          ...(hasDetails(vm) && {
            Settings: <Loaded query={{ data: details.data }}>{() => <Settings {...props} />}</Loaded>,
            Devices: <Loaded query={{ data: details.data }}>{() => <Devices {...props} />}</Loaded>,
            Snapshots: <Snapshots {...props} />,
            Backups: <VmBackups {...props} />,
            ...(mayRun("check") && { Health: <VmHealth vm={vm} /> }),
            Activity: <VmActivity {...props} />,
          }),
          ...(mayRunOn("log", vm) && { Log: <Log vm={vm} /> }),
        }}
      />
    </>
  );
}

export function VmPage({ inventory, path: [id, tab] }: PageProps) {
  const vm = inventory.vms.find((candidate) => refOf(candidate) === id);
  return vm ? <Page vm={vm} inventory={inventory} tab={tab} /> : <NotFound kind="VM" name={id} />;
}
