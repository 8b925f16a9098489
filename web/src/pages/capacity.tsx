// SPDX-License-Identifier: LGPL-2.1-or-later
// What the hosts have and use, each and together.
import { count, link } from "../format";
import { cpusUsed, hostsOf, hostState, type Inventory, isRunning, type Member, refOfHost } from "../inventory";
import { Table } from "../table";
import { Capacity, Card, Facts, Meter, State } from "../widgets";
import { HostActions, MaintenanceAction } from "./host-actions";

export function CpuUse({ used = 0, cpus = 1 }: { used?: number; cpus?: number }) {
  return <Meter part={used / cpus}>{`${Math.round((100 * used) / cpus)}% of ${count(cpus, "CPU")}`}</Meter>;
}

function sum<T>(rows: T[], value: (row: T) => number | undefined): number {
  return rows.reduce((total, row) => total + (value(row) ?? 0), 0);
}

export function TotalCapacity({ inventory }: { inventory: Inventory }) {
  const hosts = hostsOf(inventory).filter((host) => host.state === "online");
  const datastores = inventory.datastores.filter((d) => d.capacity_bytes);
  const used = cpusUsed(inventory);
  const guests = inventory.vms.filter((vm) => !vm.template);
  const scope = hosts.length === 1 ? hosts[0].name : `the ${hosts.length} hosts that are online`;
  return (
    <Card title={`Capacity of ${scope}`}>
      <Facts
        of={{
          "CPU use of the VMs": <CpuUse used={sum(hosts, (h) => used.get(h.name))} cpus={sum(hosts, (h) => h.cpus)} />,
          Memory: (
            <Capacity total={sum(hosts, (h) => h.memory_bytes)} free={sum(hosts, (h) => h.memory_available_bytes)} />
          ),
          [`Space on ${count(datastores.length, "datastore")}`]: datastores.length > 0 && (
            <Capacity total={sum(datastores, (d) => d.capacity_bytes)} free={sum(datastores, (d) => d.free_bytes)} />
          ),
          "VMs, without templates": (
            <a href={link("vms")}>{`${guests.filter(isRunning).length} of ${guests.length} running`}</a>
          ),
        }}
      />
    </Card>
  );
}

export function HostTable({ inventory, withActions }: { inventory: Inventory; withActions?: boolean }) {
  const used = cpusUsed(inventory);
  const isOnline = (host: Member) => host.state === "online";
  return (
    <Table
      rows={hostsOf(inventory)}
      empty=""
      columns={{
        Name: (h) => (
          <span>
            <a href={link("hosts", refOfHost(h))}>{h.name}</a>
            <small class="line">
              {[h.address, h.local && "serves this console", h.coordinator && "coordinator"]
                .filter(Boolean)
                .join(" · ")}
            </small>
          </span>
        ),
        State: (h) => <State value={hostState(h)} />,
        "CPU use of its VMs": (h) => isOnline(h) && <CpuUse used={used.get(h.name)} cpus={h.cpus} />,
        Memory: (h) => isOnline(h) && <Capacity total={h.memory_bytes} free={h.memory_available_bytes} />,
        "Running VMs": (h) => h.vms,
      }}
      actions={withActions ? (h) => <MaintenanceAction host={h} inventory={inventory} /> : undefined}
      menu={(h) => <HostActions name={h.name} inventory={inventory} />}
    />
  );
}
