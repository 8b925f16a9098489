// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-host-pages.sh, on host1.  The arguments after Chromium name the parts.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import {
  button,
  card,
  dialog,
  fill,
  go,
  hv,
  logIn,
  main,
  node,
  open,
  page,
  picture,
  row,
  see,
  sh,
  submit,
  tab,
  test,
  URL,
  until,
} from "./browser-lib.mjs";

const PORTAL = "198.51.100.254";
const datastores = (host) => hv("datastore", "list", "--host", host).datastores.map((d) => d.name);
const rowOf = (title, text) => card(title).getByRole("row").filter({ hasText: text }).first();

async function memory() {
  await page.goto(`${URL}#/host/System`);
  await button("Edit", card("Memory for VMs")).click();
  await fill({ Limit: 500 });
  await button("Save", dialog).click();
  await see("is not a ratio", dialog);
  await submit("Save", { Limit: 150 });
  await see("Up to 150%", card("Memory for VMs"));
  assert.equal(hv("host", "memory", "status").overcommit_percent, 150);
}

async function storage() {
  await page.goto(`${URL}#/hosts/host2/Storage`);
  await button("Discover iSCSI targets").click();
  await fill({ Portal: PORTAL, "Discover on all hosts": true });
  await button("Discover", dialog).click();
  await see(/host1: cannot discover/, dialog);
  await submit("Discover", { "Discover on all hosts": false });
  await button("Format", rowOf("LUNs", "array")).click();
  await submit("Format and add", {
    "Datastore name": "san",
    "Mount options": "fence=time,force_time",
    "Add it to all hosts": false,
  });
  await see("online", rowOf("Datastores of host2", "san"));
  assert(!datastores("host1").includes("san"));
  assert.deepEqual(await card("Datastores of host2").getByRole("link").allInnerTexts(), ["ds"]);
  await picture("storage-of-host2");
  await button("Remove", rowOf("Datastores of host2", "san")).click();
  await submit("Remove");
  assert(!datastores("host2").includes("san"));

  sh(`ip route delete unreachable ${PORTAL}`);
  await go("Storage");
  await main.getByLabel("Host", { exact: true }).selectOption("host2");
  await see("only2", card("Datastores of host2"));
  await button("Add", rowOf("LUNs", "array")).click();
  await submit("Add", { "Mount options": "ro" });
  assert(datastores("host1").includes("san"));
  await button("Rename", rowOf("Datastores of host2", "san")).click();
  await submit("Rename", { Name: "gold" });
  assert(datastores("host1").includes("gold"));
  await button("Remove", rowOf("Datastores of host2", "gold")).click();
  await submit("Remove", { "Remove it from all hosts": true });
  assert(!datastores("host1").includes("gold"));
  await button("Rescan all hosts").click();
  const rescans = () => hv("task", "list").tasks.filter((t) => t.operation === "storage.rescan" && t.state === "done");
  await until(() => new Set(rescans().map((t) => t.target)).size === 2);
  await button("Forget", row(/^198.*Forget/)).click();
  await submit("Forget");
  assert.deepEqual(hv("storage", "list").portals, []);
}

async function system() {
  await page.goto(`${URL}#/hosts/host2/System`);
  await button("Edit", card("Autostart")).click();
  await submit("Save", { "Start VMs with the host": false, Delay: 12, "When the host": "poweroff" });
  await see("12 s", card("Autostart"));
  const { enabled, delay, stop } = hv("host", "autostart", "status", "--host", "host2");
  assert.deepEqual([enabled, delay, stop], [false, 12, "poweroff"]);
  assert.equal(hv("host", "autostart", "status").delay, 0);
  await see("Set for the cluster", card("Memory for VMs"));
  await button("Edit", card("vSphere API")).click();
  await submit("Save", { "Clients find": "vcenter", "Datacenter name": "Zurich" });
  await see("vCenter Server", card("vSphere API"));
  await picture("system-of-host2");
  await button("Edit", card("vSphere API")).click();
  await submit("Save", { "Clients find": "esxi", "Datacenter name": "ha-datacenter" });
  const fingerprint = () => card("Certificate").locator("dd").last().innerText();
  const before = await fingerprint();
  await button("Create self-signed").click();
  await submit("Create");
  await until(async () => (await fingerprint()) !== before);
  await tab("Health");
  await see("only2", main);
  await picture("health-of-host2");
}

async function trial() {
  await go("Trial");
  await see("A trial shows which VMs");
  await button("Try a datastore").click();
  await submit("Next", { Datastore: "ds" });
  await submit("Start", { silent: true });
  await picture("trial-running");
  await button("Cancel", card("A trial is running")).click();

  await button("Try a datastore").click();
  await submit("Next", { Datastore: "ds" });
  await fill({ "VMs at once": 65 });
  await button("Start", dialog).click();
  await see("At most 64", dialog);
  await submit("Start", { "VMs at once": 3, "Time for each boot": 20 });
  await see("Last trial: ds");
  await page.reload();
  await see("Boots", row("web login"));
  await see("<b>x</b>", row("Does not boot"));
  await see("allow more time", row("silent"));
  assert.doesNotMatch(await card("Verdicts").innerText(), /'hv |--[a-z]/);
  await picture("trial");
  await button("Details", row("panics")).click();
  await submit("Close");
  const [download] = await Promise.all([page.waitForEvent("download"), open("Download the report")]);
  assert.equal(download.suggestedFilename(), "lunette-trial.html");
  assert.match(readFileSync(await download.path(), "utf8"), /Lunette trial report/);

  await button("Try an ESXi host").click();
  await submit("Next", { Host: "127.0.0.1:8443", User: "admin", Password: "secret" });
  await submit("Trust");
  await submit("Start", { web: true });
  await see("Last trial: esxi://127.0.0.1:8443");
  await see("Boots", row("web login"));
}

/** A page and its dialogs stay with their host while its name passes to another. */
async function rename() {
  const heading = (name) => main.getByRole("heading", { name, exact: true }).waitFor();
  const { uid } = hv("cluster", "status").hosts.find(({ name }) => name === "host2");
  function swap() {
    hv("host", "rename", "host1", "spare");
    hv("host", "rename", "host2", "host1");
    hv("host", "rename", "spare", "host2");
  }
  await page.goto(`${URL}#/hosts/host2/System`);
  await button("Edit", card("Autostart")).click();
  swap();
  await submit("Save", { Delay: 34 });
  await heading("host1");
  assert.equal(hv("host", "autostart", "status", "--host", uid).delay, 34);

  await button("Rename").click();
  swap();
  await submit("Rename", { Name: "second" });
  await heading("second");
  assert.equal(hv("cluster", "status").hosts.find(({ name }) => name === "second").uid, uid);

  await page.goto(`${URL}#/cluster/DRS`);
  await button("Add rule").click();
  await fill({ Name: "pinned", Rule: "avoid", web: true, second: true });
  hv("host", "rename", "second", "host2");
  hv("host", "rename", "host1", "second");
  await submit("Add");
  assert.deepEqual(hv("drs", "rule", "list").rules[0].host_uids, [uid]);
  hv("host", "rename", "second", "host1");
}

/** host2 has lost power, and a rule names it. */
async function remove() {
  await page.goto(`${URL}#/hosts/host2`);
  await button("Remove from cluster").click();
  await submit("Remove");
  await see("DRS rule pinned", dialog);
  await picture("remove-anyway");
  await button("Remove anyway", dialog).click();
  await node("host2").waitFor({ state: "detached" });
  await page.goto(`${URL}#/cluster/DRS`);
  await see("host2", card("Rules").locator(".notice"));
}

await test(async () => {
  await logIn("admin", "secret");
  await go("VMs");
  for (const part of process.argv.slice(3)) {
    console.log(part);
    await { memory, storage, system, rename, trial, remove }[part]();
  }
});
