// SPDX-License-Identifier: LGPL-2.1-or-later
// Roles on pools and folders.
import { useState } from "preact/hooks";
import { call, type Grant, run, useQuery } from "../api";
import { ask, Choice, confirmRun, Text } from "../dialog";
import type { Inventory } from "../inventory";
import { Table } from "../table";
import { Action, Card, Loaded } from "../widgets";

const KINDS = { group: "Group", user: "User", token: "API token" };
type Kind = keyof typeof KINDS;
type Row = Grant & Partial<Record<Kind, string>>;

const ROLES = { owner: "Owner", operator: "Operator", power: "Power control", "read-only": "Read-only" };
const SITE_ROLES = { "read-only": "Read-only", admin: "Administrator" };
const TITLES: Record<string, string> = { ...ROLES, ...SITE_ROLES };

const holderOf = (row: Row): string =>
  (Object.keys(KINDS) as Kind[]).flatMap((kind) => (row[kind] ? `${KINDS[kind]} ${row[kind]}` : [])).join();
const placeOf = ({ pool, folder }: Row): string =>
  pool ? `Pool ${pool}` : folder ? `Folder ${folder}` : "The whole site";

export async function grantsOfUser(name: string): Promise<string[]> {
  const { grants } = await call<{ grants: Row[] }>("grant.list");
  return grants.filter((row) => row.user === name).map((row) => `${placeOf(row)}: ${TITLES[row.role] ?? row.role}`);
}

/** "holders" are the users and tokens that a grant can limit.  The field "place" has the arguments for it, as JSON. */
function GrantFields({ inventory, holders }: { inventory: Inventory; holders: Record<"user" | "token", string[]> }) {
  const [kind, setKind] = useState<Kind>("group");
  const places: [string, string][] = [
    ...inventory.pools.map((pool): [string, string] => [JSON.stringify({ pool }), `Pool ${pool}`]),
    ...inventory.folders.map((folder): [string, string] => [JSON.stringify({ folder }), `Folder ${folder}`]),
  ];
  if (kind === "group") places.push(["{}", "The whole site"]);
  const [chosenPlace, setPlace] = useState<string>();
  const place = places.find(([value]) => value === chosenPlace)?.[0] ?? places[0]?.[0];
  return (
    <>
      <div class="fields">
        <Choice label="For" name="kind" options={Object.entries(KINDS)} change={(next) => setKind(next as Kind)} />
        {kind === "group" ? (
          <Text label="Name" name="holder" hint="developers@example.org" />
        ) : (
          <Choice key={kind} label="Name" name="holder" options={holders[kind]} />
        )}
      </div>
      <div class="fields">
        <Choice key={kind} label="Place" name="place" options={places} value={place} change={setPlace} />
        <Choice
          key={place === "{}"}
          label="Role"
          name="role"
          options={Object.entries(place === "{}" ? SITE_ROLES : ROLES)}
        />
      </div>
      <p>An administrator or a read-only account has the whole site. Give a team's accounts the role “Only grants”.</p>
    </>
  );
}

export function Grants(props: Parameters<typeof GrantFields>[0]) {
  const query = useQuery<{ grants: Row[] }>("grant.list");
  const add = () =>
    ask({
      title: "Grant a role",
      button: "Grant",
      body: <GrantFields {...props} />,
      submit: ({ kind, holder, place, role }) => run("grant.add", { role, [kind]: holder, ...JSON.parse(place) }),
    });
  function remove(row: Row): void {
    const { role, ...target } = row;
    const consequence = `${holderOf(row)} loses the role ${TITLES[role]} at once. Place: ${placeOf(row)}.`;
    confirmRun("Remove", "the grant", consequence, "grant.remove", target);
  }
  return (
    <Card title="Grants" actions={<Action run={add}>Grant a role</Action>}>
      <Loaded query={query}>
        {({ grants }) => (
          <Table
            rows={grants}
            empty="No grants. A grant gives a group, a user or a token a role on a pool or folder."
            columns={{ Holder: holderOf, Role: (row) => TITLES[row.role] ?? row.role, Place: placeOf }}
            actions={(row) => (
              <Action kind="danger" run={() => remove(row)}>
                Remove
              </Action>
            )}
          />
        )}
      </Loaded>
    </Card>
  );
}
