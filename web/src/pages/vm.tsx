// SPDX-License-Identifier: LGPL-2.1-or-later
import { run } from "../api";
import { ask, Choice, confirmRun, Text } from "../dialog";
import { size, time } from "../format";
import { idOf, isRunning, isWritable, nameOf, type PageProps, type VmProps } from "../inventory";
import { Action, Facts, Heading, Problem, Tabs } from "../widgets";
import { Charts } from "./charts";
import { Console } from "./console";
import { Settings } from "./settings";
import { Snapshots } from "./snapshots";

const UNSAVED = "The guest does not shut down, so unsaved data is lost.";

/** A command with a warning needs confirmation. */
const commands: {
  label: string;
  states: string[];
  operation: string;
  args?: object;
  warning?: string;
  kind?: "primary" | "danger";
}[] = [
  { label: "Power on", states: ["off"], operation: "start", kind: "primary" },
  { label: "Resume", states: ["paused", "suspended"], operation: "resume", kind: "primary" },
  { label: "Shut down", states: ["on"], operation: "stop", warning: "The guest is asked to shut down." },
  { label: "Restart", states: ["on"], operation: "reboot", warning: "The guest is asked to restart." },
  { label: "Suspend", states: ["on", "paused"], operation: "suspend" },
  { label: "Reset", states: ["on"], operation: "reset", warning: UNSAVED, kind: "danger" },
  {
    label: "Power off",
    states: ["on", "paused", "suspended", "unknown"],
    operation: "stop",
    args: { hard: true },
    warning: UNSAVED,
    kind: "danger",
  },
  {
    label: "Unregister",
    states: ["off", "invalid", "inaccessible"],
    operation: "unregister",
    warning: "The VM leaves the inventory. Its files stay.",
  },
  {
    label: "Delete",
    states: ["off"],
    operation: "delete",
    warning: "The VM, its disks and its snapshots are permanently deleted.",
    kind: "danger",
  },
];

function Commands({ vm, inventory }: VmProps) {
  const target = { vm: idOf(vm) };
  const datastores = inventory.datastores
    .filter(isWritable)
    .map((d): [string, string] => [`[${d.name}]`, `Datastore ${d.name}`]);
  const hosts = inventory.members
    .filter((h) => isRunning(vm) && h.name !== vm.host && !h.maintenance)
    .map((h): [string, string] => [h.name, `Host ${h.name}`]);
  const destinations = [...hosts, ...datastores.filter(([path]) => !vm.vmx.startsWith(path))];
  const migrate = () =>
    ask({
      title: `Migrate ${nameOf(vm)}`,
      button: "Migrate",
      body: <Choice label="Destination" name="to" options={destinations} />,
      submit: ({ to }) =>
        to.startsWith("[") ? run("move", { ...target, dir: to }) : run("migrate", { ...target, host: to }),
    });
  const clone = () =>
    ask({
      title: `Clone ${nameOf(vm)}`,
      button: "Clone",
      body: (
        <>
          <Text label="Name" name="name" />
          <Choice label="Destination" name="dir" options={datastores} />
        </>
      ),
      submit: (values) => run("clone", { ...target, ...values, register: true }),
    });
  return (
    <>
      {commands
        .filter((command) => command.states.includes(vm.state))
        .map(({ label, operation, args, warning, kind }) => (
          <Action
            key={label}
            kind={kind}
            run={() =>
              warning
                ? confirmRun(label, nameOf(vm), warning, operation, { ...target, ...args })
                : run(operation, target)
            }
          >
            {label}
          </Action>
        ))}
      <Action run={clone}>Clone</Action>
      <Action disabled={!destinations.length} run={migrate}>
        Migrate
      </Action>
    </>
  );
}

function Summary({ vm, inventory }: VmProps) {
  return (
    <>
      <section class="card">
        <Facts
          of={{
            "Guest OS": vm.guest_os,
            Hardware: vm.cpus && `${vm.cpus} vCPU, ${size(vm.memory_bytes)}`,
            Host: vm.host,
            "Running since": time(vm.started),
            "IP addresses": vm.ip_addresses?.join(", "),
            Configuration: vm.vmx,
            Notes: vm.annotation,
          }}
        />
      </section>
      {isRunning(vm) && <Charts vm={vm} />}
      <Console vm={vm} inventory={inventory} kind="screen" />
    </>
  );
}

export function VmPage({ inventory, path: [id, tab] }: PageProps) {
  const vm = inventory.vms.find((candidate) => idOf(candidate) === id);
  if (!vm)
    return (
      <p class="empty">
        “{id}” is not in the inventory. <a href="#/">Go to the overview</a>
      </p>
    );
  const props = { vm, inventory };
  return (
    <>
      <Heading title={nameOf(vm)} state={vm.state}>
        <Commands {...props} />
      </Heading>
      <Problem text={vm.error ?? (vm.reason && `Paused: ${vm.reason}`)} />
      <Tabs
        base={["vm", id]}
        current={tab}
        tabs={{
          Summary: <Summary {...props} />,
          Screen: <Console {...props} kind="screen" />,
          Serial: <Console {...props} kind="serial" />,
          Settings: <Settings {...props} />,
          Snapshots: <Snapshots {...props} />,
        }}
      />
    </>
  );
}
