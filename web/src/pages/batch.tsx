// SPDX-License-Identifier: LGPL-2.1-or-later
// One action on many VMs.  It is a task of the host, so it goes on without this tab.
import { notify, type Outcome, run } from "../api";
import { count, listOf } from "../format";
import { refOf, type Vm } from "../inventory";
import { reword } from "../wording";

const SUCCESSES = ["done", "skipped", "requested"];
const SHOWN_OUTCOMES = 100;
const SHOWN_NOTES = 3;

function announce(label: string, vms: Outcome[]): void {
  const named = (state: string) => vms.filter((vm) => vm.state === state).length;
  const all = count(vms.length, "VM");
  const outcome = named("requested") ? `${named("requested")} of ${all} were asked` : `${named("done")} of ${all}`;
  const notes = vms.filter((vm) => vm.state === "skipped" || vm.warning).map((vm) => `${vm.name}: ${reword(vm.note!)}`);
  if (notes.length) notify(`${label}: ${outcome}. ${listOf(notes, SHOWN_NOTES)}`, "warning");
  else notify(`${label}: ${outcome}.`, "success");
}

/** Starts such a task, and reports its end if the tab is still open then. */
export function follow(label: string, operation: string, args: object): void {
  run(operation, args).then(
    (result) => announce(label, result?.vms ?? []),
    (error) => notify(`${label}: ${error.message}. Tasks has the details.`, "error"),
  );
}

export function runBatch(label: string, vms: Vm[], operation: string, args: object = {}): void {
  follow(label, "batch", { operation, arguments: args, vms: vms.map(refOf) });
}

/** The failures come first. */
export function Outcomes({ vms }: { vms: Outcome[] }) {
  const succeeded = vms.filter((vm) => SUCCESSES.includes(vm.state));
  const failed = vms.filter((vm) => !SUCCESSES.includes(vm.state));
  const shown = [...failed, ...succeeded.slice(0, SHOWN_OUTCOMES)];
  return (
    <details>
      <summary>{`${succeeded.length} of ${count(vms.length, "VM")}`}</summary>
      {shown.map(({ name, state, note }) => (
        <small class="line">{`${name}: ${state.replace("-", " ")}${note ? `; ${reword(note)}` : ""}`}</small>
      ))}
      {shown.length < vms.length && <small class="line">{`And ${vms.length - shown.length} more.`}</small>}
    </details>
  );
}
