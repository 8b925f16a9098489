// SPDX-License-Identifier: LGPL-2.1-or-later
// The frame of the console: login, navigation and the table of pages.
import { type ComponentType, render } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import {
  dismiss,
  isOperator,
  logIn,
  logOut,
  logoutReason,
  mayRun,
  notices,
  notify,
  report,
  type Session,
  session,
  Store,
} from "./api";
import { ContextMenu } from "./context-menu";
import { Dialogs } from "./dialog";
import { isAt, link, readRoute } from "./format";
import { follow, type Inventory, inventory, type PageProps } from "./inventory";
import { AccountsPage } from "./pages/accounts";
import { EventsPage, TaskPane, TasksPage } from "./pages/activity";
import { AlarmsPage } from "./pages/alarms";
import { AuditPage } from "./pages/audit";
import { BackupsPage } from "./pages/backups";
import { ClusterPage } from "./pages/cluster";
import { DatastorePage } from "./pages/datastore";
import { FolderPage } from "./pages/folder";
import { HostPage, LocalHostPage } from "./pages/host";
import { NetworkPage, NetworksPage } from "./pages/networks";
import { OverviewPage } from "./pages/overview";
import { OwnAccountPage } from "./pages/own-account";
import { PoolPage, PoolsPage } from "./pages/pools";
import { BackupFilesPage } from "./pages/restore";
import { SchedulesPage } from "./pages/schedules";
import { StoragePage } from "./pages/storage";
import { TagsPage } from "./pages/tags";
import { TrialPage } from "./pages/trial";
import { UpdatesPage } from "./pages/updates";
import { VmPage } from "./pages/vm";
import { VmsPage } from "./pages/vms";
import { Sidebar } from "./sidebar";
import { Problem } from "./widgets";
import "./main.css";

/** A page with a title is in the menu.  The user must be allowed the operation that it needs. */
interface Page {
  id: string;
  title?: string;
  needs: string;
  view: ComponentType<PageProps>;
  /** It is about the site, so a user who is limited to some VMs does not get it. */
  ofSite?: boolean;
  /** For the page of an object that has an ID: all objects of its kind. */
  objects?: (inventory: Inventory) => { id?: string; name: string }[];
  /** And the page that follows when the object is removed. */
  list?: string;
}

const vmObjects: Page["objects"] = ({ vms }) => vms.map((vm) => ({ id: vm.uid, name: vm.registered ?? vm.vmx }));
const hostObjects: Page["objects"] = ({ cluster }) => cluster.hosts.map(({ uid, name }) => ({ id: uid, name }));
const datastoreObjects: Page["objects"] = ({ datastores }) => datastores.map(({ uuid, name }) => ({ id: uuid, name }));

const pages: Page[] = [
  { id: "", title: "Overview", needs: "host.status", view: OverviewPage, ofSite: true },
  { id: "vms", title: "VMs", needs: "list", view: VmsPage },
  { id: "pools", title: "Pools", needs: "pool.usage", view: PoolsPage },
  { id: "storage", title: "Storage", needs: "datastore.list", view: StoragePage, ofSite: true },
  { id: "networks", title: "Networks", needs: "network.list", view: NetworksPage, ofSite: true },
  { id: "backups", title: "Backups", needs: "backup.list", view: BackupsPage },
  { id: "schedules", title: "Schedules", needs: "schedule.list", view: SchedulesPage },
  { id: "trial", title: "Trial", needs: "trial.status", view: TrialPage },
  { id: "alarms", title: "Alarms", needs: "alarm.list", view: AlarmsPage },
  { id: "cluster", title: "Cluster", needs: "cluster.status", view: ClusterPage, ofSite: true },
  { id: "tags", title: "Tags", needs: "tag.list", view: TagsPage, ofSite: true },
  { id: "accounts", title: "Accounts", needs: "user.list", view: AccountsPage },
  { id: "updates", title: "Updates", needs: "update.status", view: UpdatesPage },
  { id: "tasks", title: "Tasks", needs: "task.list", view: TasksPage },
  { id: "events", title: "Events", needs: "events", view: EventsPage },
  { id: "audit", title: "Audit log", needs: "audit", view: AuditPage },
  { id: "account", needs: "list", view: OwnAccountPage },
  { id: "vm", needs: "status", view: VmPage, objects: vmObjects, list: "vms" },
  { id: "hosts", needs: "host.status", view: HostPage, objects: hostObjects, list: "cluster", ofSite: true },
  { id: "host", needs: "host.status", view: LocalHostPage, ofSite: true },
  { id: "folder", needs: "list", view: FolderPage },
  { id: "pool", needs: "pool.usage", view: PoolPage },
  { id: "folders", needs: "list", view: VmsPage },
  { id: "network", needs: "network.list", view: NetworkPage, ofSite: true },
  {
    id: "datastore",
    needs: "file.list",
    view: DatastorePage,
    objects: datastoreObjects,
    list: "storage",
    ofSite: true,
  },
  { id: "backup", needs: "backup.files", view: BackupFilesPage },
];

const route = new Store(readRoute());

/** Marks the entry of the history, so that a dialog can recognize a return to it. */
const markVisited = (address?: string): void => history.replaceState({ ...history.state, visited: true }, "", address);

/**
 * Returns the path, and the name of its object.  A name in the address is replaced with the ID once, so the page stays
 * with that object, also after a reload.
 */
function useRoute(known?: Inventory): { path: string[]; name?: string } {
  const given = route.use();
  const resolved = useRef<string[] | undefined>(undefined);
  const [kind, ref, ...rest] = given;
  const objects = (known && pages.find(({ id }) => id === kind)?.objects?.(known)) ?? [];
  const byName = resolved.current === given ? undefined : objects.find(({ name }) => name === ref);
  const object = objects.find(({ id }) => id && id === ref) ?? byName;
  const path = object?.id && object.id !== ref ? [kind, object.id, ...rest] : given;
  if (object?.id) resolved.current = path;
  useLayoutEffect(() => {
    if (path === given || !isAt(link(...given))) return;
    markVisited(link(...path));
    route.set(path);
  });
  return { path, name: object?.name ?? ref };
}

/** A move or a restore can replace the row of a VM in two steps. */
const REMOVAL_MS = 2000;

/** Leaves the page of an object that has been removed while it was shown.  Returns whether it is about to. */
function useRemoval(page: Page, id: string | undefined, known?: Inventory): boolean {
  const last = useRef<{ id?: string; name: string } | undefined>(undefined);
  const object = known && page.objects?.(known).find((candidate) => candidate.id && candidate.id === id);
  if (object || last.current?.id !== id) last.current = object;
  const gone = known && !object ? last.current : undefined;
  useEffect(() => {
    if (!gone) return;
    const timer = setTimeout(() => {
      // The user may have left already: the address changes before this effect is cleaned up.
      if (readRoute()[1] !== gone.id) return;
      // This is no "hashchange", so an error stays that the user may not have read.
      markVisited(link(page.list!));
      route.set(readRoute());
      notify(`${gone.name} is no longer in the inventory.`, "warning");
    }, REMOVAL_MS);
    return () => clearTimeout(timer);
  }, [gone]);
  return !!gone;
}

function roleName({ role, owner, grants }: Session): string {
  if (role === "admin") return "administrator";
  if (owner) return "owner";
  if (role !== "operator" || mayRun("pause")) return role;
  return mayRun("start") ? "power control" : grants?.length ? "read-only" : "no role";
}

function Notices() {
  const list = notices.use();
  return (
    <div class="notices">
      {list.map((notice) => (
        <p class={`notice ${notice.kind}`} role="alert">
          {notice.text}
          <button onClick={() => dismiss(notice)}>Dismiss</button>
        </p>
      ))}
    </div>
  );
}

function PageMenu({ shown, current, alarms }: { shown: Page[]; current: Page; alarms?: Inventory["alarms"] }) {
  const unseen = alarms?.filter((alarm) => !alarm.acknowledged_by).length ?? 0;
  return (
    <nav class="pages" aria-label="Pages">
      {shown.map((page) => (
        <a href={link(page.id)} aria-current={page === current && "page"}>
          {page.title}
          {page.id === "alarms" && unseen > 0 && <b class="badge">{unseen}</b>}
        </a>
      ))}
    </nav>
  );
}

const NO_QUORUM = "This host has no quorum. HA, DRS and schedules wait, and the cluster's settings cannot be changed.";

function Frame({ account }: { account: Session }) {
  const query = inventory.use();
  const { path, name } = useRoute(query.data);
  const [menu, setMenu] = useState(false);
  const allowed = pages.filter((page) => mayRun(page.needs) && !(page.ofSite && isOperator()));
  const page = allowed.find(({ id }) => id === path[0]) ?? allowed[0];
  const critical = query.data?.alarms.some((alarm) => alarm.severity === "critical" && !alarm.acknowledged_by);
  const isLeaving = useRemoval(page, path[1], query.data);
  useEffect(() => void follow(), [account]);
  useEffect(() => {
    const title = [page.title ?? name, query.data?.host?.name, "Lunette"].filter(Boolean).join(" – ");
    document.title = critical ? `⚠ ${title}` : title;
  });
  useEffect(() => {
    setMenu(false);
    if (!document.activeElement?.closest(".tree")) document.querySelector("main")!.focus();
  }, [path[0], path[1]]);
  return (
    <div class={["frame", menu && "menu-open", query.error && "disconnected"].filter(Boolean).join(" ")}>
      <header>
        <button class="narrow-only" aria-expanded={menu} onClick={() => setMenu(!menu)}>
          Menu
        </button>
        <b class="brand">
          <img src="/ui/icon.svg" alt="" />
          Lunette
        </b>
        <span class="wide-only">
          {account.user} ({roleName(account)})
        </span>
        <button onClick={() => location.assign("#/account")}>My account</button>
        <button onClick={() => logOut().catch(report)}>Log out</button>
      </header>
      <PageMenu shown={allowed.filter(({ title }) => title)} current={page} alarms={query.data?.alarms} />
      {query.data && <Sidebar inventory={query.data} />}
      <main tabIndex={-1} key={page.id}>
        <Problem text={query.error} />
        {query.data?.cluster.clustered && !query.data.cluster.quorum && <Problem text={NO_QUORUM} />}
        {query.data && !isLeaving ? (
          <page.view key={page.title ? "" : path[1]} inventory={query.data} path={path.slice(1)} />
        ) : (
          !query.error && <p class="empty">Loading…</p>
        )}
      </main>
      <Notices />
      {query.data && <TaskPane inventory={query.data} />}
      <ContextMenu />
      <Dialogs />
    </div>
  );
}

function Login() {
  const [error, setError] = useState("");
  const [needsCode, setNeedsCode] = useState(false);
  function refused({ message }: Error): void {
    if (!needsCode && message.includes("one-time code")) setNeedsCode(true);
    else setError(message);
  }
  useEffect(() => document.querySelector<HTMLElement>("[name=code]")?.focus(), [needsCode]);
  function submit(event: Event): void {
    event.preventDefault();
    setError("");
    logIn(Object.fromEntries(new FormData(event.target as HTMLFormElement))).catch(refused);
  }
  return (
    <main class="entrance">
      <form class="card login" onSubmit={submit}>
        <h1 class="brand">
          <img src="/ui/icon.svg" alt="" />
          Lunette
        </h1>
        <label>
          User name
          <input name="user" autocomplete="username" required autofocus />
        </label>
        <label>
          Password
          <input name="password" type="password" autocomplete="current-password" required />
        </label>
        {needsCode && (
          <label>
            One-time code
            <input name="code" inputMode="numeric" autocomplete="one-time-code" />
          </label>
        )}
        <Problem text={error} />
        <Problem kind="warning" text={logoutReason.use()} />
        <button class="primary">Log in</button>
        <a href="/ui/licenses.txt">Third-party licenses</a>
      </form>
    </main>
  );
}

function App() {
  const current = session.use();
  if (current === undefined) return <p class="empty">Loading…</p>;
  return current ? <Frame account={current} /> : <Login />;
}

addEventListener("hashchange", () => {
  notices.set(notices.value.filter((notice) => notice.kind === "warning"));
  markVisited();
  route.set(readRoute());
});
markVisited();
logIn().catch(() => session.set(null));
render(<App />, document.getElementById("app")!);
