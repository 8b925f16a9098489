// SPDX-License-Identifier: LGPL-2.1-or-later
// The first page: trouble first, then the host, its storage and its busiest VMs.
import { count, duration, link } from "../format";
import { isRunning, type PageProps, stateOf } from "../inventory";
import { Capacity, Card, Facts, Heading, Meter, State } from "../widgets";
import { AlarmTable } from "./alarms";
import { Charts, plots } from "./charts";
import { CreateActions } from "./create";
import { KvmWarning } from "./host-system";
import { DatastoreTable } from "./storage";
import { VmTable } from "./vms";

const SHOWN_ALARMS = 8;
const SHOWN_VMS = 8;
const TROUBLE = ["crashed", "inaccessible", "invalid", "unknown", "paused"];

export function OverviewPage({ inventory }: PageProps) {
  const { host, vms, alarms, cluster, backups, usage } = inventory;
  const worst = [...alarms].sort((a, b) => Number(b.severity === "critical") - Number(a.severity === "critical"));
  const rank = new Map(
    vms.map((vm) => [vm, TROUBLE.includes(stateOf(vm, inventory)) ? 1e9 : (usage.get(vm.vmx)?.cpu_percent ?? -1)]),
  );
  const guests = vms.filter((vm) => !vm.template);
  const inNoJob = guests.filter((vm) => !backups.get(vm.registered ?? "")?.jobs.length).length;
  const withoutBackup = guests.filter((vm) => !backups.get(vm.registered ?? "")?.time).length;
  const withoutHa = guests.filter((vm) => !vm.ha).length;
  const online = cluster.hosts.filter((member) => member.state === "online").length;
  return (
    <>
      <Heading title={host?.name ?? "Overview"}>
        {!alarms.length && <State value="no alarms" />}
        <CreateActions inventory={inventory} />
      </Heading>
      <KvmWarning args={{}} />
      {alarms.length > 0 && (
        <Card title={count(alarms.length, "alarm")} actions={<a href={link("alarms")}>All alarms</a>}>
          <AlarmTable alarms={worst.slice(0, SHOWN_ALARMS)} inventory={inventory} />
        </Card>
      )}
      {host && (
        <section class="card">
          <Facts
            of={{
              CPU: (
                <Meter
                  part={(host.cpu_percent ?? 0) / 100}
                >{`${Math.round(host.cpu_percent ?? 0)}% of ${host.cpus}`}</Meter>
              ),
              Memory: <Capacity total={host.memory_bytes} free={host.memory_available_bytes} />,
              VMs: <a href={link("vms")}>{`${vms.filter(isRunning).length} of ${vms.length} running`}</a>,
              Backups: vms.length > 0 && (
                <a href={link("backups")}>
                  {inNoJob ? `${count(inNoJob, "VM")} in no job` : "All VMs are in a job"}
                  {withoutBackup > 0 && `, ${withoutBackup} without a backup`}
                </a>
              ),
              HA: guests.length > 0 && (
                <a href={link(cluster.clustered ? "vms" : "cluster")}>
                  {withoutHa ? `${count(withoutHa, "VM")} without HA` : "All VMs are protected"}
                </a>
              ),
              Hosts: cluster.clustered && <a href={link("cluster")}>{`${online} of ${cluster.hosts.length} online`}</a>,
              Uptime: duration(host.uptime_s),
            }}
          />
        </section>
      )}
      <Card title="Datastores">
        <DatastoreTable inventory={inventory} />
      </Card>
      <Card
        title={vms.length > SHOWN_VMS ? "VMs in trouble, and the busiest" : "Virtual machines"}
        actions={<a href={link("vms")}>All VMs</a>}
      >
        <VmTable inventory={inventory} vms={[...vms].sort((a, b) => rank.get(b)! - rank.get(a)!).slice(0, SHOWN_VMS)} />
      </Card>
      <Charts of={{}} shown={[plots.cpu, { ...plots.memory, top: host?.memory_bytes ?? 0 }]} />
    </>
  );
}
