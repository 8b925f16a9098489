// SPDX-License-Identifier: LGPL-2.1-or-later
// The report of waste.  It reads every VM, so it runs only on request.
import { useState } from "preact/hooks";
import { call } from "../api";
import { size } from "../format";
import { Table } from "../table";
import { Action, Card } from "../widgets";
import { reword } from "../wording";

interface Report {
  items: { kind: string; name: string; path?: string; bytes?: number; note: string }[];
  warnings?: string[];
}

const KINDS: Record<string, string> = {
  orphan: "Orphaned disk",
  unknown: "Disk of unknown use",
  snapshot: "Old snapshot",
  cpus: "Too many CPUs",
  memory: "Too much memory",
};

export function Waste() {
  const [report, setReport] = useState<Report>();
  return (
    <Card title="Waste" actions={<Action run={() => call<Report>("waste").then(setReport)}>Search for waste</Action>}>
      {report?.warnings?.map((text) => (
        <p class="notice warning">{reword(text)}</p>
      ))}
      {report ? (
        <Table
          rows={report.items}
          empty={report.warnings?.length ? "Nothing was found in what could be read." : "Nothing was found."}
          columns={{
            Kind: (item) => KINDS[item.kind],
            Name: (item) => item.path ?? item.name,
            Size: (item) => item.bytes !== undefined && size(item.bytes),
            Note: (item) => reword(item.note),
          }}
        />
      ) : (
        <p class="hint">
          Lists orphaned disks, old snapshots, and VMs that are much larger than their use. Nothing is deleted.
        </p>
      )}
    </Card>
  );
}
