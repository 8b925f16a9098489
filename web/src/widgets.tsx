// SPDX-License-Identifier: LGPL-2.1-or-later
import type { ComponentChildren as Children } from "preact";
import { useRef, useState } from "preact/hooks";
import { isAdmin, mayRun, type Query, report } from "./api";
import { compare, link, size } from "./format";
import { reword } from "./wording";

const PAGE_ROWS = 100;

export function Problem({ text, kind = "error" }: { text?: string; kind?: "error" | "warning" }) {
  return text ? (
    <p class={`notice ${kind}`} role="alert">
      {reword(text)}
    </p>
  ) : null;
}

export function Loaded<T>({ query, children }: { query: Query<T>; children: (data: T) => Children }) {
  return (
    <>
      <Problem text={query.error} />
      {(query.data as { warnings?: string[] } | undefined)?.warnings?.map((text) => (
        <Problem kind="warning" text={text} />
      ))}
      {query.data
        ? children(query.data)
        : !query.error && (
            <p class="empty" role="status">
              Loading…
            </p>
          )}
    </>
  );
}

/**
 * A button that changes something, and shows errors.  It is for administrators, or for all who may run the operation
 * that it needs.  The text of "disabled" says why it cannot be used.
 */
export function Action(props: {
  run: () => unknown;
  kind?: "primary" | "danger";
  needs?: string;
  disabled?: string | false;
  children: Children;
}) {
  const [busy, setBusy] = useState(false);
  const reason = (props.needs ? mayRun(props.needs) : isAdmin()) ? props.disabled : "Your role does not allow this";
  function click(): void {
    if (busy) return;
    setBusy(true);
    Promise.resolve()
      .then(props.run)
      .catch(report)
      .finally(() => setBusy(false));
  }
  return (
    <button
      type="button"
      class={props.kind}
      aria-busy={busy}
      disabled={!!reason}
      title={reason || undefined}
      onClick={click}
    >
      {props.children}
    </button>
  );
}

/** Less frequent actions. */
export function Menu({ title, children }: { title: string; children: Children }) {
  const menu = useRef<HTMLDetailsElement>(null);
  const close = () => {
    menu.current!.open = false;
  };
  return (
    <details
      class="menu"
      ref={menu}
      onFocusOut={(event) => menu.current!.contains(event.relatedTarget as Node) || close()}
      onKeyDown={(event) => event.key === "Escape" && close()}
    >
      <summary role="button">{title}</summary>
      <div tabIndex={-1} onClick={close}>
        {children}
      </div>
    </details>
  );
}

export function Search({ label, change }: { label: string; change: (text: string) => void }) {
  return <input type="search" aria-label={label} placeholder={label} onInput={(e) => change(e.currentTarget.value)} />;
}

/** Does each word of the filter occur in one of the texts? */
export function matches(filter: string, ...texts: (string | undefined)[]): boolean {
  const all = filter && texts.join(" ").toLowerCase();
  return filter
    .toLowerCase()
    .split(" ")
    .every((word) => all.includes(word));
}

export function Select(props: {
  label: string;
  value: string;
  options: (string | [string, string])[];
  change: (value: string) => void;
}) {
  return (
    <select aria-label={props.label} value={props.value} onChange={(e) => props.change(e.currentTarget.value)}>
      {props.options.map((option) =>
        typeof option === "string" ? <option>{option}</option> : <option value={option[0]}>{option[1]}</option>,
      )}
    </select>
  );
}

export function Heading(props: { title: string; state?: string; children?: Children }) {
  return (
    <div class="heading">
      <h1>{props.title}</h1>
      {props.state && <State value={props.state} />}
      <div class="actions">{props.children}</div>
    </div>
  );
}

export function Card(props: { title: Children; actions?: Children; children: Children }) {
  return (
    <section class="card">
      <div class="heading">
        <h2>{props.title}</h2>
        <div class="actions">{props.actions}</div>
      </div>
      {props.children}
    </section>
  );
}

export function State({ value }: { value: string }) {
  return (
    <span class="state" data-state={value}>
      {value}
    </span>
  );
}

interface TableProps<T> {
  rows: T[];
  empty: string;
  columns: Record<string, (row: T) => Children>;
  /** The columns by which the user can sort. */
  order?: Record<string, (row: T) => string | number>;
  /** The columns that a narrow window shows.  Without this, it shows each row as a list. */
  essential?: string[];
  selection?: {
    of: (row: T) => string;
    chosen: Set<string>;
    change: (chosen: Set<string>) => void;
    label: (row: T) => string;
  };
  actions?: (row: T) => Children;
}

function Tick<T>({
  selection,
  rows,
  label,
}: {
  selection: NonNullable<TableProps<T>["selection"]>;
  rows: T[];
  label: string;
}) {
  const checked = rows.every((row) => selection.chosen.has(selection.of(row)));
  function toggle(): void {
    const chosen = new Set(selection.chosen);
    for (const row of rows) chosen[checked ? "delete" : "add"](selection.of(row));
    selection.change(chosen);
  }
  return <input type="checkbox" aria-label={label} checked={checked} onChange={toggle} />;
}

export function Table<T>({ rows, empty, columns, order, essential, selection, actions }: TableProps<T>) {
  const [sort, setSort] = useState({ by: "", sign: 1 });
  const [wanted, setPage] = useState(0);
  if (!rows.length) return <p class="empty">{empty}</p>;
  const key = order?.[sort.by];
  const difference = (a: string | number, b: string | number) =>
    typeof a === "number" ? a - Number(b) : compare(a, String(b));
  const sorted = key ? [...rows].sort((a, b) => sort.sign * difference(key(a), key(b))) : rows;
  const last = Math.ceil(rows.length / PAGE_ROWS) - 1;
  const page = Math.min(wanted, last);
  const width = (title: string) => (essential && !essential.includes(title) ? "wide-only" : undefined);
  return (
    <>
      <table class={essential ? undefined : "stacks"}>
        <thead>
          <tr>
            {selection && (
              <th class="tick">
                <Tick selection={selection} rows={rows} label="Select all" />
              </th>
            )}
            {Object.keys(columns).map((title) => (
              <th
                class={width(title)}
                aria-sort={sort.by === title ? (sort.sign > 0 ? "ascending" : "descending") : undefined}
              >
                {order?.[title] ? (
                  <button onClick={() => setSort({ by: title, sign: sort.by === title ? -sort.sign : 1 })}>
                    {title}
                  </button>
                ) : (
                  title
                )}
              </th>
            ))}
            {actions && <th aria-label="Actions" />}
          </tr>
        </thead>
        <tbody>
          {sorted.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS).map((row) => (
            <tr>
              {selection && (
                <td class="tick">
                  <Tick selection={selection} rows={[row]} label={`Select ${selection.label(row)}`} />
                </td>
              )}
              {Object.entries(columns).map(([title, cell]) => (
                <td class={width(title)} data-label={title}>
                  {cell(row)}
                </td>
              ))}
              {actions && (
                <td>
                  <div class="actions">{actions(row)}</div>
                </td>
              )}
            </tr>
          ))}
        </tbody>
      </table>
      {last > 0 && (
        <div class="heading pager">
          <small>
            {page * PAGE_ROWS + 1} to {Math.min((page + 1) * PAGE_ROWS, rows.length)} of {rows.length}
          </small>
          <div class="actions">
            <button type="button" disabled={!page} onClick={() => setPage(page - 1)}>
              Previous
            </button>
            <button type="button" disabled={page === last} onClick={() => setPage(page + 1)}>
              Next
            </button>
          </div>
        </div>
      )}
    </>
  );
}

/** Leaves out the facts that have no value. */
export function Facts({ of }: { of: Record<string, Children> }) {
  return (
    <dl>
      {Object.entries(of)
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <div>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

/** Unless it is plain, it changes colour when it is nearly full. */
export function Meter({ part, plain, children }: { part: number; plain?: boolean; children: Children }) {
  return (
    <span class="capacity">
      <span class={`meter ${plain || part < 0.85 ? "" : part < 0.95 ? "warning" : "critical"}`}>
        <span style={{ width: `${Math.min(part, 1) * 100}%` }} />
      </span>
      <span>{children}</span>
    </span>
  );
}

export function Capacity({ total, free = 0 }: { total?: number; free?: number }) {
  return total ? <Meter part={1 - free / total}>{`${size(free)} free of ${size(total)}`}</Meter> : null;
}

export function Tabs(props: { base: string[]; current?: string; tabs: Record<string, Children> }) {
  const names = Object.keys(props.tabs);
  const current = names.find((name) => name === props.current) ?? names[0];
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {names.map((name) => (
          <a href={link(...props.base, name)} aria-current={name === current && "page"}>
            {name}
          </a>
        ))}
      </nav>
      {props.tabs[current]}
    </>
  );
}
