// SPDX-License-Identifier: LGPL-2.1-or-later
// Modal forms and confirmations.
import { type ComponentChildren as Children, createContext } from "preact";
import { useContext, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Outdated, report, run, session, Store, type Transfer } from "./api";
import { matches, Problem, Search } from "./widgets";
import { reword } from "./wording";

export type Values = Record<string, string>;
export interface Form {
  title: string;
  button: string;
  danger?: boolean;
  body: Children;
  /** Without this, the dialog only shows its body.  "initial" has the values with which it opened. */
  submit?: (values: Values, files: File[], transfer: Transfer, initial: Values) => Promise<unknown>;
  /** Runs if the user leaves the dialog without having completed it. */
  abandon?: () => void;
}

const current = new Store<Form | null>(null);

session.subscribe(() => current.set(null));

export function ask(form: Form): void {
  current.set(form);
}

export function confirmRun(
  button: string,
  subject: string,
  consequence: Children,
  operation: string,
  args: object,
): void {
  ask({
    title: `${button} ${subject}?`,
    button,
    danger: true,
    body: typeof consequence === "string" ? <p>{consequence}</p> : consequence,
    submit: () => run(operation, args),
  });
}

/** The arguments that differ from those with which a dialog opened, or undefined if none does. */
export function changesOf<Args extends object>(args: Args, initial: Args): Partial<Args> | undefined {
  const changes = Object.entries(args).filter(
    ([name, value]) => JSON.stringify(value) !== JSON.stringify(initial[name as keyof Args]),
  );
  return changes.length ? (Object.fromEntries(changes) as Partial<Args>) : undefined;
}

/**
 * For "submit": runs the operation with "subject" and with those arguments that the user has changed.  What another
 * user has changed since the dialog opened therefore stays.
 */
export function saveChanges(operation: string, subject: object, argsOf: (values: Values) => object): Form["submit"] {
  return async (values, _files, _transfer, initial) => {
    const changes = changesOf(argsOf(values), argsOf(initial));
    if (changes) await run(operation, { ...changes, ...subject });
  };
}

/** Shows text that the host does not keep. */
export function showSecret(title: string, explanation: string, secret: string): void {
  ask({
    title,
    button: "Done",
    body: (
      <label>
        {explanation}
        <textarea readOnly rows={4} value={secret} onFocus={(event) => event.currentTarget.select()} />
      </label>
    ),
  });
}

/** The fields that are not empty.  Those in "numbers" are converted. */
export function filled(values: Values, ...numbers: string[]): Record<string, string | number> {
  const given = Object.entries(values).filter(([, value]) => typeof value === "string" && value !== "");
  return Object.fromEntries(given.map(([name, value]) => [name, numbers.includes(name) ? Number(value) : value]));
}

/** An error that is shown beside the field with this name. */
export class FieldError extends Error {
  constructor(
    readonly field: string,
    message: string,
  ) {
    super(message);
  }
}

interface Failure {
  error?: string;
  field?: string;
}
const ShownFailure = createContext<Failure>({});

/** The host quotes a value that it refuses.  Returns the only field that has it. */
function fieldWithValue(message: string, form: HTMLFormElement): string | undefined {
  const words = ` ${message.replace(/[[\]"',;]|[:.](?= |$)/g, " ")} `;
  const inputs = [...form.querySelectorAll<HTMLInputElement>(".field input:not([type=password])")];
  const quoted = inputs.filter(({ value }) => value.trim().length > 1 && words.includes(` ${value.trim()} `));
  return quoted.length === 1 ? quoted[0].name : undefined;
}

/** Refusals that name no argument, and the fields that they can be about.  The first that a dialog has gets it. */
const SUBJECTS: [RegExp, string[]][] = [
  [/exceed its quota of vCPUs/, ["cpus", "numvcpus", "pool"]],
  [/exceed its quota of memory/, ["memory", "memSize", "pool"]],
  [/exceed its quota of disk space/, ["disk", "size", "pool"]],
  [/exceed its quota of snapshots/, ["pool"]],
  [/may not use the datastore/, ["dir", "datastore", "pool"]],
  [/may not use the network/, ["network", "add_nic", "networkName", "pool"]],
  [/nfs:\/\//, ["share"]],
  [/a password must /, ["password"]],
  [/a disk of \d+ bytes/, ["disk", "size"]],
  [/cannot be the name of /, ["name"]],
  [/^cannot attach /, ["attach_disk"]],
];

function fieldOfSubject(message: string, form: HTMLFormElement): string | undefined {
  const names = SUBJECTS.find(([pattern]) => pattern.test(message))?.[1];
  return names?.find((name) => form.querySelector(`.field [name="${name}"]`));
}

/** An option such as --ssh-key, an OVF property, or a key of the .vmx. */
const ARGUMENT = /--([a-z][a-z-]+)|the OVF property "([^"]+)"|\b([a-z]\w*(?:[.:]\w+)+)/g;

/** Calls the arguments in a message by the labels of their fields, and assigns it to the first of those. */
function failureOf(error: Error, form: HTMLFormElement): Failure {
  if (error instanceof FieldError) return { error: error.message, field: error.field };
  if (error instanceof Outdated) return { error: `${error.message.split("; ")[0]}; cancel, and open the dialog again` };
  const named: string[] = [];
  const text = error.message.replace(ARGUMENT, (whole, option, property, key) => {
    const name = option?.replaceAll("-", "_") ?? property ?? key;
    const holder = form.querySelector<HTMLElement>(`[data-label]:has([name="${CSS.escape(name)}"])`);
    if (holder?.matches(".field")) named.push(name);
    return holder ? `“${holder.dataset.label}”` : whole;
  });
  return { error: text, field: named[0] ?? fieldOfSubject(error.message, form) ?? fieldWithValue(error.message, form) };
}

/** Spaces around a line of text are an accident.  Those of a password are not. */
function valuesOf(form: HTMLFormElement): Values {
  const values = Object.fromEntries(new FormData(form)) as Values;
  for (const input of form.querySelectorAll<HTMLInputElement>(".field input:not([type])"))
    if (input.name && input.value !== input.defaultValue) values[input.name] = input.value.trim();
  return values;
}

function Modal({ form }: { form: Form }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const closing = useMemo(() => new AbortController(), []);
  const [state, setState] = useState<Failure & { busy?: boolean; uploaded?: number }>({});
  const initial = useRef<Values>({});
  const isSubmitted = useRef(false);
  useLayoutEffect(() => {
    initial.current = valuesOf(dialog.current!.querySelector("form")!);
    dialog.current!.showModal();
  }, []);
  useLayoutEffect(() => {
    // Back and Forward close the dialog.  Only they lead to an entry of the history that has a state.
    const moved = ({ state }: PopStateEvent) => state && dialog.current!.close();
    addEventListener("popstate", moved);
    return () => removeEventListener("popstate", moved);
  }, []);

  function submit(event: Event): void {
    const element = event.target as HTMLFormElement;
    const data = new FormData(element);
    const files = [...data.values()].filter((value): value is File => value instanceof File && value.name !== "");
    const progress = (part: number) => setState({ busy: true, uploaded: part < 1 ? part : undefined });
    event.preventDefault();
    if (!form.submit) {
      dialog.current!.close();
      return;
    }
    setState({ busy: true });
    isSubmitted.current = true;
    const transfer = { progress, signal: closing.signal };
    form.submit(valuesOf(element), files, transfer, initial.current).then(
      () => dialog.current?.close(),
      (error) => failed(error, element),
    );
  }
  function failed(error: Error, element: HTMLFormElement): void {
    isSubmitted.current = false;
    if (closing.signal.aborted) {
      report(error);
      form.abandon?.();
    } else setState(failureOf(error, element));
  }
  /** An error beside a field is about its former value. */
  function edited({ target }: Event): void {
    if (state.field && state.field === (target as HTMLInputElement).name) setState({});
  }
  function closed(): void {
    closing.abort();
    if (!isSubmitted.current) form.abandon?.();
    if (current.value === form) current.set(null);
  }
  return (
    <dialog ref={dialog} onClose={closed} aria-label={form.title}>
      <form onSubmit={submit} onInput={edited}>
        <h2>{form.title}</h2>
        <ShownFailure.Provider value={state}>{form.body}</ShownFailure.Provider>
        <div class="actions">
          {!state.field && <Problem text={state.error} />}
          {state.uploaded !== undefined && <progress aria-label="Upload" value={state.uploaded} />}
          {form.submit && (
            <button type="button" onClick={() => dialog.current!.close()}>
              {state.busy && state.uploaded === undefined ? "Continue in background" : "Cancel"}
            </button>
          )}
          <button class={form.danger ? "primary danger" : "primary"} disabled={state.busy}>
            {state.busy ? "Working…" : form.button}
          </button>
        </div>
      </form>
    </dialog>
  );
}

export function Dialogs() {
  const form = current.use();
  return form && <Modal key={form} form={form} />;
}

interface FieldProps {
  label: string;
  name: string;
  value?: string | number;
  optional?: boolean;
  hint?: string;
}

/** Labels a control, and shows the error that concerns it. */
function Field({ label, name, children }: { label: string; name: string; children: Children }) {
  const failure = useContext(ShownFailure);
  const root = useRef<HTMLDivElement>(null);
  const error = failure.field === name ? failure.error : undefined;
  useLayoutEffect(() => {
    const control = root.current!.querySelector<HTMLElement>("[name]")!;
    control.ariaInvalid = error ? "true" : null;
    if (!error) return;
    root.current!.closest("details")?.setAttribute("open", "");
    control.focus();
    root.current!.scrollIntoView({ block: "center" });
  }, [error]);
  return (
    <div class="field" data-label={label} ref={root}>
      <label>
        {label}
        {children}
      </label>
      {error && <p role="alert">{reword(error)}</p>}
    </div>
  );
}

export function Text({ label, name, value, optional, hint, secret }: FieldProps & { secret?: boolean }) {
  return (
    <Field label={label} name={name}>
      <input
        name={name}
        {...(secret ? { type: "password", autocomplete: "new-password" } : { autocomplete: "off" })}
        placeholder={hint}
        defaultValue={String(value ?? "")}
        required={!optional}
      />
    </Field>
  );
}

export function Lines({ label, name, value, hint, rows = 3 }: FieldProps & { rows?: number }) {
  return (
    <Field label={label} name={name}>
      <textarea name={name} rows={rows} placeholder={hint} defaultValue={String(value ?? "")} />
    </Field>
  );
}

export function Count({ label, name, value, optional, hint, min = 1 }: FieldProps & { min?: number }) {
  return (
    <Field label={label} name={name}>
      <input
        type="number"
        name={name}
        min={min}
        placeholder={hint}
        defaultValue={String(value ?? "")}
        required={!optional}
      />
    </Field>
  );
}

export function Check({ label, name, checked }: FieldProps & { checked?: boolean }) {
  return (
    <label class="check" data-label={label}>
      <input type="checkbox" name={name} defaultChecked={checked} />
      {label}
    </label>
  );
}

/** A value, or a value and its text. */
type Option = string | [string, string];
const pairOf = (option: Option): [string, string] => (typeof option === "string" ? [option, option] : option);

/** A value that is no option becomes one. */
export function Choice(props: FieldProps & { options: Option[]; change?: (value: string) => void }) {
  const pairs = props.options.map(pairOf);
  const [value, setValue] = useState(String(props.value ?? pairs[0]?.[0] ?? ""));
  if (value && !pairs.some(([known]) => known === value)) pairs.push([value, value]);
  function change(next: string): void {
    setValue(next);
    props.change?.(next);
  }
  return (
    <Field label={props.label} name={props.name}>
      <select
        name={props.name}
        required={!props.optional}
        value={value}
        onChange={(e) => change(e.currentTarget.value)}
      >
        {pairs.map(([option, text]) => (
          <option value={option}>{text}</option>
        ))}
      </select>
    </Field>
  );
}

/** Several of many options.  chosen() reads the field. */
export function Several({ label, name, options, values = [] }: FieldProps & { options: Option[]; values?: string[] }) {
  const [ticked, setTicked] = useState(values);
  const [filter, setFilter] = useState("");
  const texts = new Map([...values, ...options].map(pairOf));
  const toggle = (option: string) =>
    setTicked(ticked.includes(option) ? ticked.filter((other) => other !== option) : [...ticked, option]);
  return (
    <fieldset>
      <legend>{ticked.length ? `${label} (${ticked.length} chosen)` : label}</legend>
      <input type="hidden" name={name} value={JSON.stringify(ticked)} />
      {options.length > 8 && <Search label="Filter" change={setFilter} />}
      <div>
        {[...texts]
          .filter(([, text]) => matches(filter, text))
          .map(([option, text]) => (
            <label class="check" key={option}>
              <input type="checkbox" checked={ticked.includes(option)} onChange={() => toggle(option)} />
              {text}
            </label>
          ))}
      </div>
    </fieldset>
  );
}

export const chosen = (field = "[]"): string[] => JSON.parse(field);

export function Upload({ label, accept, change }: { label: string; accept: string; change?: () => void }) {
  return (
    <label>
      {label}
      <input type="file" name="file" accept={accept} onChange={change} />
    </label>
  );
}

/** Everything that a confirmation is about, however much that is. */
export function Items({ label, items }: { label: string; items: Children[] }) {
  return items.length ? (
    <fieldset>
      <legend>{label}</legend>
      <ul aria-label={label} tabIndex={0}>
        {items.map((item) => (
          <li>{item}</li>
        ))}
      </ul>
    </fieldset>
  ) : null;
}
