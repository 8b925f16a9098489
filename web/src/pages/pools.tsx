// SPDX-License-Identifier: LGPL-2.1-or-later
// Resource pools, with their shares, limits and quotas.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Grant, isOperator, run, useQuery } from "../api";
import {
  ask,
  changesOf,
  Check,
  chosen,
  confirmRun,
  Count,
  FieldError,
  saveChanges,
  Several,
  Text,
  type Values,
} from "../dialog";
import { GIB, isAt, link, MIB, size } from "../format";
import { type Inventory, nameOf, type PageProps } from "../inventory";
import { parentFolder } from "../nodes";
import { Table } from "../table";
import { Action, Card, Facts, Heading, Loaded, Meter, NotFound } from "../widgets";
import { isBelow, PoolChoice } from "./places";
import { VmList } from "./vms";

type Resource = "cpu" | "memory";
interface Pool {
  name: string;
  /** A change that has it is refused if the name has gone to another pool. */
  id?: number;
  /** Missing for a pool that only leads to a VM of the user. */
  allocation?: Record<string, string | number | boolean>;
  cpu?: { used_mhz: number; entitled_mhz: number };
  memory?: { used_mb: number; entitled_mb: number };
}
type Amount = "cpus" | "memory_bytes" | "disk_bytes" | "snapshots";
type Amounts = Partial<Record<Amount, number>>;
interface Usage extends Amounts {
  name: string;
  id?: number;
  quota?: Amounts & { datastores?: string[]; networks?: string[]; templates?: string[] };
}

/** "unit" is that of the field, and "argumentUnit" that of the operation. */
const AMOUNTS: { title: string; member: Amount; argument: string; unit: number; argumentUnit: number }[] = [
  { title: "vCPUs", member: "cpus", argument: "cpus", unit: 1, argumentUnit: 1 },
  { title: "Memory", member: "memory_bytes", argument: "memory", unit: MIB, argumentUnit: MIB },
  { title: "Disk space", member: "disk_bytes", argument: "disk", unit: GIB, argumentUnit: 1 },
  { title: "Snapshots", member: "snapshots", argument: "snapshots", unit: 1, argumentUnit: 1 },
];
const RESOURCES: [Resource, string, string][] = [
  ["cpu", "CPU", "MHz"],
  ["memory", "Memory", "MiB"],
];
const UNITS: Record<number, string> = { [MIB]: " (MiB)", [GIB]: " (GiB)" };
const LISTS = ["datastores", "networks"] as const;

const poolLink = (path: string): string => link("pool", path);
const join = (parent: string | undefined, name: string): string => (parent ? `${parent}/${name}` : name);

// Shares, reservations and limits.

const SHARES_HELP = (
  <small>Shares are low, normal, high or a number. They count against the pools and VMs beside it.</small>
);

function AllocationFields({ allocation = {} }: { allocation?: Pool["allocation"] }) {
  const field = (name: string) => ({ name, value: String(allocation[name] || ""), optional: true });
  return RESOURCES.map(([resource, title, unit]) => (
    <>
      <div class="fields">
        <Text label={`${title} shares`} {...field(`${resource}_shares`)} hint="normal" />
        <Count label={`${title} reservation (${unit})`} {...field(`${resource}_reservation`)} hint="none" min={0} />
        <Count label={`${title} limit (${unit})`} {...field(`${resource}_limit`)} hint="none" min={0} />
      </div>
      <Check
        label={`Reserve more ${resource === "cpu" ? "CPU time" : "memory"} from the pool above if needed`}
        name={`${resource}_expandable`}
        checked={allocation[`${resource}_expandable`] !== false}
      />
    </>
  ));
}

const allocationArgs = (values: Values): object =>
  Object.fromEntries(
    RESOURCES.flatMap(([resource]) => [
      [`${resource}_shares`, values[`${resource}_shares`] || "normal"],
      [`${resource}_reservation`, Number(values[`${resource}_reservation`])],
      [`${resource}_limit`, Number(values[`${resource}_limit`])],
      [`${resource}_expandable`, `${resource}_expandable` in values],
    ]),
  );

const amountOf = (resource: Resource, amount: number): string =>
  resource === "cpu" ? `${amount} MHz` : size(amount * MIB);

function describeAllocation({ allocation }: Pool, resource: Resource): string | undefined {
  if (!allocation) return undefined;
  const [reservation, limit] = [allocation[`${resource}_reservation`], allocation[`${resource}_limit`]];
  return [
    `${allocation[`${resource}_shares`]} shares`,
    reservation && `${amountOf(resource, Number(reservation))} reserved`,
    limit && `at most ${amountOf(resource, Number(limit))}`,
  ]
    .filter(Boolean)
    .join(", ");
}

function addPool(parent = ""): void {
  ask({
    title: parent ? `New pool in ${parent}` : "New pool",
    button: "Add",
    body: (
      <>
        <Text label="Name" name="name" />
        <AllocationFields />
        {SHARES_HELP}
      </>
    ),
    submit: (values) => run("pool.add", { name: join(parent, values.name), ...allocationArgs(values) }),
  });
}

function editAllocation({ name, id, allocation }: Pool): void {
  ask({
    title: `Resources of ${name}`,
    button: "Save",
    body: (
      <>
        <AllocationFields allocation={allocation} />
        {SHARES_HELP}
      </>
    ),
    submit: saveChanges("pool.set", { name, id }, allocationArgs),
  });
}

// Quotas.

function AllowedList({ name, options, values }: { name: string; options: string[]; values?: string[] }) {
  const [limited, setLimited] = useState(!!values);
  return (
    <>
      <label class="check">
        <input type="checkbox" checked={limited} onChange={() => setLimited(!limited)} />
        {`Allow only some ${name}`}
      </label>
      {limited && <Several label={`Allowed ${name}`} name={name} options={options} values={values} />}
    </>
  );
}

/** A limit that is absent is null. */
function quotaOf(values: Values): Record<string, number | string[] | null> {
  const amounts = AMOUNTS.map(({ argument, unit, argumentUnit }) => {
    if (!values[argument].trim()) return [argument, null];
    const amount = Number(values[argument].replace(",", "."));
    if (!(amount >= 0)) throw new FieldError(argument, `"${values[argument]}" is not a number.`);
    if (unit === 1 && !Number.isInteger(amount)) throw new FieldError(argument, "Enter a whole number.");
    return [argument, Math.round((amount * unit) / argumentUnit)];
  });
  const lists = LISTS.map((name) => [name, name in values ? chosen(values[name]) : null]);
  return Object.fromEntries([...amounts, ...lists, ["templates", chosen(values.templates)]]);
}

function editQuota({ name, id, quota = {} }: Usage, inventory: Inventory): void {
  const templates = inventory.vms.filter((vm) => vm.template).map(nameOf);
  ask({
    title: `Quota of ${name}`,
    button: "Save",
    body: (
      <>
        <p>The quota counts what the VMs in and below the pool have, whether they run or not.</p>
        <div class="fields">
          {AMOUNTS.map(({ title, member, argument, unit }) => (
            <Text
              label={`${title}${UNITS[unit] ?? ""}`}
              name={argument}
              value={quota[member] === undefined ? "" : Number((quota[member] / unit).toFixed(3))}
              hint="unlimited"
              optional
            />
          ))}
        </div>
        {LISTS.map((list) => (
          <AllowedList name={list} options={inventory[list].map((item) => item.name)} values={quota[list]} />
        ))}
        {!!(templates.length || quota.templates) && (
          <Several
            label="Templates that its owners may clone"
            name="templates"
            options={templates}
            values={quota.templates}
          />
        )}
      </>
    ),
    async submit(values, _files, _transfer, initial) {
      const changes = Object.entries(changesOf(quotaOf(values), quotaOf(initial)) ?? {});
      const unlimited = changes.flatMap(([option, value]) => (value === null ? option : []));
      const given = Object.fromEntries(changes.filter(([, value]) => value !== null));
      if (changes.length) await run("pool.quota", { name, id, ...given, unlimited });
    },
  });
}

function Used({ usage, member, unlimited = "" }: { usage: Usage; member: Amount; unlimited?: string }) {
  const text = (amount: number) => (member.endsWith("_bytes") && amount ? size(amount) : String(amount));
  const [used, limit] = [usage[member], usage.quota?.[member]];
  if (used === undefined) return null;
  if (limit === undefined) return <>{text(used) + unlimited}</>;
  return <Meter part={limit ? used / limit : 1}>{`${text(used)} of ${text(limit)}`}</Meter>;
}

// The pages.

function renamePool(name: string, id?: number): void {
  ask({
    title: `Rename or move ${name}`,
    button: "Save",
    body: (
      <div class="fields">
        <Text label="Name" name="name" value={name.split("/").at(-1)} />
        <PoolChoice value={parentFolder(name)} />
      </div>
    ),
    async submit(values) {
      const to = join(values.pool, values.name);
      if (to !== name) await run("pool.rename", { name, id, to });
    },
  });
}

export function PoolsPage({ inventory }: PageProps) {
  const query = useQuery<{ pools: Usage[] }>("pool.usage");
  const empty = isOperator()
    ? "Your account has no pools."
    : "No pools. A pool gives its VMs a share of the hosts, and can have a quota and owners.";
  return (
    <>
      <Heading title="Resource pools">
        <Action kind="primary" run={() => addPool()}>
          New pool
        </Action>
      </Heading>
      <Card title="Use and quotas">
        <Loaded query={query}>
          {({ pools }) => (
            <Table
              rows={pools}
              empty={empty}
              columns={{
                Pool: ({ name }) => <a href={poolLink(name)}>{name}</a>,
                VMs: ({ name }) => inventory.vms.filter((vm) => isBelow(vm.pool, name) && vm.pool).length,
                ...Object.fromEntries(
                  AMOUNTS.map(({ title, member }) => [title, (row: Usage) => <Used usage={row} member={member} />]),
                ),
              }}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}

function Resources({ pool }: { pool: Pool }) {
  const { cpu, memory } = pool;
  return (
    <Card title="Resources" actions={<Action run={() => editAllocation(pool)}>Edit</Action>}>
      <Facts
        of={{
          CPU: describeAllocation(pool, "cpu"),
          "CPU use": cpu && `${cpu.used_mhz} MHz, entitled to ${cpu.entitled_mhz} MHz`,
          Memory: describeAllocation(pool, "memory"),
          "Memory use": memory && `${size(memory.used_mb * MIB)}, entitled to ${size(memory.entitled_mb * MIB)}`,
        }}
      />
    </Card>
  );
}

function Quota({ usage, inventory }: { usage: Usage; inventory: Inventory }) {
  const allowed = (list?: string[]) => (list ? list.join(", ") || "None" : "All");
  return (
    <Card title="Quota" actions={<Action run={() => editQuota(usage, inventory)}>Edit</Action>}>
      <Facts
        of={{
          ...Object.fromEntries(
            AMOUNTS.map(({ title, member }) => [
              title,
              <Used usage={usage} member={member} unlimited=" used, no limit" />,
            ]),
          ),
          Datastores: allowed(usage.quota?.datastores),
          Networks: allowed(usage.quota?.networks),
          Templates: allowed(usage.quota?.templates ?? []),
        }}
      />
    </Card>
  );
}

/** The address has a name.  The page keeps to the pool that had it first, and then corrects the address. */
function usePool(pools: Pool[] | undefined, addressed: string): Pool | undefined {
  const shown = useRef({ addressed, id: undefined as number | undefined });
  if (shown.current.addressed !== addressed) shown.current = { addressed, id: undefined };
  const pool =
    pools?.find(({ id }) => id !== undefined && id === shown.current.id) ??
    pools?.find(({ name }) => name === addressed);
  shown.current.id = pool?.id;
  useEffect(() => {
    if (pool && pool.name !== addressed && isAt(poolLink(addressed))) location.replace(poolLink(pool.name));
  }, [pool?.name, addressed]);
  return pool;
}

export function PoolPage({ inventory, path: [addressed] }: PageProps) {
  const pools = useQuery<{ pools: Pool[] }>("pool.list", {}, 10000);
  const pool = usePool(pools.data?.pools, addressed);
  const name = pool?.name ?? addressed;
  const usage = useQuery<{ pools: Usage[] }>("pool.usage").data?.pools.find((row) => row.name === name);
  const hasGrants = useQuery<{ grants: Grant[] }>("grant.list").data?.grants.some((grant) => grant.pool === name);
  const vms = inventory.vms.filter((vm) => vm.pool && isBelow(vm.pool, name));
  if (!vms.length && !pool && !inventory.pools.includes(name)) return <NotFound kind="pool" name={name} />;
  const consequence = `The pool has no VMs.${Object.keys(usage?.quota ?? {}).length ? " Its quota is lost." : ""}`;
  const remove = () => confirmRun("Remove", name, consequence, "pool.remove", { name, id: pool?.id });
  const obstacle = vms.length
    ? "Move its VMs elsewhere first"
    : !!hasGrants && "Remove its grants under Accounts first";
  return (
    <>
      <Heading title={name} icon="pool">
        <Action run={() => addPool(name)}>New pool</Action>
        <Action run={() => renamePool(name, pool?.id)}>Rename</Action>
        <Action kind="danger" disabled={obstacle} run={remove}>
          Remove
        </Action>
      </Heading>
      <Loaded query={pools}>
        {() => (
          <>
            {usage?.quota && <Quota usage={usage} inventory={inventory} />}
            {pool?.allocation && <Resources pool={pool} />}
          </>
        )}
      </Loaded>
      <VmList inventory={inventory} vms={vms} empty="No VM is in or below this pool." />
    </>
  );
}
