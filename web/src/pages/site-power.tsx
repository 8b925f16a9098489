// SPDX-License-Identifier: LGPL-2.1-or-later
// Shutting the whole site down, and starting what was running.
import { mayRun } from "../api";
import { ask, Check } from "../dialog";
import { Action, Menu } from "../widgets";
import { follow } from "./batch";

const shutDown = () =>
  ask({
    title: "Shut down the site?",
    button: "Shut down",
    danger: true,
    body: (
      <>
        <p>All VMs shut down, in the reverse of their start order. The site remembers which were running.</p>
        <Check label="Then power off all hosts" name="hosts" checked />
        <Check label="Cut the power of a guest that does not shut down, and ignore running tasks" name="force" />
      </>
    ),
    submit: async ({ hosts, force }) => follow("Shut down", "site.shutdown", { vms_only: !hosts, force: !!force }),
  });

const start = () =>
  ask({
    title: "Start the site?",
    button: "Start",
    body: <p>The VMs that the last shutdown of the site has stopped start again, in order.</p>,
    submit: async () => follow("Start", "site.start", {}),
  });

export const SitePower = () =>
  mayRun("site.shutdown") ? (
    <Menu title="Site">
      <Action kind="danger" run={shutDown}>
        Shut down the site
      </Action>
      <Action run={start}>Start the site</Action>
    </Menu>
  ) : null;
