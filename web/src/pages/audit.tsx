// SPDX-License-Identifier: LGPL-2.1-or-later
// The audit log of all hosts.
import { useState } from "preact/hooks";
import { useQuery } from "../api";
import { time } from "../format";
import type { PageProps } from "../inventory";
import { Table } from "../table";
import { Card, Heading, Loaded, matches, Search } from "../widgets";
import { reword } from "../wording";
import { detailsOf, titleOf } from "./activity";

interface Entry {
  time: number;
  host?: string;
  user?: string;
  address: string;
  action: string;
  target?: string;
  summary?: string;
  outcome: string;
}

export function AuditPage({ inventory }: PageProps) {
  const query = useQuery<{ records: Entry[] }>("audit", { lines: 1000 }, 30_000);
  const [filter, setFilter] = useState("");
  const wanted = (e: Entry) =>
    matches(filter, e.host, e.user, e.address, titleOf(e.action, e.summary), detailsOf(e.summary), e.target, e.outcome);
  return (
    <>
      <Heading title="Audit log" />
      <Card title="Recent logins and changes" actions={<Search label="Filter records" change={setFilter} />}>
        <Loaded query={query}>
          {({ records }) => (
            <Table
              rows={records.filter(wanted).reverse()}
              empty="No records."
              columns={{
                Time: (e) => time(e.time),
                ...(inventory.cluster.clustered && { Host: (e: Entry) => e.host }),
                User: (e) => e.user,
                From: (e) => e.address,
                Action: (e) => (
                  <span>
                    {titleOf(e.action, e.summary)}
                    <small class="line">{detailsOf(e.summary)}</small>
                  </span>
                ),
                Target: (e) => e.target,
                Outcome: (e) => reword(e.outcome),
              }}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
