// SPDX-License-Identifier: LGPL-2.1-or-later
// What the deletion of VMs destroys, keeps and affects, as their hosts say.
import type { ComponentChildren as Children } from "preact";
import { call } from "../api";
import { Items } from "../dialog";
import { count, listOf, size } from "../format";
import { type Inventory, nameOf, refOf, type Vm } from "../inventory";

const PARALLEL = 4;

interface Plan {
  vm: Vm;
  disks: { path: string; bytes: number; kept?: string }[];
  snapshots: number;
  has_clones: boolean;
  victims: string[];
}

export interface Deletion {
  vms: Vm[];
  /** The names of those that stay, with the reason. */
  spared: string[];
  consequences: Children;
  /** For each VM, what the user is told.  Its host refuses to destroy more. */
  victims: Record<string, string[]>;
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

const withVms = (name: string, vms: Vm[]): string => `${name}: ${listOf(vms.map(nameOf))}`;

async function schedulesOf(vms: Vm[]): Promise<string[]> {
  const args = { vms: vms.flatMap((vm) => vm.uid ?? []) };
  if (!args.vms.length) return [];
  const { schedules } = await call<{ schedules: { name: string; selected_uids: string[] }[] }>("schedule.list", args);
  const among = (uids: string[]) => vms.filter((vm) => uids.includes(refOf(vm)));
  return schedules.map(({ name, selected_uids }) => withVms(name, among(selected_uids)));
}

function jobsOf(vms: Vm[], { backups }: Inventory): string[] {
  const jobs = (vm: Vm) => backups.get(refOf(vm))?.jobs ?? [];
  const selectedBy = (job: string) => vms.filter((vm) => jobs(vm).includes(job));
  return [...new Set(vms.flatMap(jobs))].map((job) => withVms(job, selectedBy(job)));
}

async function describe(plans: Plan[], inventory: Inventory): Promise<Children> {
  const disks = plans.flatMap((plan) => plan.disks);
  const deleted = new Map(disks.filter((disk) => !disk.kept).map((disk) => [disk.path, disk]));
  const kept = disks.filter((disk) => !deleted.has(disk.path));
  const snapshots = plans.filter((plan) => plan.snapshots);
  const doomed = plans.map((plan) => plan.vm);
  const schedules = await schedulesOf(doomed);
  return (
    <>
      <Items label="Disks that are deleted" items={[...deleted.values()].map((d) => `${d.path} (${size(d.bytes)})`)} />
      <Items
        label="Snapshots that are deleted, with their disks"
        items={snapshots.map((plan) => `${count(plan.snapshots, "snapshot")} of ${nameOf(plan.vm)}`)}
      />
      <Items label="Disks that stay" items={[...new Set(kept.map((disk) => `${disk.path}: ${disk.kept}`))]} />
      <Items label="Schedules that lose a VM" items={schedules} />
      <Items label="Backup jobs that lose a VM" items={jobsOf(doomed, inventory)} />
    </>
  );
}

export async function planDeletion(vms: Vm[], inventory: Inventory): Promise<Deletion> {
  const all = await readPlans(vms);
  const plans = all.filter((plan) => !plan.has_clones);
  const bases = all.filter((plan) => plan.has_clones).map((plan) => nameOf(plan.vm));
  if (!plans.length) throw new Error(`Cannot delete ${listOf(bases)}: delete the linked clones first.`);
  return {
    vms: plans.map((plan) => plan.vm),
    spared: bases.map((name) => `${name} (has linked clones)`),
    consequences: await describe(plans, inventory),
    victims: Object.fromEntries(plans.map((plan) => [refOf(plan.vm), plan.victims])),
  };
}
