// SPDX-License-Identifier: LGPL-2.1-or-later
// Users and API tokens.
import { useState } from "preact/hooks";
import { call, refresh, run, session, useQuery } from "../api";
import {
  ask,
  Choice,
  chosen,
  confirmRun,
  Count,
  filled,
  Items,
  saveChanges,
  Several,
  showSecret,
  Text,
  type Values,
} from "../dialog";
import { time } from "../format";
import { type Inventory, type PageProps, vmChoices } from "../inventory";
import { Table } from "../table";
import { Action, Card, Heading, Loaded } from "../widgets";
import { FolderSelection } from "./folders";
import { Grants, grantsOfUser } from "./grants";

interface Account {
  name: string;
  role: string;
  vms?: string[];
  vm_uids?: string[];
  folders?: string[];
  totp?: boolean;
  created_time: number;
  expiry_time?: number;
}

const roles: [string, string][] = [
  ["read-only", "Read-only"],
  ["none", "Only grants"],
  ["power", "Power control"],
  ["operator", "Operator"],
  ["admin", "Administrator"],
];
const monitoring = { role: "metrics", title: "Metrics only" };
const tokenRoles: [string, string][] = [...roles, [monitoring.role, monitoring.title]];
const hasVms = (role: string): boolean => role === "operator" || role === "power";
const SYSTEM = "System account";
/** Only those that have one-time codes are listed. */
const systemAccount = (name: string): Account => ({
  name: `system:${name}`,
  role: SYSTEM,
  totp: true,
  created_time: 0,
});
const describe = ({ role, vms = [], folders = [] }: Account): string =>
  (tokenRoles.find(([name]) => name === role)?.[1] ?? role) +
  (hasVms(role) ? ` of ${[...vms, ...folders.map((path) => `folder ${path}`)].join(", ") || "no VM"}` : "");

const limited = (accounts: Account[] = []): string[] =>
  accounts.filter(({ role }) => role === "none" || hasVms(role)).map(({ name }) => name);

function RoleFields({ inventory, account, token }: { inventory: Inventory; account?: Account; token?: boolean }) {
  const [role, setRole] = useState(account?.role ?? "read-only");
  return (
    <>
      <Choice label="Role" name="role" options={token ? tokenRoles : roles} value={role} change={setRole} />
      {hasVms(role) && (
        <Several
          label={
            role === "power" ? "VMs that it can start and stop" : "VMs whose power and console the operator controls"
          }
          name="vms"
          options={vmChoices(inventory)}
          values={account?.vm_uids}
        />
      )}
      {hasVms(role) && <FolderSelection values={account?.folders} />}
    </>
  );
}

const argsOf = ({ vms, folders, ...values }: Values): object => ({
  ...filled(values, "days"),
  ...(vms && { vms: chosen(vms) }),
  ...(folders && { folders: chosen(folders) }),
});

async function removeUser(name: string): Promise<void> {
  const { schedules } = await call<{ schedules: { name: string; author: string }[] }>("schedule.list");
  const isOwn = !!session.value?.account && session.value.user === name;
  const consequences = (
    <>
      <p>{isOwn ? "This is your own account. You are logged out at once." : "The user's sessions end at once."}</p>
      <Items label="Grants that are removed" items={await grantsOfUser(name)} />
      <Items
        label="Schedules that fail from then on"
        items={schedules.filter(({ author }) => author === name).map((schedule) => schedule.name)}
      />
    </>
  );
  confirmRun("Remove", name, consequences, "user.remove", { name });
}

export function AccountsPage({ inventory }: PageProps) {
  const users = useQuery<{ users: Account[]; system_totp: string[] }>("user.list");
  const tokens = useQuery<{ tokens: Account[] }>("token.list");
  const editUser = (user?: Account) =>
    ask({
      title: user ? `Edit ${user.name}` : "Add a user",
      button: "Save",
      body: (
        <>
          {!user && <Text label="Name" name="name" />}
          <Text
            label={user ? "New password" : "Password"}
            name="password"
            hint={user ? "unchanged" : "at least 8 characters"}
            optional={!!user}
            secret
          />
          <RoleFields inventory={inventory} account={user} />
        </>
      ),
      submit: user ? saveChanges("user.set", { name: user.name }, argsOf) : (values) => run("user.add", argsOf(values)),
    });
  const createToken = () =>
    ask({
      title: "Create an API token",
      button: "Create",
      body: (
        <>
          <div class="fields">
            <Text label="Name" name="name" />
            <Count label="Expires after (days)" name="days" hint="never" optional />
          </div>
          <RoleFields inventory={inventory} token />
        </>
      ),
      async submit(values) {
        const { token } = await call<{ token: string }>("token.create", argsOf(values));
        refresh();
        showSecret(
          `Token ${values.name}`,
          "Copy it now; it is not shown again. Send it as “Authorization: Bearer TOKEN”.",
          token,
        );
      },
    });
  return (
    <>
      <Heading title="Accounts" />
      <Card title="Users" actions={<Action run={() => editUser()}>Add user</Action>}>
        <Loaded query={users}>
          {(data) => (
            <Table
              rows={[...data.users, ...data.system_totp.map(systemAccount)]}
              empty="No users were added here. The host's own accounts, such as root, can also log in."
              columns={{ Name: (u) => u.name, Role: describe, "One-time codes": (u) => (u.totp ? "Required" : "Off") }}
              actions={(u) => (
                <>
                  {u.role !== SYSTEM && <Action run={() => editUser(u)}>Edit</Action>}
                  {u.totp && (
                    <Action
                      run={() =>
                        confirmRun(
                          "Turn off codes",
                          `for ${u.name}`,
                          "The password alone is then enough to log in.",
                          "user.disable-totp",
                          { name: u.name },
                        )
                      }
                    >
                      Turn off codes
                    </Action>
                  )}
                  {u.role !== SYSTEM && (
                    <Action kind="danger" run={() => removeUser(u.name)}>
                      Remove
                    </Action>
                  )}
                </>
              )}
            />
          )}
        </Loaded>
      </Card>
      <Grants
        inventory={inventory}
        holders={{ user: limited(users.data?.users), token: limited(tokens.data?.tokens) }}
      />
      <Card title="API tokens" actions={<Action run={createToken}>Create token</Action>}>
        <Loaded query={tokens}>
          {(data) => (
            <Table
              rows={data.tokens}
              empty="No tokens."
              columns={{
                Name: (t) => t.name,
                Role: describe,
                Created: (t) => time(t.created_time),
                Expires: (t) => time(t.expiry_time) || "Never",
              }}
              actions={(t) => (
                <Action
                  kind="danger"
                  run={() =>
                    confirmRun("Revoke", t.name, "Programs that use it lose their access at once.", "token.revoke", {
                      name: t.name,
                    })
                  }
                >
                  Revoke
                </Action>
              )}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
