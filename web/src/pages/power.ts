// SPDX-License-Identifier: LGPL-2.1-or-later
// The commands that change the state of a VM.
export interface Command {
  label: string;
  /** The states in which it applies, as stateOf() gives them. */
  states: string[];
  operation: string;
  args?: object;
  /** What the confirmation says.  Without this, there is none. */
  warning?: string;
  kind?: "primary" | "danger";
}

const UNSAVED = "The guest does not shut down, so unsaved data is lost.";
const FAILED = ["crashed", "lost"];
const OFF = ["off", ...FAILED];

/** The first one that applies is the VM's main button. */
export const commands: Command[] = [
  { label: "Power on", states: OFF, operation: "start", kind: "primary" },
  { label: "Resume", states: ["paused", "suspended"], operation: "resume", kind: "primary" },
  { label: "Shut down", states: ["on"], operation: "stop", warning: "The guest is asked to shut down." },
  { label: "Restart", states: ["on"], operation: "reboot", warning: "The guest is asked to restart." },
  {
    label: "Pause",
    states: ["on"],
    operation: "pause",
    warning: "The guest stops until you resume it. It keeps its memory.",
  },
  {
    label: "Suspend",
    states: ["on", "paused"],
    operation: "suspend",
    warning: "The guest stops, and its memory is saved to the datastore.",
  },
  { label: "Reset", states: ["on"], operation: "reset", warning: UNSAVED, kind: "danger" },
  {
    label: "Power off",
    states: ["on", "paused", "suspended", "unknown"],
    operation: "stop",
    args: { hard: true },
    warning: UNSAVED,
    kind: "danger",
  },
  { label: "Leave off", states: FAILED, operation: "stop" },
];

export const inventoryCommands: Command[] = [
  { label: "Convert to template", states: OFF, operation: "template" },
  { label: "Convert to VM", states: ["template"], operation: "template", args: { undo: true } },
  {
    label: "Unregister",
    states: [...OFF, "template", "invalid", "inaccessible"],
    operation: "unregister",
    warning: "The VM leaves the inventory. Its files stay.",
  },
  {
    label: "Delete",
    states: [...OFF, "template"],
    operation: "delete",
    warning: "This cannot be undone.",
    kind: "danger",
  },
];

export const protect: Command = {
  label: "Protect with HA",
  operation: "ha.enable",
  states: [...OFF, "on", "paused", "suspended"],
};
