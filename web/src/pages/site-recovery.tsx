// SPDX-License-Identifier: LGPL-2.1-or-later
// The recovery of a site from a target: the choices, the plan and the result.
import { run, useQuery } from "../api";
import { ask, Check, Choice, filled, Text, type Values } from "../dialog";
import { count, names, newestFirst, time } from "../format";
import { datastoreOptions, type Inventory } from "../inventory";
import { Table } from "../table";
import { Action, Card, Loaded, Problem, State } from "../widgets";
import { reword } from "../wording";
import { addTarget, type Target, useTargets } from "./backup-targets";
import type { Interfaces } from "./interfaces";

interface Config {
  config: string;
  name: string;
  job: string;
  time: number;
  vms: number;
  secrets: boolean;
  own: boolean;
  clustered: boolean;
  datastores: string[];
}
interface Report {
  errors: number;
  items: { kind: string; name: string; state: string; note?: string }[];
}

const recover = async (args: object) => (await run("backup.site.recover", args)) as unknown as Report;

function Address({ optional }: { optional?: boolean }) {
  const links = useQuery<Interfaces>("host.interface.list", {}, Infinity).data?.interfaces;
  if (!links) return null;
  const options = links.flatMap((link) => link.addresses.map((address) => address.split("/")[0]));
  return (
    <Choice
      label="This host's address for cluster traffic"
      name="address"
      options={optional ? [...options, ["", "Create no cluster"]] : options}
      optional={optional}
    />
  );
}

/** What needs attention comes first. */
const RANKS = ["skipped", "failed"];

function Items({ items }: Report) {
  return (
    <Table
      rows={[...items].sort((a, b) => RANKS.indexOf(b.state) - RANKS.indexOf(a.state))}
      empty="The configuration is empty."
      columns={{
        Kind: (item) => item.kind,
        Name: (item) => (
          <span>
            {item.name}
            <small class="line">{reword(item.note ?? "")}</small>
          </span>
        ),
        State: (item) => <State value={item.state} />,
      }}
    />
  );
}

function showResult(report: Report): void {
  const missing = report.items.filter(({ kind, state }) => kind === "VMs" && state === "skipped").length;
  ask({
    title: report.errors ? "The recovery is incomplete" : "The recovery has ended",
    button: "Done",
    body: (
      <>
        <Problem kind="warning" text={missing ? `Not recovered: ${count(missing, "VM")}, listed first.` : ""} />
        <p>
          {report.errors
            ? "Correct the failed items, and recover again."
            : "Next, power on the VMs. Unless this is a rehearsal, let the backup jobs take over, and enable them."}
        </p>
        <Items {...report} />
      </>
    ),
  });
}

async function showPlan(args: object): Promise<void> {
  const plan = await recover({ ...args, dry_run: true });
  ask({
    title: "Recovery plan",
    button: "Recover",
    body: <Items {...plan} />,
    submit: () => recover(args).then(showResult),
  });
}

function argumentsOf(config: Config, values: Values): object {
  const { password, address, dir, vms, bridges, no_secrets, rehearsal, allow_older, replace, at } = values;
  return {
    config: config.config,
    ...filled({ password, address, dir, at }),
    ...(vms && { vms: names(vms) }),
    map_datastore: config.datastores.flatMap((old, i) => (values[`map${i}`] ? `${old}=${values[`map${i}`]}` : [])),
    map_bridge: names(bridges),
    no_secrets: !!no_secrets,
    rehearsal: !!rehearsal,
    allow_older: !!allow_older,
    replace: !!replace,
    thin: "thin" in values,
    no_cluster: address === "",
  };
}

function choose(inventory: Inventory, target: Target, config: Config): void {
  const datastores = datastoreOptions(inventory);
  ask({
    title: `Recover ${config.name}`,
    button: "Show plan",
    body: (
      <>
        <p>Missing settings and VMs are added. Nothing is replaced, unless you choose that below.</p>
        <div class="fields">
          {config.datastores.map((old, i) => (
            <Choice
              label={`Datastore for ${old}`}
              name={`map${i}`}
              options={[["", "The same"], ...datastores.map(([, name]) => name)]}
              optional
            />
          ))}
          <Choice label="Datastore for the rest" name="dir" options={datastores} />
        </div>
        <div class="fields">
          <Text label="Only these VMs" name="vms" hint="all" optional />
          <Text label="Other bridges" name="bridges" hint="br0=br1" optional />
        </div>
        <Text label="Backups up to (UTC)" name="at" hint="YYYY-MM-DD HH:MM" optional />
        <Check label="Take an older backup where the expected one is lost" name="allow_older" />
        <Check label="Replace VMs and settings of a rehearsal or of another date" name="replace" />
        <Check label="Make thick disks thin" name="thin" />
        <Check label="Rehearsal: change nothing that the real site uses" name="rehearsal" />
        {config.clustered && !inventory.cluster?.clustered && <Address optional />}
        {config.secrets && (
          <>
            <Text
              label="Recovery password"
              name="password"
              hint={target.has_password ? "the target's" : ""}
              secret
              optional
            />
            <Check label="Leave out accounts and other secrets" name="no_secrets" />
          </>
        )}
      </>
    ),
    submit: (values) => showPlan({ name: target.name, ...argumentsOf(config, values) }),
  });
}

function adopt(inventory: Inventory): void {
  ask({
    title: "Adopt a cluster",
    button: "Adopt",
    danger: true,
    body: (
      <>
        <p>
          Its former hosts must be powered off. This host becomes the only member, uses the cluster's accounts instead
          of its own, and restarts the protected VMs.
        </p>
        <Choice label="Datastore with the cluster's state" name="dir" options={datastoreOptions(inventory)} />
        <Address />
      </>
    ),
    submit: (values) => run("cluster.adopt", values),
  });
}

const lacksDatastore = (inventory: Inventory) => !datastoreOptions(inventory).length && "Add a datastore first";

function Saved({ inventory, target }: { inventory: Inventory; target: Target }) {
  const query = useQuery<{ configs: Config[] }>("backup.site.list", { name: target.name, all: true });
  return (
    <Card title={`Configurations in ${target.name}`}>
      <Loaded query={query}>
        {({ configs }) => (
          <Table
            rows={newestFirst(configs, (c) => c.config.replace(/\d+$/, ""))}
            empty="No run has saved a configuration here."
            columns={{
              Site: (c) => (c.own ? `${c.name} (this site)` : c.name),
              Saved: (c) => time(c.time),
              Job: (c) => c.job,
              VMs: (c) => c.vms,
              Secrets: (c) => (c.secrets ? "Encrypted" : "Not saved"),
            }}
            actions={(c) => (
              <Action disabled={lacksDatastore(inventory)} run={() => choose(inventory, target, c)}>
                Recover
              </Action>
            )}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function SiteRecovery({ inventory }: { inventory: Inventory }) {
  const query = useTargets();
  return (
    <>
      <Card
        title="After the loss of a site"
        actions={
          <>
            <Action run={addTarget}>Add target</Action>
            <Action
              disabled={inventory.cluster?.clustered ? "This host is in a cluster" : lacksDatastore(inventory)}
              run={() => adopt(inventory)}
            >
              Adopt cluster
            </Action>
          </>
        }
      >
        <p class="empty">
          Add the target that has the backups, and recover a configuration from it. If only off-site copies are left,
          add an empty target, add their repository under Off-site, and fetch them first. If a cluster has lost only its
          hosts, add its datastores and adopt it.
        </p>
      </Card>
      <Loaded query={query}>
        {({ targets }) => targets.map((target) => <Saved key={target.name} inventory={inventory} target={target} />)}
      </Loaded>
    </>
  );
}
