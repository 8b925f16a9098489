// SPDX-License-Identifier: LGPL-2.1-or-later
// The fields that choose the VMs of a backup job or a schedule.
import { useState } from "preact/hooks";
import { useQuery } from "../api";
import { Choice, Several, Text } from "../dialog";
import { names } from "../format";
import { type Inventory, vmChoices } from "../inventory";
import { FolderSelection } from "./folders";

/** "vms" and "exclude" have the names of the VMs whose IDs are listed, patterns, and the names of lost VMs. */
export interface Selected {
  vms: string[];
  vm_uids: string[];
  exclude: string[];
  exclude_uids: string[];
  folders?: string[];
  tags?: string[];
}

/** Do the job and the inventory agree on the names?  After a rename, one of them is briefly out of date. */
export function isCurrent(job: Selected, inventory: Inventory): boolean {
  const known = new Map(vmChoices(inventory));
  const agree = (texts: string[], uids: string[]) =>
    uids.every((uid) => !known.has(uid) || texts.includes(known.get(uid)!));
  return agree(job.vms, job.vm_uids) && agree(job.exclude, job.exclude_uids);
}

/** Is it a pattern that a comma-separated field returns unchanged? */
const fitsPatternField = (text: string): boolean => /[*?]/.test(text) && names(text)[0] === text;

/** Divides a list into checkboxes and patterns.  What is no VM goes back to the host as it came. */
export function fieldsOf(inventory: Inventory, texts: string[] = [], uids: string[] = []) {
  const vms = new Map(vmChoices(inventory));
  const present = uids.filter((uid) => vms.has(uid));
  const rest = [...texts];
  for (const uid of present) rest.splice(rest.indexOf(vms.get(uid)!), 1);
  const others = rest.filter((text) => !fitsPatternField(text));
  return {
    options: [...vms, ...others.map((text): [string, string] => [text, `${text} (by name)`])],
    values: [...present, ...others],
    patterns: rest.filter(fitsPatternField).join(", "),
  };
}

export function Exceptions({ inventory, job }: { inventory: Inventory; job?: Selected }) {
  const { options, values, patterns } = fieldsOf(inventory, job?.exclude, job?.exclude_uids);
  return (
    <details open={!!job?.exclude.length}>
      <summary>Exceptions</summary>
      <div class="stack">
        <Several label="Except these VMs" name="exclude" options={options} values={values} />
        <Text label="Except VMs that match" name="exclude_patterns" value={patterns} hint="test-*" optional />
      </div>
    </details>
  );
}

export function Selection({ inventory, job }: { inventory: Inventory; job?: Selected }) {
  const hasAll = !job || (job.vms.join() === "*" && !job.vm_uids.length);
  const [scope, setScope] = useState(hasAll ? "all" : "some");
  const tags = useQuery<{ tags: { name: string }[] }>("tag.list").data?.tags.map((tag) => tag.name) ?? [];
  const included = hasAll ? fieldsOf(inventory) : fieldsOf(inventory, job.vms, job.vm_uids);
  return (
    <>
      <Choice
        label="VMs"
        name="scope"
        value={scope}
        change={setScope}
        options={[
          ["all", "All, also future ones"],
          ["some", "Chosen VMs"],
        ]}
      />
      {scope === "some" && (
        <>
          <Several label="Chosen VMs" name="vms" options={included.options} values={included.values} />
          <FolderSelection values={job?.folders} />
          {!!(tags.length || job?.tags?.length) && (
            <Several label="Also the VMs with any of these tags" name="tags" options={tags} values={job?.tags} />
          )}
          <Text label="Also VMs that match" name="patterns" value={included.patterns} hint="web-*" optional />
        </>
      )}
      <Exceptions inventory={inventory} job={job} />
    </>
  );
}
