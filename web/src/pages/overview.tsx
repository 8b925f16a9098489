// SPDX-License-Identifier: LGPL-2.1-or-later
// The first page: the whole site, trouble first.  The figures of one host are on its own page.
import { count, link } from "../format";
import { isRunning, type PageProps, type Vm } from "../inventory";
import { Card, Heading, State } from "../widgets";
import { AlarmTable } from "./alarms";
import { Attention } from "./attention";
import { HostTable, TotalCapacity } from "./capacity";
import { CreateActions } from "./create";
import { KvmWarning } from "./host-system";
import { SitePower } from "./site-power";
import { DatastoreTable } from "./storage";
import { VmTable } from "./vms";

const SHOWN_ALARMS = 8;
const SHOWN_VMS = 8;

/** A cluster that was created without a name is called "cluster". */
const clusterTitle = (name?: string) => (name === "cluster" ? "The cluster" : `Cluster ${name}`);

export function OverviewPage({ inventory }: PageProps) {
  const { host, vms, alarms, cluster, usage } = inventory;
  const worst = [...alarms].sort((a, b) => Number(b.severity === "critical") - Number(a.severity === "critical"));
  const load = (vm: Vm) => usage.get(vm.key)?.cpu_percent ?? 0;
  const busiest = vms.filter(isRunning).sort((a, b) => load(b) - load(a));
  return (
    <>
      <Heading title={cluster.clustered ? clusterTitle(cluster.name) : `Host ${host?.name}`}>
        {!alarms.length && <State value="no alarms" />}
        <CreateActions inventory={inventory} />
        <SitePower />
      </Heading>
      {!cluster.clustered && <KvmWarning args={{}} />}
      <Attention inventory={inventory} />
      {alarms.length > 0 && (
        <Card title={count(alarms.length, "alarm")} actions={<a href={link("alarms")}>All alarms</a>}>
          <AlarmTable alarms={worst.slice(0, SHOWN_ALARMS)} inventory={inventory} />
        </Card>
      )}
      <TotalCapacity inventory={inventory} />
      {cluster.clustered && (
        <Card title="Hosts">
          <HostTable inventory={inventory} />
        </Card>
      )}
      <Card title={cluster.clustered ? `Datastores, as ${host?.name} sees them` : "Datastores"}>
        <DatastoreTable inventory={inventory} />
      </Card>
      <Card title="Busiest VMs" actions={<a href={link("vms")}>All VMs</a>}>
        <VmTable inventory={inventory} vms={busiest.slice(0, SHOWN_VMS)} empty="No VM is running." />
      </Card>
    </>
  );
}
