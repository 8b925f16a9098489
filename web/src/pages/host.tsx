// SPDX-License-Identifier: LGPL-2.1-or-later
// One host: its VMs, load, storage, interfaces, system and logs.
import { useState } from "preact/hooks";
import { isAdmin, mayRun, useQuery } from "../api";
import { duration } from "../format";
import {
  cpusUsed,
  hostOf,
  hostsOf,
  hostState,
  type Inventory,
  isAbout,
  type Member,
  type PageProps,
  refOfHost,
} from "../inventory";
import { Capacity, Card, Facts, Heading, Loaded, matches, NotFound, Problem, Search, Select, Tabs } from "../widgets";
import { AlarmTable } from "./alarms";
import { CpuUse } from "./capacity";
import { Charts, plots } from "./charts";
import { Health } from "./health";
import { argumentsFor, HostActions } from "./host-actions";
import { HostSystem, KvmWarning } from "./host-system";
import { HostInterfaces } from "./interfaces";
import { OwnNetworks } from "./networks";
import { HostStorage } from "./storage";
import { VmList } from "./vms";

interface HostProps {
  host: Member;
  inventory: Inventory;
}

function Logs({ args }: { args: object }) {
  const [source, setSource] = useState("daemon");
  const [filter, setFilter] = useState("");
  const query = useQuery<{ text: string }>("host.logs", { ...args, source, lines: 1000 }, 30_000);
  const shown = (text: string) =>
    text
      .split("\n")
      .filter((line) => line && matches(filter, line))
      .reverse()
      .join("\n");
  return (
    <Card
      title="Newest first"
      actions={
        <>
          <Search label="Filter lines" change={setFilter} />
          <Select
            label="Log"
            value={source}
            change={setSource}
            options={[
              ["daemon", "Host daemon"],
              ["system", "System"],
            ]}
          />
        </>
      }
    >
      <Loaded query={query}>
        {({ text }) => (shown(text) ? <pre>{shown(text)}</pre> : <p class="empty">No lines.</p>)}
      </Loaded>
    </Card>
  );
}

function Summary({ host, inventory }: HostProps) {
  const online = host.state === "online";
  return (
    <section class="card">
      <Facts
        of={{
          "CPU use of its VMs": online && <CpuUse used={cpusUsed(inventory).get(host.name)} cpus={host.cpus} />,
          Memory: online && <Capacity total={host.memory_bytes} free={host.memory_available_bytes} />,
          Processors: host.cpus && `${host.cpus} × ${host.cpu_mhz} MHz`,
          "Running VMs": online && String(host.vms),
          Uptime: host.local && inventory.host && duration(inventory.host.uptime_s),
          "Cluster address": host.address,
          Version: host.version && `Lunette ${host.version}`,
        }}
      />
    </section>
  );
}

/** The tabs that have to ask the host itself. */
function liveTabs({ host, inventory }: HostProps) {
  const args = argumentsFor(host);
  const memory = { ...plots.memory, top: host.memory_bytes ?? 0 };
  return {
    Load: <Charts of={args} shown={[plots.cpu, memory, plots.disk, plots.latency, plots.iops, plots.network]} />,
    ...(mayRun("storage.list") && { Storage: <HostStorage inventory={inventory} args={args} /> }),
    Networking: (
      <>
        <HostInterfaces args={args} />
        <OwnNetworks inventory={inventory} args={args} />
      </>
    ),
    System: <HostSystem args={args} />,
    ...(mayRun("host.check") && {
      Health: <Health title="Checks of the host's setup" operation="host.check" args={args} />,
    }),
    ...(isAdmin() && { Logs: <Logs args={args} /> }),
  };
}

export function HostPage({ inventory, path: [id, tab] }: PageProps) {
  const host = hostsOf(inventory).find((member) => refOfHost(member) === id);
  if (!host) return <NotFound kind="host" name={id} />;
  const { name } = host;
  const online = host.state === "online";
  const vms = inventory.vms.filter((vm) => hostOf(vm, inventory) === name);
  const alarms = inventory.alarms.filter((alarm) => isAbout(alarm, host.uid, name));
  return (
    <>
      <Heading title={name} icon="host" state={hostState(host)}>
        <HostActions name={name} inventory={inventory} />
      </Heading>
      {online && <KvmWarning args={argumentsFor(host)} />}
      <Problem
        kind="warning"
        text={
          online
            ? ""
            : "The host does not answer. Its VMs that have stopped are listed under the hosts that can start them."
        }
      />
      {alarms.length > 0 && (
        <section class="card">
          <AlarmTable alarms={alarms} inventory={inventory} />
        </section>
      )}
      <Summary host={host} inventory={inventory} />
      <Tabs
        base={["hosts", id]}
        current={tab}
        tabs={{
          VMs: <VmList inventory={inventory} vms={vms} empty="The host has no VMs." />,
          ...(online && liveTabs({ host, inventory })),
        }}
      />
    </>
  );
}

/** The host that serves the console. */
export function LocalHostPage({ inventory, path }: PageProps) {
  const local = hostsOf(inventory).find((host) => host.local);
  return <HostPage inventory={inventory} path={[local ? refOfHost(local) : "", ...path]} />;
}
