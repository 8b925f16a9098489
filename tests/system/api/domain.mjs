// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-domain.sh, once as an administrator and once as an owner.
import assert from "node:assert/strict";
import {
  button,
  card,
  choose,
  dialog,
  fill,
  go,
  hv,
  logIn,
  open,
  page,
  pick,
  picture,
  row,
  see,
  submit,
  tab,
  test,
  until,
} from "./browser-lib.mjs";
import { everyPage, survey } from "./survey.mjs";

const vm = (name) => hv("list").machines.find((machine) => machine.name === name);
const pool = () => hv("pool", "usage").pools.find(({ name }) => name === "teams/web");

async function administrator() {
  await logIn("boss@example.test", process.env.PASSWORD);
  await go("Pools");
  await button("New pool").click();
  await submit("Add", { Name: "teams/web", "CPU shares": "high", "Memory limit": 4096 });
  await open("teams/web");
  await see("high shares");
  await button("Edit", card("Quota")).click();
  await submit("Save", { vCPUs: 2, Memory: "512,0", Snapshots: 3, gold: true });
  assert.deepEqual(pool().quota, { cpus: 2, memory_bytes: 2 ** 29, snapshots: 3, templates: ["gold"] });
  await see("0 of 3");
  await button("Edit", card("Quota")).click();
  await submit("Save", { Snapshots: "" });
  assert.deepEqual(pool().quota, { cpus: 2, memory_bytes: 2 ** 29, templates: ["gold"] });
  await pick("payroll");
  await choose("More", "Move to pool");
  await submit("Move", { Pool: "teams" });
  assert.equal(vm("payroll").pool, "teams");
  await go("Accounts");
  await button("Grant a role").click();
  await submit("Grant", { Name: "web team", Place: "Pool teams/web" });
  await see("Owner", row("Group web team"));
  await survey("pools", ["#/pool/teams%2Fweb"]);
}

async function owner() {
  await logIn("alice@example.test", process.env.PASSWORD);
  await pick("gold");
  await button("New VM from template").click();
  await submit("Create", { Name: "shop" });
  await tab("Snapshots");
  await button("Take snapshot").click();
  await submit("Take snapshot", { Name: "fresh" });
  await button("Revert").click();
  await submit("Revert");
  hv("backup", "run", "nightly");
  await tab("Backups");
  await button("Restore").click();
  await submit("Restore", { Name: "shop-copy" });
  await see("shop-copy", page.getByRole("heading"));
  assert.equal(vm("shop-copy").pool, "teams/web");

  await choose("More", "Clone");
  await fill({ Name: "third" });
  await button("Create", dialog).click();
  await see("quota of vCPUs: it uses 2 of 2", dialog);
  await picture("quota-refusal");
  await button("Cancel", dialog).click();
  await choose("More", "Delete");
  await submit("Delete");
  await until(() => !vm("shop-copy"));

  const objects = [`#/vm/${vm("shop").uid}`, `#/vm/${vm("gold").uid}`, "#/pool/teams%2Fweb"];
  await everyPage(objects, async (address) => {
    assert.doesNotMatch(await page.locator("body").innerText(), /payroll|administrator role|cannot give/, address);
    await picture(`owner-${address.replace(/\W+/g, "-")}`);
  });
}

await test({ administrator, owner }[process.argv[3]]);
