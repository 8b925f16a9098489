// SPDX-License-Identifier: LGPL-2.1-or-later
// The dialogs that empty a datastore: the choice of destinations, the plan, and what is left.
import { runToEnd } from "../api";
import { ask, Check, Count } from "../dialog";
import { size } from "../format";
import { type Datastore, type Inventory, isWritable } from "../inventory";
import { Table } from "../table";
import { State } from "../widgets";
import { reword, rewordAdvice } from "../wording";

interface Item {
  kind: string;
  name: string;
  uid?: string;
  state: string;
  bytes?: number;
  to?: string;
  note?: string;
}

async function evacuate(args: object): Promise<Item[]> {
  const { result, error } = await runToEnd("datastore.evacuate", args);
  if (error && !result) throw new Error(reword(error.desc));
  return (result as { items: Item[] }).items;
}

/** The note of what is left is only advice. */
const noteOf = ({ state, note = "" }: Item): string => (state === "left" ? rewordAdvice(note) : reword(note));

function Report({ items }: { items: Item[] }) {
  return (
    <Table
      rows={items}
      empty="Nothing is left to move."
      columns={{
        Item: (item) => `${item.kind} ${item.name}`,
        Size: (item) => item.bytes !== undefined && size(item.bytes),
        Destination: (item) => item.to,
        State: (item) => <State value={item.state} />,
        Note: noteOf,
      }}
    />
  );
}

async function showPlan(name: string, args: object): Promise<void> {
  const plan = await evacuate({ ...args, dry_run: true });
  const only = plan.flatMap((item) => item.uid ?? []);
  ask({
    title: `Plan for ${name}`,
    button: "Evacuate",
    body: <Report items={plan} />,
    async submit() {
      const items = await evacuate({ ...args, only });
      ask({ title: `Evacuation of ${name}`, button: "Close", body: <Report items={items} /> });
    },
  });
}

export function evacuateDatastore(source: Datastore, { datastores }: Inventory): void {
  const others = datastores.filter((d) => d.name !== source.name && isWritable(d));
  if (!others.length) throw new Error("No other datastore is online and writable. Add one under Storage first.");
  ask({
    title: `Evacuate ${source.name}`,
    button: "Show the plan",
    body: (
      <>
        <p>Its VMs, templates and attached CD images move to the datastores that you choose. The VMs keep running.</p>
        {others.map((d) => (
          <Check key={d.name} label={`${d.name}: ${size(d.free_bytes)} free`} name={`to ${d.name}`} />
        ))}
        <Count label="Stop at this fill level (%)" name="until" optional hint="Move everything" />
      </>
    ),
    submit: (values) =>
      showPlan(source.name, {
        name: source.uuid ?? source.name,
        to: others.filter((d) => values[`to ${d.name}`]).map((d) => d.uuid ?? d.name),
        until: values.until || undefined,
      }),
  });
}
