// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-console.sh on host1.  Every change is made in the browser; hv only looks at the results.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import {
  button,
  card,
  choose,
  dialog,
  fill,
  finder,
  go,
  hv,
  logIn,
  logOut,
  main,
  node,
  open,
  page,
  pick,
  picture,
  row,
  see,
  sidebar,
  submit,
  tab,
  test,
  URL,
  until,
  visit,
} from "./browser-lib.mjs";
import { checkAccessibility, everyPage, survey } from "./survey.mjs";

const { T, LUNETTE_SCREENSHOTS } = process.env;
const OBJECTS = [
  "#/hosts/host2",
  "#/hosts/host3",
  "#/datastore/san",
  "#/network/lan",
  "#/folder/prod",
  "#/pool/team",
  "#/vm/web",
];
const FORMULA = "=db<b>";
/** Buttons that change nothing on the hosts. */
const HARMLESS = /^(My account|Log out|Recent tasks.*|Columns|Export|Check again|Previous|Next)$/;

const status = (vm) => hv("status", vm);
const answer = (topic) => card("What needs attention").getByRole("row", { name: new RegExp(`^${topic}`) });
const lun = row("iSCSI at 198.51.100.254");
const menu = page.getByRole("region", { name: "Actions" });
const focused = () => page.evaluate(() => document.activeElement.ariaLabel ?? document.activeElement.textContent);

/** The guest prints a prompt on its serial port. */
async function hasBooted(vm) {
  await until(() => status(vm).state === "on");
  await pick(vm);
  await tab("Serial");
  await see(">", main.locator(".serial .xterm-rows"));
}

async function discover() {
  await go("Storage");
  await button("Discover iSCSI targets").click();
  await submit("Discover", { Portal: "198.51.100.254" });
}

async function formCluster() {
  await discover();
  await button("Format", lun).click();
  await submit("Format and add", { "Datastore name": "san" });
  await go("Cluster");
  await button("Create cluster").click();
  await submit("Create", { Name: "site", "This host's address": "192.0.2.1" });
  for (const address of ["192.0.2.2", "192.0.2.3"]) {
    await button("Add host").click();
    const token = await dialog.getByRole("textbox").inputValue();
    await visit(`https://${address}:8443/`);
    await logIn("admin", "secret");
    await discover();
    await button("Add", lun).click();
    await submit("Add");
    await go("Cluster");
    await button("Join cluster").click();
    await submit("Join", { Token: token, "This host's address": address });
    await page.goto(`${URL}#/cluster`);
  }
  await go("Overview");
  await see("3 of 3 hosts in service", answer("Hosts"));
  await pick("san");
  await see("3 of 3 hosts", main);
}

async function addPortGroup() {
  await go("Networks");
  await button("Add network").click();
  await submit("Add", { Name: "lan", Connection: "br0" });
  await open("lan", main);
  await see("3 of 3 hosts");
  await pick("host2");
  await tab("Networking");
  await button("Add network").click();
  await submit("Add", { Name: "private", Connection: "" });
  await pick("private");
  await see("host2", main);
  const namesOn = (host) =>
    hv("network", "list", "--host", host)
      .networks.map(({ name }) => name)
      .sort();
  assert.deepEqual([namesOn("host1"), namesOn("host2")], [["lan"], ["lan", "private"]]);
}

async function mistypeAddress() {
  await pick("host2");
  await button("Addresses").click();
  await fill({ "Second network": "198.51.100.2", Migrations: "192.0.2.77" });
  await button("Save", dialog).click();
  await see("does not have the address", dialog.locator(".field", { has: page.getByLabel("Migrations") }));
  await button("Cancel", dialog).click();
  assert.equal(hv("cluster", "status").hosts[1].second_address, undefined);
}

async function createVms() {
  await go("VMs");
  await button("New folder").click();
  await submit("Add", { Name: "prod/front" });
  for (const Name of ["web", FORMULA]) {
    await go("VMs");
    await button("Create VM").click();
    await fill({ Memory: 32, "Thin disk": 1, Network: "lan" });
    if (Name === "web") await fill({ "Or upload an ISO": `${T}/echo.iso` });
    else await refuseName("web");
    await submit("Create", { Name });
    await main.getByRole("heading", { name: Name }).waitFor();
  }
}

async function refuseName(Name) {
  await fill({ Name });
  await button("Create", dialog).click();
  await see("exists", dialog.locator(".field", { has: page.getByLabel("Name") }));
  assert.equal(await dialog.getByLabel("Name").getAttribute("aria-invalid"), "true");
  await checkAccessibility("a dialog");
  await picture("dialog-error");
}

async function useTree() {
  await button("VMs", sidebar).click();
  await node("web").dragTo(node("front"));
  await submit("Move");
  assert.equal(status("web").folder, "prod/front");
  await until(async () => (await node("web").getAttribute("aria-level")) === "4");

  // The rows are: All VMs, prod, front, web, and the other VM.
  await node("prod").focus();
  await node("prod").press("Enter");
  await see("1 VM", main);
  await page.keyboard.press("ArrowLeft");
  await node("web").waitFor({ state: "detached" });
  await page.reload();
  await node(FORMULA).waitFor();
  assert.equal(await node("web").count(), 0, "a collapsed folder stays so");
  await node("All VMs").focus();
  for (const [key, reached] of [
    ["ArrowDown", "prod"],
    ["ArrowRight", "prod"],
    ["ArrowRight", "front"],
    ["ArrowDown", "web: off"],
  ]) {
    await page.keyboard.press(key);
    await until(async () => (await focused()) === reached);
  }
  await page.keyboard.press("Shift+F10");
  await until(async () => (await focused()) === "Power on");
  await checkAccessibility("a context menu");
  await picture("context-menu");
  await page.keyboard.press("Enter");
  await hasBooted("web");

  for (const [view, parent] of Object.entries({ Storage: "san", Networks: "lan" })) {
    await button(view, sidebar).click();
    await node(parent).press("ArrowRight");
    await node("web").waitFor();
  }
  await button("Hosts", sidebar).click();
}

async function tagBoth() {
  await go("Tags");
  await button("Add category").click();
  await submit("Save", { Name: "tier" });
  await button("Add tag").click();
  await submit("Save", { Name: "gold" });
  await button("Add attribute").click();
  await submit("Save", { Name: "owner" });
  await node("web").click();
  await node(FORMULA).click({ modifiers: ["Control"] });
  await node(FORMULA).click({ button: "right" });
  await button("Assign tag", menu).click();
  await submit("Assign");
  await tab("Settings");
  await button("Edit", card("Custom attributes")).click();
  await submit("Save", { owner: "Ann" });
  assert.deepEqual([status(FORMULA).tags, status("web").attributes], [["tier/gold"], { owner: "Ann" }]);
  await finder.fill("gold");
  await until(async () => (await sidebar.getByRole("treeitem").count()) === 2);
  await finder.fill("");

  await go("VMs");
  const [file] = await Promise.all([page.waitForEvent("download"), button("Export").click()]);
  const lines = readFileSync(await file.path(), "utf8").split("\r\n");
  assert.match(lines[1], /^"'=db<b>","off",.*"tier\/gold",.*,1073741824,"san","lan"/);
  await button("Columns").click();
  await main.getByLabel("Provisioned").check();
  await see(/^1\sGiB$/, row("web"));
  await main.getByLabel("Provisioned").uncheck();
  await page.keyboard.press("Escape");
}

async function addPool() {
  await go("Pools");
  await button("New pool").click();
  await submit("Add", { Name: "team" });
  await open("team", main);
  await see("0 used, no limit", card("Quota"));
  await button("Edit", card("Quota")).click();
  await fill({ vCPUs: 1.5 });
  await button("Save", dialog).click();
  await see("whole number", dialog);
  // Another pool takes the name of the one that the dialog is about.
  hv("pool", "rename", "team", "former");
  hv("pool", "add", "team");
  await fill({ vCPUs: 1 });
  await button("Save", dialog).click();
  await see("has been renamed", dialog);
  await button("Cancel", dialog).click();
  await main.getByRole("heading", { name: "former" }).waitFor();
  hv("pool", "remove", "team");
  hv("pool", "rename", "former", "team");
  await main.getByRole("heading", { name: "team" }).waitFor();
  await button("Edit", card("Quota")).click();
  await submit("Save", { vCPUs: 1, "Memory (MiB)": 1536 });
  await see(/of 1.5\sGiB/, card("Quota"));
  await button("Edit", card("Resources")).click();
  await submit("Save", { "Memory limit (MiB)": 2048 });
  await see(/at most 2\sGiB/, card("Resources"));
  await pick("web");
  await choose("More", "Move to pool");
  await submit("Move", { Pool: "team" });
  await go("Accounts");
  await button("Grant a role").click();
  await submit("Grant", { For: "group", Name: "developers", Place: { label: "Pool team" } });
  assert.equal(status("web").pool, "team");
  await go("Storage");
  await button("Search for waste").click();
  await see("Nothing was found", card("Waste"));
}

async function migrate() {
  await pick("web");
  for (const host of status("web").host === "host3" ? ["host2", "host3"] : ["host3"]) {
    await choose("More", "Migrate");
    await fill({ Destination: host });
    await see(/^compatible/, dialog);
    await submit("Migrate");
    assert.deepEqual([status("web").host, status("web").state], [host, "on"]);
    await main.getByRole("link", { name: host }).waitFor();
  }
  await node(FORMULA).dragTo(node("host2"));
  await submit("Migrate");
  assert.deepEqual([status(FORMULA).host, status(FORMULA).state], ["host2", "off"]);
}

async function backUp() {
  await go("Overview");
  await see("2 of 2 VMs without a good backup", answer("Backups"));
  await see("Any one host can fail now", answer("Host failure"));
  await go("Backups");
  await button("New job").click();
  await submit("Save", { Name: "nightly", Schedule: "manual", Target: "/srv/vms" });
  await pick("web");
  await tab("Backups");
  await button("Back up now").click();
  await submit("Back up");
  await go("Overview");
  await see("1 of 2 VMs without a good backup", answer("Backups"));
  await open("Backups", answer("Backups"));
  await see(/^1 VM$/, main);
  await see(FORMULA, main);
}

async function actOnBoth() {
  await node("web").click();
  await node(FORMULA).click({ modifiers: ["Control"] });
  await node(FORMULA).click({ button: "right" });
  await button("Migrate", menu).click();
  await submit("Migrate", { Destination: "host2" });
  await see("Migrate: 1 of 1 VM.", page);
  hv("migrate", "--tags", "tier/gold", "host3");

  await go("Schedules");
  await button("New schedule").click();
  await dialog.getByLabel("tier/gold").check();
  await dialog.getByText("Exceptions").click();
  await submit("Save", { Name: "evening", Action: "Power on", Schedule: "manual", "Except VMs that match": "=*" });
  await button("Edit", row("evening")).click();
  assert.equal(await dialog.getByLabel("Begin no VM after").inputValue(), "");
  await submit("Save", { "Begin no VM after (minutes)": "30" });
  const [{ operation, tags, window }] = hv("schedule", "list").schedules;
  assert.deepEqual([operation, tags, window], ["start", ["tier/gold"], 30]);
  await button("Run now", row("evening")).click();
  await see("web", dialog);
  await submit("Run");
  await see("evening: 0 of 1 VM. web: it is on", page);
}

async function loseHost() {
  await go("Overview");
  writeFileSync(`${T}/cut-power`, "");
  await see(/2 of 3 hosts in service; host3: (offline|isolated)/, answer("Hosts"));
  await see("Capacity of the 2 hosts that are online");
  await pick("web");
  await main.getByRole("link", { name: /^host[12]$/ }).waitFor();
  await until(() => status("web").state === "on" && status("web").host !== "host3");
  await hasBooted("web");
  await sidebar.getByRole("treeitem", { name: "host3: offline" }).waitFor();
}

async function restore() {
  const { uid } = status("web");
  await pick("web");
  await choose("Power", "Power off");
  await submit("Power off");
  await tab("Backups");
  await button("Restore").click();
  await submit("Restore", { Restore: "replace" });
  await button("Power on").click();
  await hasBooted("web");
  assert.deepEqual([status("web").uid, status("web").folder], [uid, "prod/front"]);

  await pick(FORMULA);
  await choose("More", "Delete");
  await see(`[san] ${FORMULA}/${FORMULA}.vmdk`, dialog);
  await see(`nightly: ${FORMULA}`, dialog);
  await submit("Delete");
  await node(FORMULA).waitFor({ state: "detached" });
}

async function loseConnection() {
  await go("Overview");
  await page.route("**/api/call/watch", (route) => route.abort());
  await see(/out of date: it is from .*\d/);
  assert.match(await card("Hosts").evaluate((element) => getComputedStyle(element).filter), /grayscale/);
  await picture("disconnected");
  await page.unrouteAll();
  await page.getByText("out of date").waitFor({ state: "detached" });
}

async function readOnly() {
  await logOut();
  await page.getByLabel("User name").waitFor();
  await checkAccessibility("the login page");
  await logIn("viewer", "secret");
  await node("web").click({ button: "right" });
  await everyPage(OBJECTS, async (address) => {
    if (address === "#/account") return;
    const offered = page.locator(":is(button, [role=button]):not(th *, .views *)").filter({ visible: true });
    const changes = (await offered.allInnerTexts()).filter((text) => !HARMLESS.test(text));
    assert.deepEqual(changes, [], `${address} offers ${changes}`);
  });
}

await test(async () => {
  await logIn("admin", "secret");
  await see("There is no datastore yet");
  if (LUNETTE_SCREENSHOTS) await survey("empty", ["#/hosts/host1", "#/vm/gone"]);
  for (const step of [
    formCluster,
    addPortGroup,
    mistypeAddress,
    createVms,
    useTree,
    tagBoth,
    addPool,
    migrate,
    backUp,
    actOnBoth,
  ]) {
    console.log(step.name);
    await step();
  }
  if (LUNETTE_SCREENSHOTS) await survey("full", OBJECTS);
  await loseHost();
  await survey("failing", OBJECTS);
  for (const step of [restore, loseConnection, readOnly]) {
    console.log(step.name);
    await step();
  }
});
