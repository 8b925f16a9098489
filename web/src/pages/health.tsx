// SPDX-License-Identifier: LGPL-2.1-or-later
// The findings of "hv check" and "hv host check".
import type { ComponentChildren as Children } from "preact";
import { useState } from "preact/hooks";
import { useQuery } from "../api";
import { confirmRun } from "../dialog";
import { nameOf, refOf, type VmDetails } from "../inventory";
import { Table } from "../table";
import { Action, Card, Loaded, State } from "../widgets";
import { datastorePaths, rewordRemedy } from "../wording";

export interface Finding {
  status: string;
  topic: string;
  detail: string;
  remedy?: string;
}

/** The remedies are shown whole, because many are commands for the host or the guest. */
export function FindingTable({ findings }: { findings: Finding[] }) {
  return (
    <Table
      rows={findings}
      empty="Nothing was found."
      columns={{
        Result: (f) => <State value={f.status} />,
        Topic: (f) => f.topic,
        Finding: (f) => (
          <span>
            {datastorePaths(f.detail)}
            {f.remedy && <small class="line">{rewordRemedy(f.remedy)}</small>}
          </span>
        ),
      }}
    />
  );
}

function Findings({ operation, args }: { operation: string; args: object }) {
  const query = useQuery<{ checks: Finding[] }>(operation, args, Infinity);
  return <Loaded query={query}>{({ checks }) => <FindingTable findings={checks} />}</Loaded>;
}

/** A check reads disks, so it runs once, and again only on request. */
export function Health(props: { title: string; operation: string; args: object; actions?: Children }) {
  const [round, setRound] = useState(0);
  const actions = (
    <>
      {props.actions}
      <button onClick={() => setRound(round + 1)}>Check again</button>
    </>
  );
  return (
    <Card title={props.title} actions={actions}>
      <Findings key={round} operation={props.operation} args={props.args} />
    </Card>
  );
}

export function VmHealth({ vm }: { vm: VmDetails }) {
  const args = { vm: refOf(vm) };
  const disabled = vm.state !== "off" && "Power off the VM first";
  const prepare = () =>
    confirmRun(
      "Prepare",
      nameOf(vm),
      "virt-v2v installs virtio boot drivers in the guest and removes VMware Tools, under a snapshot. " +
        "The boot is then tested, and the change is reverted if that fails.",
      "prepare",
      args,
    );
  const update = () =>
    confirmRun(
      "Update",
      `the Secure Boot certificates of ${nameOf(vm)}`,
      "This adds Microsoft's certificates of 2023. " +
        "Suspend BitLocker in the guest first, or it asks for its recovery key.",
      "secure-boot.update",
      args,
    );
  const actions = (
    <>
      <Action disabled={disabled} run={prepare}>
        Install boot drivers
      </Action>
      {vm.firmware === "efi" && (
        <Action disabled={disabled} run={update}>
          Update Secure Boot
        </Action>
      )}
    </>
  );
  return (
    <Health
      title="What keeps the VM from starting, and what differs from ESXi"
      operation="check"
      args={args}
      actions={actions}
    />
  );
}
