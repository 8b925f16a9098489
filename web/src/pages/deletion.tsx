// SPDX-License-Identifier: LGPL-2.1-or-later
// What the deletion of VMs destroys, and what it keeps, as their hosts say.
import type { ComponentChildren as Children } from "preact";
import { call } from "../api";
import { Items } from "../dialog";
import { count, size } from "../format";
import { nameOf, refOf, type Vm } from "../inventory";

const PARALLEL = 4;

interface Plan {
  vm: Vm;
  disks: { path: string; bytes: number; kept?: string }[];
  snapshots: number;
  has_clones: boolean;
}

async function readPlans(vms: Vm[]): Promise<Plan[]> {
  const together = vms.flatMap((vm) => vm.uid ?? []);
  async function read(vm: Vm): Promise<Plan> {
    const plan = await call<Plan>("delete.plan", { vm: refOf(vm), vms: together }).catch(({ message }) => {
      throw new Error(`Cannot tell what deleting ${nameOf(vm)} would destroy: ${message}`);
    });
    return { ...plan, vm };
  }
  const plans: Plan[] = [];
  while (plans.length < vms.length)
    plans.push(...(await Promise.all(vms.slice(plans.length, plans.length + PARALLEL).map(read))));
  return plans;
}

export async function describeDeletion(vms: Vm[]): Promise<Children> {
  const all = await readPlans(vms);
  const plans = all.filter((plan) => !plan.has_clones);
  const disks = plans.flatMap((plan) => plan.disks);
  const deleted = new Map(disks.filter((disk) => !disk.kept).map((disk) => [disk.path, disk]));
  const kept = disks.filter((disk) => !deleted.has(disk.path));
  const snapshots = plans.filter((plan) => plan.snapshots);
  return (
    <>
      <Items label="Disks that are deleted" items={[...deleted.values()].map((d) => `${d.path} (${size(d.bytes)})`)} />
      <Items
        label="Snapshots that are deleted, with their disks"
        items={snapshots.map((plan) => `${count(plan.snapshots, "snapshot")} of ${nameOf(plan.vm)}`)}
      />
      <Items label="Disks that stay" items={[...new Set(kept.map((disk) => `${disk.path}: ${disk.kept}`))]} />
      <Items
        label="VMs that cannot be deleted before their linked clones"
        items={all.filter((plan) => plan.has_clones).map((plan) => nameOf(plan.vm))}
      />
    </>
  );
}
