// SPDX-License-Identifier: LGPL-2.1-or-later
// The client of the JSON API.
import { useEffect, useState } from "preact/hooks";
import { reword } from "./wording";

export interface Grant {
  role: string;
  pool?: string;
  folder?: string;
}
export interface Session {
  user: string;
  role: "admin" | "operator" | "read-only";
  grants?: Grant[];
  /** Set if a grant has that role. */
  owner?: boolean;
  csrf: string;
  /** Set for an account that Lunette keeps itself. */
  account?: object;
  /** Set if logins need a one-time code. */
  totp?: number;
}
export interface Task {
  id: number;
  operation: string;
  target?: string;
  /** Of the target, if that is a VM or a host. */
  uid?: string;
  summary?: string;
  phase?: string;
  user: string;
  login?: string;
  host?: string;
  state: string;
  started: number;
  ended?: number;
  percent?: number;
  cancel_requested?: boolean;
  error?: { class: string; desc: string };
  result?: { warnings?: string[]; vmx?: string; name?: string; path?: string; summary?: string; vms?: Outcome[] };
}
/** What a task on many VMs has done with one of them. */
export interface Outcome {
  name: string;
  state: string;
  note?: string;
  /** The note is a warning. */
  warning?: boolean;
}

/** A value that components can follow. */
export class Store<T> {
  private listeners = new Set<(value: T) => void>();
  constructor(public value: T) {}

  set(value: T): void {
    this.value = value;
    for (const listener of this.listeners) listener(value);
  }

  /** Returns the function that ends it. */
  subscribe(listener: (value: T) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  use(): T {
    const [, update] = useState(this.value);
    useEffect(() => {
      update(this.value);
      return this.subscribe(update);
    }, []);
    return this.value;
  }
}

const NOTICE_MS = 12000;
interface Notice {
  text: string;
  kind: "error" | "warning" | "success";
}

/** Undefined while loading, null when logged out. */
export const session = new Store<Session | null | undefined>(undefined);
/** Why the last session has ended, unless the user logged out. */
export const logoutReason = new Store("");
export const notices = new Store<Notice[]>([]);
const changes = new Store(0);
let loggingOut = false;
/** The changes that this page has asked for, and whose end it has not seen. */
let awaited = 0;
let hasLostChange = false;
let operations: Record<string, { role: string; operator: boolean; owner?: boolean }> = {};

export const isAdmin = (): boolean => session.value?.role === "admin";
/** Is the user limited to some VMs? */
export const isOperator = (): boolean => session.value?.role === "operator";
/** Does the host have the operation, and may the user run it? */
export function mayRun(operation: string): boolean {
  const found = operations[operation];
  if (!found) return false;
  if (session.value?.owner && found.owner) return true;
  if ((isOperator() || session.value?.grants) && found.operator) return true;
  return isAdmin() || (!isOperator() && found.role !== "admin");
}
export const refresh = (): void => changes.set(changes.value + 1);
export const dismiss = (notice: Notice): void => notices.set(notices.value.filter((other) => other !== notice));
/** An error stays until the user dismisses it or opens another page.  Tasks keeps errors and warnings. */
export function notify(text: string, kind: Notice["kind"]): void {
  const notice = { text, kind };
  notices.set([...notices.value.filter((other) => other.text !== text).slice(-2), notice]);
  if (kind !== "error") setTimeout(() => dismiss(notice), NOTICE_MS);
}
export const report = (error: Error): void => notify(error.message, "error");

export interface Transfer {
  progress: (fraction: number) => void;
  signal: AbortSignal;
}

interface RequestOptions {
  transfer?: Transfer;
  timeoutMs?: number;
  /** Makes a repetition of the request harmless. */
  key?: string;
}

/** The host may or may not have received the request. */
class NoAnswer extends Error {}

// XMLHttpRequest, because fetch() does not report the progress of an upload.
function request<T>(method: string, url: string, body?: object, options: RequestOptions = {}): Promise<T> {
  const { transfer, timeoutMs = 0, key } = options;
  return new Promise((resolve, reject) => {
    const xhr = new XMLHttpRequest();
    const sender = session.value;
    xhr.open(method, url);
    xhr.responseType = "json";
    xhr.timeout = timeoutMs;
    xhr.ontimeout = () => reject(new NoAnswer("The host does not answer."));
    xhr.setRequestHeader("X-CSRF-Token", sender?.csrf ?? "none");
    if (key) xhr.setRequestHeader("Idempotency-Key", key);
    xhr.upload.onprogress = (event) => transfer?.progress(event.loaded / event.total);
    transfer?.signal.addEventListener("abort", () => xhr.abort());
    xhr.onabort = () => reject(new Error("The upload was cancelled."));
    xhr.onerror = () => reject(new NoAnswer("The host cannot be reached."));
    xhr.onload = () => {
      // The reply to a logout deletes the cookie, so the login form must not appear before it.
      const waiting = loggingOut && method !== "DELETE";
      if (xhr.status === 401 && sender && sender === session.value && !waiting) {
        logoutReason.set(
          "Your session has ended: it has expired, your account has changed, or the host daemon was restarted.",
        );
        hasLostChange = awaited > 0;
        session.set(null);
      }
      if (xhr.status < 300) resolve(xhr.response);
      else reject(new Error(reword(xhr.response?.error?.desc ?? xhr.statusText)));
    };
    xhr.send(body instanceof File ? body : JSON.stringify(body));
  });
}

async function readOperations(): Promise<void> {
  ({ operations } = await request<{ operations: typeof operations }>("GET", "/api/operations"));
}

const LOST_CHANGE = "The last session ended during a change, whose outcome is unknown. See Tasks before you repeat it.";

/** Without credentials, resumes the session in the browser's cookie. */
export async function logIn(credentials?: object): Promise<void> {
  const opened = await request<Session>(credentials ? "POST" : "GET", "/api/session", credentials);
  await readOperations();
  notices.set([]);
  logoutReason.set("");
  session.set(opened);
  if (hasLostChange) notify(LOST_CHANGE, "error");
  hasLostChange = false;
}

export async function logOut(): Promise<void> {
  if (loggingOut) return;
  loggingOut = true;
  await request("DELETE", "/api/session").finally(() => (loggingOut = false));
  session.set(null);
}

export const readSession = (): Promise<Session> => request("GET", "/api/session");

const rightsOf = ({ role, grants, owner }: Session): string => JSON.stringify([role, grants, owner]);

/** Follows a change of the account's role or grants. */
export async function renewSession(): Promise<void> {
  const [before, now] = [session.value, await readSession()];
  const wasOperator = mayRun("pause");
  if (!before || (rightsOf(now) === rightsOf(before) && !isOperator())) return;
  await readOperations();
  // The roles Operator and Power differ only in their operations.
  if (session.value !== before || (rightsOf(now) === rightsOf(before) && wasOperator === mayRun("pause"))) return;
  session.set(now);
  notify("An administrator has changed what your account may do.", "warning");
}

export function changeAccount<T>(action: string, args: object = {}): Promise<T> {
  return request("POST", `/api/account/${action}`, args);
}

export function call<T>(operation: string, args: object = {}, timeoutMs = 0): Promise<T> {
  return request("POST", `/api/call/${operation}`, args, { timeoutMs });
}

export const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const RETRY_MS = 2000;
const ANSWER_MS = 30_000;

/** Repeats a request of a task until the host answers.  The page says meanwhile that it does not. */
async function insist<T>(send: () => Promise<T>, hasBegun: boolean): Promise<T> {
  for (let isUnsure = hasBegun; ; isUnsure = true) {
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof NoAnswer) && !isUnsure) throw error;
      if (!(error instanceof NoAnswer) || !session.value)
        throw new Error(`The outcome is unknown; see Tasks before you try again. ${(error as Error).message}`);
      await pause(RETRY_MS);
    }
  }
}

async function followTask(operation: string, args: object): Promise<Task> {
  const options = { key: crypto.randomUUID(), timeoutMs: ANSWER_MS };
  const { id } = await insist(() => request<Task>("POST", `/api/task/${operation}`, args, options), false);
  let task: Task | undefined;
  for (let wait = 100; !task || task.state === "running"; wait = Math.min(2 * wait, 1000)) {
    await pause(wait);
    [task] = (await insist(() => call<{ tasks: Task[] }>("task.list", { id }, ANSWER_MS), true)).tasks;
    if (!task) throw new Error("The host no longer knows the task; see Events.");
  }
  refresh();
  return task;
}

/** Runs an operation as a task, and returns that once it has ended.  One that fails in part also has a result. */
export function runToEnd(operation: string, args: object): Promise<Task> {
  awaited++;
  return followTask(operation, args).finally(() => awaited--);
}

/** The request rests on a state that has changed, so the same one would fail again. */
export class Outdated extends Error {}

/** As runToEnd(), but a failure is thrown.  Shows the task's warnings, unless the page says the same. */
export async function run(operation: string, args: object = {}, quiet = false): Promise<Task["result"]> {
  const task = await runToEnd(operation, args);
  if (task.error?.class === "STALE") throw new Outdated(reword(task.error.desc));
  if (task.error) throw new Error(reword(task.error.desc));
  for (const text of (!quiet && task.result?.warnings) || []) notify(reword(text), "warning");
  return task.result;
}

/**
 * The server names the file.  A link to this or to a fileUrl() must not have the attribute "download", with which
 * Chromium refuses a certificate that the user has accepted.
 */
export function downloadUrl(operation: string, args: Record<string, string>): string {
  const query = Object.entries(args).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
  return `/api/download/${operation}?${query.join("&")}`;
}

export function fileUrl(datastore: string, path: string): string {
  return `/folder/${path.split("/").map(encodeURIComponent).join("/")}?dsName=${encodeURIComponent(datastore)}`;
}

export function upload(datastore: string, path: string, file: File, transfer: Transfer): Promise<unknown> {
  return request("PUT", fileUrl(datastore, path), file, { transfer }).finally(refresh);
}

export interface Query<T> {
  data?: T;
  error?: string;
}

const MIN_GAP_MS = 1000;

/**
 * Runs a query, and again when the host reports a change.  With an interval, also that often while the page is visible;
 * with Infinity, only once.  Skips an operation that the user may not run.
 */
export function useQuery<T>(operation: string, args: object = {}, interval?: number): Query<T> {
  const key = JSON.stringify([operation, args]);
  const [state, setState] = useState<Query<T> & { key?: string }>({});
  useEffect(() => {
    if (!mayRun(operation)) return;
    let [active, busy, outdated] = [true, false, false];
    async function load(): Promise<void> {
      outdated = true;
      if (busy) return;
      for (busy = true; active && outdated; await pause(MIN_GAP_MS)) {
        outdated = false;
        await call<T>(operation, args).then(
          (data) => active && setState({ key, data }),
          (error) => active && setState((old) => ({ ...(old.key === key && old), key, error: error.message })),
        );
      }
      busy = false;
    }
    const once = interval === Infinity;
    const timer = interval && !once ? setInterval(() => document.hidden || load(), interval) : undefined;
    const unsubscribe = changes.subscribe(() => once || load());
    load();
    return () => {
      active = false;
      clearInterval(timer);
      unsubscribe();
    };
  }, [key, interval]);
  return state.key === key ? state : {};
}
