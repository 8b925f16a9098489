// SPDX-License-Identifier: LGPL-2.1-or-later
// The sidebar: the pages, and below them the datastores and VMs.
import { useState } from "preact/hooks";
import { link } from "./format";
import { idOf, nameOf, type PageProps, stateOf } from "./inventory";
import { matches, Search } from "./widgets";

const SHOWN_VMS = 50;

/** The list is one tab stop; the arrow keys move within it. */
function move(event: KeyboardEvent): void {
  const links = [...(event.currentTarget as HTMLElement).querySelectorAll("a")];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;
  event.preventDefault();
  links[links.indexOf(event.target as HTMLAnchorElement) + step]?.focus();
}

export function Navigation({ inventory, path, pages }: PageProps & { pages: { id: string; title?: string }[] }) {
  const [filter, setFilter] = useState("");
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
        <div>
          {datastores.map((d, i) => item(["datastore", d.name], d.name, warning(d.name) ?? d.state, !i))}
          {datastores.length > 0 && vms.length > 0 && <hr />}
          {vms
            .slice(0, SHOWN_VMS)
            .map((vm, i) => item(["vm", idOf(vm)], nameOf(vm), stateOf(vm, inventory), !i && !datastores.length))}
          {vms.length > SHOWN_VMS && <a href={link("vms")} tabIndex={-1}>{`${vms.length - SHOWN_VMS} more…`}</a>}
        </div>
      </nav>
    </div>
  );
}
