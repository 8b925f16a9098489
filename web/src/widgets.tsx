// SPDX-License-Identifier: LGPL-2.1-or-later
import type { ComponentChildren as Children } from "preact";
import { useRef, useState } from "preact/hooks";
import { isAdmin, mayRun, type Query, report } from "./api";
import { link, size } from "./format";
import { Icon, type IconName } from "./icons";
import { reword } from "./wording";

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
      {query.data ? (
        <div class={query.error ? "loaded stale" : "loaded"}>{children(query.data)}</div>
      ) : (
        !query.error && (
          <p class="empty" role="status">
            Loading…
          </p>
        )
      )}
    </>
  );
}

/**
 * A button that changes something, and shows errors.  It is shown to administrators, or to all who may run the
 * operation that it needs.  The text of "disabled" says why it cannot be used.
 */
export function Action(props: {
  run: () => unknown;
  kind?: "primary" | "danger";
  needs?: string;
  disabled?: string | false;
  children: Children;
}) {
  const [busy, setBusy] = useState(false);
  if (!(props.needs ? mayRun(props.needs) : isAdmin())) return null;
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
      disabled={!!props.disabled}
      title={props.disabled || undefined}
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
    if (menu.current) menu.current.open = false;
  };
  return (
    <details
      class="menu"
      ref={menu}
      onFocusOut={(event) => menu.current?.contains(event.relatedTarget as Node) || close()}
      onKeyDown={(event) => event.key === "Escape" && close()}
    >
      <summary role="button">{title}</summary>
      <div class="items" tabIndex={-1} onClick={(event) => event.target instanceof HTMLButtonElement && close()}>
        {children}
      </div>
    </details>
  );
}

export function Search({ label, value, change }: { label: string; value?: string; change: (text: string) => void }) {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(e) => change(e.currentTarget.value)}
    />
  );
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

export function Heading(props: { title: string; icon?: IconName; state?: string; children?: Children }) {
  return (
    <div class="heading">
      {props.icon && <Icon name={props.icon} />}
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

export function NotFound({ kind, name }: { kind: string; name?: string }) {
  return (
    <>
      <Heading title="Not found" />
      <p class="card empty">{`The inventory has no ${kind} “${name ?? ""}”. It may have been renamed or removed.`}</p>
    </>
  );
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
