// SPDX-License-Identifier: LGPL-2.1-or-later
// The sidebar: the pages, and below them the datastores and VMs.
import { useState } from "preact/hooks";
import { compare, link } from "./format";
import { idOf, type Inventory, nameOf, type PageProps, stateOf, type Vm } from "./inventory";
import { matches, Search, Select } from "./widgets";
import { guestName } from "./wording";

const SHOWN_VMS = 50;
const GROUPING_KEY = "sidebar-groups";
const NO_GROUPS = "No groups";

type Grouping = (vm: Vm, inventory: Inventory) => string | undefined;
const groupings: Record<string, Grouping | undefined> = {
  "By folder": (vm) => vm.folder,
  "By state": stateOf,
  "By host": (vm, { cluster, host }) => (cluster.clustered ? vm.host : host?.name),
  "By datastore": (vm) => /^\[(.*?)\] /.exec(vm.vmx)?.[1],
  "By guest OS": (vm) => guestName(vm.guest_os),
  "By backup job": (vm, { backups }) => backups.get(vm.registered ?? "")?.jobs.join(", "),
};

function groupsOf(vms: Vm[], grouping: Grouping, inventory: Inventory): [string, Vm[]][] {
  const groups = new Map<string, Vm[]>();
  for (const vm of vms) {
    const name = grouping(vm, inventory) || "None";
    if (!groups.has(name)) groups.set(name, []);
    groups.get(name)!.push(vm);
  }
  return [...groups].sort(([a], [b]) => compare(a, b));
}

/** The list is one tab stop; the arrow keys move within it. */
function move(event: KeyboardEvent): void {
  const links = [...(event.currentTarget as HTMLElement).querySelectorAll<HTMLElement>("summary, div > a, [open] > a")];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step || event.target instanceof HTMLSelectElement) return;
  event.preventDefault();
  links[links.indexOf(event.target as HTMLElement) + step]?.focus();
}

export function Navigation({ inventory, path, pages }: PageProps & { pages: { id: string; title?: string }[] }) {
  const [filter, setFilter] = useState("");
  const [groupBy, setGroupBy] = useState(localStorage.getItem(GROUPING_KEY) ?? NO_GROUPS);
  const grouping = groupings[groupBy];
  function regroup(value: string): void {
    localStorage.setItem(GROUPING_KEY, value);
    setGroupBy(value);
  }
  const vms = inventory.vms.filter((vm) => matches(filter, nameOf(vm)));
  const datastores = inventory.datastores.filter((d) => matches(filter, d.name));
  const unseen = inventory.alarms.filter((alarm) => !alarm.acknowledged_by).length;
  const item = (to: string[], text: string, state: string, first: boolean) => (
    <a
      key={link(...to)}
      href={link(...to)}
      title={`${text}: ${state}`}
      data-state={state}
      tabIndex={first ? 0 : -1}
      aria-current={to.every((part, i) => part === path[i]) && "page"}
    >
      {text}
    </a>
  );
  const list = (members: Vm[], first: boolean) => (
    <>
      {members
        .slice(0, SHOWN_VMS)
        .map((vm, i) => item(["vm", idOf(vm)], nameOf(vm), stateOf(vm, inventory), first && !i))}
      {members.length > SHOWN_VMS && <a href={link("vms")} tabIndex={-1}>{`${members.length - SHOWN_VMS} more…`}</a>}
    </>
  );
  const warning = (name: string) =>
    inventory.alarms.find((alarm) => alarm.type === "datastore-space" && alarm.subject === name)?.severity;
  return (
    <div class="tree">
      <nav aria-label="Pages">
        {pages.map(({ id, title }) => (
          <a href={link(id)} aria-current={id === path[0] && "page"}>
            {title}
            {id === "alarms" && unseen > 0 && <b class="badge">{unseen}</b>}
          </a>
        ))}
      </nav>
      <nav aria-label="Inventory" class="objects" onKeyDown={move}>
        <Search label="Find" change={setFilter} />
        {inventory.vms.length > 1 && (
          <Select label="Group VMs" value={groupBy} options={[NO_GROUPS, ...Object.keys(groupings)]} change={regroup} />
        )}
        <div>
          {datastores.map((d, i) => item(["datastore", d.name], d.name, warning(d.name) ?? d.state, !i))}
          {datastores.length > 0 && vms.length > 0 && <hr />}
          {grouping && !filter
            ? groupsOf(vms, grouping, inventory).map(([name, members], i) => (
                <details key={name} open>
                  <summary tabIndex={i || datastores.length ? -1 : 0}>{`${name} (${members.length})`}</summary>
                  {list(members, false)}
                </details>
              ))
            : list(vms, !datastores.length)}
        </div>
      </nav>
    </div>
  );
}
