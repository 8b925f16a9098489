// SPDX-License-Identifier: LGPL-2.1-or-later
// The sidebar: the search, and the inventory tree in one of its views.
import { useMemo, useState } from "preact/hooks";
import { isAdmin, isOperator } from "./api";
import { hostsOf, hostState, type Inventory } from "./inventory";
import { arrange, type Node, search, type View, views } from "./nodes";
import { ClusterActions } from "./pages/cluster";
import { DatastoreActions } from "./pages/datastore";
import { FolderActions, moveToFolder } from "./pages/folders";
import { HostActions } from "./pages/host-actions";
import { migrateVms } from "./pages/migrate";
import { NetworkActions } from "./pages/networks";
import { VmMenu } from "./pages/vm-actions";
import { Tree } from "./tree";
import { Search } from "./widgets";

const VIEW_KEY = "tree-view";

function actionsOf(selected: Node[], inventory: Inventory) {
  const [{ kind, name }] = selected;
  const vms = [...new Set(selected.flatMap((node) => node.vm ?? []))];
  if (vms.length) return <VmMenu vms={vms} inventory={inventory} />;
  if (selected.length > 1) return null;
  const Actions = {
    cluster: ClusterActions,
    host: HostActions,
    folder: FolderActions,
    datastore: DatastoreActions,
    network: NetworkActions,
    pool: null,
    vm: null,
  }[kind];
  return Actions && <Actions name={name} inventory={inventory} />;
}

/** Dropping VMs opens the dialog that moves them there. */
function dropAction(dragged: Node[], target: Node, inventory: Inventory): (() => void) | undefined {
  const vms = dragged.flatMap((node) => node.vm ?? []);
  if (!vms.length || !isAdmin()) return undefined;
  if (target.kind === "folder") return () => moveToFolder(vms, target.name);
  if (target.kind === "host") return () => migrateVms(vms, inventory, { host: target.name });
  if (target.kind === "datastore") return () => migrateVms(vms, inventory, { datastore: target.name });
  return undefined;
}

export function Sidebar({ inventory }: { inventory: Inventory }) {
  const [text, setText] = useState("");
  const [chosen, setView] = useState(views.find((name) => name === localStorage.getItem(VIEW_KEY)) ?? views[0]);
  const view = isOperator() ? "VMs" : chosen;
  function choose(next: View): void {
    localStorage.setItem(VIEW_KEY, next);
    setView(next);
  }
  // The load of hosts and the free space of datastores change all the time, but the tree does not show them.
  const { vms, alarms, folders, networks, datastores, cluster } = inventory;
  const states = JSON.stringify([
    cluster.name,
    hostsOf(inventory).map((host) => [host.uid, host.name, hostState(host), host.networks]),
    datastores.map((datastore) => [datastore.name, datastore.state]),
  ]);
  const nodes = useMemo(
    () => (text.trim() ? search(text, inventory) : arrange(view, inventory)),
    [text, view, vms, alarms, folders, networks, states],
  );
  return (
    <nav class="sidebar" aria-label="Inventory">
      <Search label="Find by name, address or tag" change={setText} />
      {!isOperator() && !text.trim() && (
        <div class="views">
          {views.map((name) => (
            <button aria-pressed={name === view} onClick={() => choose(name)}>
              {name}
            </button>
          ))}
        </div>
      )}
      <Tree
        key={text.trim() ? "search" : view}
        nodes={nodes}
        current={location.hash}
        menu={(selected) => actionsOf(selected, inventory)}
        drop={(dragged, target) => dropAction(dragged, target, inventory)}
      />
    </nav>
  );
}
