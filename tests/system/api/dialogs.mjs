// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-dialogs.sh.
import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import {
  button,
  card,
  choose,
  dialog,
  fill,
  go,
  hold,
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
  sh,
  sidebar,
  submit,
  tab,
  test,
  URL,
  until,
} from "./browser-lib.mjs";
import { checkAccessibility } from "./survey.mjs";

const { T, MNT } = process.env;
const create = (name, ...options) => hv("create", name, "--dir", "ds", "-m", "16", "--register", ...options);
const schedule = (name, ...rest) => sh(`hv schedule add ${name} --schedule manual ${rest.join(" ")}`);
const names = () => hv("list").machines.map(({ name }) => name);
const listed = (label) => dialog.getByRole("list", { name: label }).getByRole("listitem").allInnerTexts();
const field = (label) => dialog.locator(".field", { has: page.getByLabel(label) });
const cancel = () => button("Cancel", dialog).click();
const disksOf = (vm) => hv("status", vm).drives.filter(({ kind }) => kind === "disk");
const highlighted = () => sidebar.getByRole("treeitem", { selected: true }).allInnerTexts();

async function refused(name, fields, label, pattern) {
  await fill(fields);
  await button(name, dialog).click();
  await see(pattern, label ? field(label) : dialog);
  const alert = await dialog.getByRole("alert").boundingBox();
  const footer = await dialog.locator("form > .actions button").last().boundingBox();
  assert(alert.y > 0 && alert.y + alert.height <= footer.y, "the error is out of view");
}

async function download(click) {
  const [file] = await Promise.all([page.waitForEvent("download"), click()]);
  return readFileSync(await file.path());
}

async function deleteMany() {
  const doomed = Array.from({ length: 11 }, (_, i) => `t${i}`);
  for (const name of doomed) create(name, "--disk", "1M:thin");
  sh(`mkdir "$MNT/shared"; vdisk create "$MNT/shared/data.vmdk" 1M`);
  hv("set", "t0", "--attach-disk", `${MNT}/shared/data.vmdk`);
  hv("clone", "t1", "tclone", "--linked", "--register");
  schedule("some", "--vms 't0,t1?,web' -- start");
  schedule("other", "--vms web -- start");
  hv("start", "web");
  await go("VMs");
  await see("on", row("web"));
  await main.getByLabel("Select t1", { exact: true }).check();
  await choose("More", "Delete");
  await see("Cannot delete t1: delete the linked clones first");
  await main.getByLabel("Select t2", { exact: true }).check();
  await choose("More", "Delete");
  await page.getByRole("dialog", { name: "Delete t2?" }).waitFor();
  assert.deepEqual(await listed("Left out"), ["t1 (has linked clones)"]);
  await cancel();

  await row("tclone").waitFor();
  await main.getByLabel("Select all").check();
  await choose("More", "Delete");
  await dialog.waitFor();
  assert.deepEqual(await listed(/^VMs$/), [...doomed, "tclone"]);
  assert.equal((await listed("Disks that are deleted")).length, 12);
  assert.deepEqual(await listed("Disks that stay"), ["[ds] shared/data.vmdk: it is outside the VM's directory"]);
  assert.deepEqual(await listed("Snapshots that are deleted"), ["1 snapshot of t1"]);
  assert.deepEqual(await listed("Schedules that lose"), ["some: t0, t10"]);
  assert.deepEqual(await listed("Left out"), ["web (on)"]);
  await checkAccessibility("a confirmation");
  await submit("Delete");
  await see(/Delete: 12 of 12 VMs. t0: .*data.vmdk is not deleted with this VM/);
  assert.deepEqual(names(), ["web"]);
  assert(existsSync(`${MNT}/shared/data.vmdk`));

  create("t0");
  assert(!(await main.getByLabel("Select t0").isChecked()), "a new VM has taken the selection of its namesake");
}

/** Each change comes while the confirmation is open. */
async function deleteOnlyWhatWasConfirmed() {
  const snapshots = () => hv("snapshot", "list", "d1").snapshots.map(({ name }) => name);
  const outdated = /did not include.*open the dialog again/;
  create("d1", "--disk", "1M:thin");
  create("diskless");
  for (const [vm, change] of [
    ["d1", "set d1 --add-disk 1M"],
    ["d1", "snapshot create d1 --name first"],
    ["diskless", "snapshot create diskless --name first"],
  ]) {
    await pick(vm);
    await choose("More", "Delete");
    await dialog.waitFor();
    hv(...change.split(" "));
    await refused("Delete", {}, undefined, outdated);
    await cancel();
  }

  await pick("d1");
  await tab("Snapshots");
  await see("first", main);
  await button("Delete all").click();
  await dialog.waitFor();
  hv("snapshot", "create", "d1", "--name", "second");
  await refused("Delete", {}, undefined, outdated);
  assert.deepEqual(snapshots(), ["first", "second"]);
  await cancel();
  await see("second", main);
  await button("Delete all").click();
  await submit("Delete");
  assert.deepEqual(snapshots(), []);

  // The error of a batch outlasts the page of the VM that it has deleted.
  await pick("diskless");
  await node("d1").click({ modifiers: ["Control"] });
  await node("d1").click({ button: "right" });
  await button("Delete", page.getByRole("region", { name: "Actions" })).click();
  await dialog.waitFor();
  hv("set", "d1", "--add-disk", "1M");
  await submit("Delete");
  await see("diskless is no longer in the inventory");
  await see(/not done for 1 of 2 VMs, such as d1: .*did not include d1_2.vmdk/);
  assert.equal(disksOf("d1").length, 3);

  await pick("d1");
  await choose("More", "Delete");
  await submit("Delete");
  assert(!existsSync(`${MNT}/d1`));
  await go("VMs");
}

/** The guests ignore the power button. */
async function shutDownAndRestart() {
  hv("start", "t0");
  await see("on", row("t0"));
  await main.getByLabel("Select t0").check();
  await choose("More", "Restart");
  await submit("Restart");
  await see("Restart: 2 of 2 VMs were asked.");
  await button("Shut down").click();
  await submit("Shut down");
  await until(() => hv("task", "list", "--running").tasks.filter(({ operation }) => operation === "stop").length === 2);
  assert.equal(await page.getByText("Shut down: 2 of 2").count(), 0);
  for (const vm of ["t0", "web"]) hv("stop", "--hard", vm);
  await go("Audit log");
  await main.getByLabel("Filter records").fill("power off");
  await see("Power off", row("t0"));
}

async function selectInTree() {
  hv("folder", "add", "undefined");
  hv("folder", "add", "box");
  for (const name of ["c1", "c2"]) create(name);
  hv("folder", "put", "box", "c2");
  await button("VMs", sidebar).click();
  await node("c1").click();
  await page.goto(`${URL}#/vm/t0`);
  await main.getByRole("heading", { name: "t0" }).waitFor();
  await node("c2").click({ modifiers: ["Control"] });
  assert.deepEqual(await highlighted(), ["c2", "t0"]);
  await node("box").locator(".arrow").click();
  await node("box").locator(".arrow").click();
  await node("c2").waitFor();
  assert.deepEqual(await highlighted(), ["t0"]);

  assert.throws(() => hv("folder", "rename", "box", "box/inner"), /into itself/);
  await node("undefined").click();
  await button("Remove").click();
  await submit("Remove");
  await main.getByRole("heading", { name: "Virtual machines" }).waitFor();
}

async function leaveFolderDuringRemoval() {
  hv("folder", "add", "slow");
  await node("slow").click();
  await button("Remove").click();
  const held = await hold("*/folder.remove", () => button("Remove", dialog).click());
  await page.keyboard.press("Escape");
  await go("Events");
  await held.continue();
  await node("slow").waitFor({ state: "detached" });
  await page.waitForTimeout(2000);
  assert.match(page.url(), /#\/events$/);
}

async function findByTag() {
  hv("tag", "category", "add", "env");
  for (const [tag, vm] of Object.entries({ prod: "c1", "prod-eu": "c2", preprod: "t0" })) {
    hv("tag", "add", `env/${tag}`);
    hv("tag", "attach", `env/${tag}`, vm);
  }
  const shown = async () => String(await main.getByRole("row").getByRole("link").allInnerTexts());
  await go("Tags");
  await open("c1", main);
  await until(async () => (await shown()) === "c1");
  await go("VMs");
  await main.getByLabel("Filter VMs").fill("prod");
  await until(async () => (await shown()) === "c1");
  await open("c1", main);
  await page.goBack();
  assert.equal(await main.getByLabel("Filter VMs").inputValue(), "prod");
}

/** The host starts the task, but its answer and the first poll are lost. */
async function loseAnswers() {
  await pick("c1");
  await tab("Devices");
  await button("Add disk").click();
  await page.route("**/api/call/task.list", (route) => route.abort(), { times: 1 });
  await fill({ Size: 1 });
  const sent = await hold("task/set", () => button("Add", dialog).click());
  const { "x-csrf-token": csrf, "idempotency-key": key } = sent.request().headers();
  const options = {
    method: "POST",
    headers: { "X-CSRF-Token": csrf, "Idempotency-Key": key },
    body: sent.request().postData(),
  };
  const send = (given) => page.evaluate(async (init) => (await fetch("/api/task/set?again", init)).status, given);
  assert.equal(await send(options), 202);
  assert.equal(await send({ ...options, body: '{"vm": "c1", "memory": 32}' }), 400);
  await sent.abort();
  await dialog.waitFor({ state: "detached" });
  assert.equal(disksOf("c1").length, 1);
}

async function editDevices() {
  const { node: slot } = disksOf("c1")[0];
  const edit = () => button("Edit", row(slot)).click();
  await edit();
  assert.equal(await dialog.getByLabel("Mode").inputValue(), "");
  await refused("Save", { "New size": 2, Limit: "abc" }, "Limit", /“Limit \(IOPS\)”/);
  assert.equal(disksOf("c1")[0].bytes, 2 ** 30);
  await refused("Save", { "New size": 99999, Limit: "100" }, undefined, /TiB|large|limit|most/);
  assert.doesNotMatch(readFileSync(`${MNT}/c1/c1.vmx`, "utf8"), /throughputCap/);
  hv("set", "c1", "--remove", slot);
  hv("set", "c1", "--add-disk", "1G");
  await refused("Save", { "New size": 2, Limit: "" }, undefined, /has changed.*open the dialog again/);
  assert.equal(disksOf("c1")[0].bytes, 2 ** 30);
  await cancel();
  await see("c1_1.vmdk", row(slot));
  await button("Remove", row(slot)).click();
  await see(/c1_1.vmdk \(1.GiB\)/, page.getByRole("dialog", { name: `Remove ${slot} from c1?` }));
  await cancel();

  await button("Attach disk").click();
  await dialog.waitFor();
  await refused("Attach", { "Disk file": "[ds] none.vmdk" }, "Disk file", "cannot attach");
  await cancel();

  for (const name of ["a", "b"]) writeFileSync(`${MNT}/${name}.iso`, Buffer.alloc(2048));
  hv("set", "c1", "--cdrom", `${MNT}/b.iso`);
  await button("Change", row("b.iso")).click();
  assert.equal(await dialog.getByLabel("Image").inputValue(), "[ds] b.iso");
  await cancel();
}

async function refuseSettings() {
  await tab("Settings");
  await button("Edit", card("Boot")).click();
  await refused("Save", { "Secure Boot": true }, undefined, /“Secure Boot”.* is not applied/);
  await cancel();
  await button("Edit", card("CPU and memory")).click();
  await refused("Save", { "CPU limit": "abc" }, "CPU limit", /abc/);
  await refused("Save", { "CPU limit": "", "Memory reservation": 999999 }, "Memory reservation", /999999|exceed|more/);
  await cancel();
  await button("Edit", card("Cloud-init")).click();
  await refused("Save", { "Public SSH keys": "nonsense" }, "Public SSH keys", /^“Public SSH keys” is not a list/);
  await cancel();
}

async function importOva() {
  const properties = [..."abcdefghi"].flatMap((key) => ["--add-property", `${key}=string`]);
  hv("set", "c2", "--add-disk", "1M", "--add-property", "level=int(1..9)", ...properties);
  await pick("c2");
  await choose("More", "Export OVA");
  const ova = await download(() => submit("Export"));
  const upload = (buffer) => ({ "Or upload an OVA": { name: "new.ova", mimeType: "application/x-tar", buffer } });
  async function begin(fields) {
    await go("VMs");
    await button("Import OVA").click();
    await dialog.waitFor();
    await fill(fields);
  }
  await begin(upload(Buffer.from("not an archive")));
  await refused("Import", { Name: "c2" }, "Name", "exists");
  assert(!existsSync(`${MNT}/new.ova`));
  await refused("Import", { Name: " copy " }, undefined, /new.ova/);
  await submit("Import", upload(ova));
  await refused("Import", { level: 42 }, "level", "“level”: give a whole number from 1 to 9");
  await picture("tall-dialog");
  await cancel();
  await until(() => !existsSync(`${MNT}/new.ova`));

  await begin({ ...upload(Buffer.from("replaced")), "File on a datastore": "[ds] c2.ova", Name: " copy " });
  await submit("Import");
  await submit("Import");
  await main.getByRole("heading", { name: "copy", exact: true }).waitFor();
  assert(names().includes("copy"));
}

async function useSchedule() {
  const uids = (...vms) => vms.map((vm) => hv("status", vm).uid);
  const box = (list, vm) => dialog.getByRole("group", { name: list }).getByLabel(vm, { exact: true });
  schedule("hourly", "--vms 'c1,t*' --exclude t0 --keep 1 -- snapshot create");
  await go("Schedules");
  await button("Edit", row("hourly")).click();
  await see("env/prod", dialog); // the tags come later, and move the other fields
  await box("Chosen VMs", "c2").check();
  await box("Except these VMs", "web").check();
  await submit("Save");
  const { vms, vm_uids, exclude_uids } = hv("schedule", "list").schedules.find(({ name }) => name === "hourly");
  assert.deepEqual([vms, vm_uids, exclude_uids], [["c1", "c2", "t*"], uids("c1", "c2"), uids("t0", "web")]);

  hv("schedule", "run", "hourly");
  const snapshotOf = (vm) => `${vm}: ${hv("snapshot", "list", vm).snapshots.at(-1).name}`;
  await button("Run now", row("hourly")).click();
  await dialog.waitFor();
  assert.deepEqual(await listed("Snapshots that are then deleted"), ["c1", "c2"].map(snapshotOf));
  await submit("Run");
  const runs = () => hv("task", "list").tasks.filter(({ operation }) => operation === "schedule.run");
  await until(() => runs()[1]?.state === "done");
}

async function continueInBackground() {
  await choose("More", "Clone");
  await fill({ Name: "later" });
  const held = await hold("task/clone", () => button("Create", dialog).click());
  await button("Continue in background", dialog).click();
  await held.continue();
  await see("later is ready");
  await main.getByRole("heading", { name: "copy", exact: true }).waitFor();
}

async function useFiles() {
  const file = (name) => ({ name, mimeType: "text/plain", buffer: Buffer.from(name) });
  await pick("ds");
  await button("Upload").click();
  await refused("Upload", { Files: [file("c.iso"), file("b.iso")] }, undefined, /Nothing was uploaded.*b.iso/);
  assert(!existsSync(`${MNT}/c.iso`));
  await cancel();
  await go("Storage");
  await button("Discover iSCSI targets").click();
  await refused("Discover", { Portal: "127.0.0.1:1" }, undefined, "no iSCSI target answers");
  await cancel();
  await page.goto(`${URL}#/host`);
  assert.equal((await download(() => button("Support bundle").click())).readUInt16BE(), 0x1f8b);

  hv("host", "maintenance", "enter");
  await button("Exit maintenance").click();
  await until(() => !hv("host", "status").maintenance);
}

/** Runs in the page.  Until a reload, each reply of the feed also has these members. */
function amendFeed(members) {
  const { get } = Object.getOwnPropertyDescriptor(XMLHttpRequest.prototype, "response");
  Object.defineProperty(XMLHttpRequest.prototype, "response", {
    get() {
      return this.responseURL.endsWith("/watch") ? { ...get.call(this), ...members } : get.call(this);
    },
  });
}

/** A single host cannot have these states. */
async function showClusterStates() {
  const datastores = hv("datastore", "list").datastores.map((d) => ({ ...d, needs_adoption: true }));
  await pick("ds");
  await page.evaluate(amendFeed, { datastores, cluster: { clustered: true, quorum: false, hosts: [] } });
  hv("folder", "add", "news"); // so that the feed replies
  await see("read-only until you adopt it", main);
  assert.doesNotMatch(await main.innerText(), /of 0 hosts/);
  for (const [title, heading] of Object.entries({ Pools: "Resource pools", Schedules: "Schedules" })) {
    await go(title);
    await main.getByRole("heading", { name: heading }).waitFor();
    await see("This host has no quorum", main);
  }
  await picture("no-quorum");
  await page.reload();
}

async function refuseNewThings() {
  await go("VMs");
  await button("Create VM").click();
  await refused("Create", { Name: "  " }, "Name", "cannot be the name");
  await refused("Create", { Name: "huge", "Thin disk": 99999999 }, "Thin disk", "62 TiB");
  await cancel();
  await go("Accounts");
  await button("Add user").click();
  await refused("Save", { Name: "bob", Password: "short" }, "Password", "a password must");
  await cancel();
}

async function endSessionDuringChange() {
  await pick("c1");
  await choose("More", "Rename");
  await fill({ Name: "renamed" });
  const request = await hold("task/rename", () => button("Rename", dialog).click());
  await page.context().clearCookies();
  await request.abort();
  await see("Your session has ended");
  await logIn("admin", "secret");
  await see("ended during a change, whose outcome is unknown");
}

async function changeRole() {
  hv("user", "add", "alice", "--role", "admin", "--password-file", `${T}/users`);
  await logOut();
  await logIn("alice", sh('head -n 1 "$T/users"').trim());
  await see("alice (administrator)");
  await go("Accounts");
  await button("Remove", row("alice")).click();
  await see("This is your own account", dialog);
  await cancel();
  hv("user", "set", "alice", "--role", "operator", "--vms", "web");
  await see("alice (operator)");
  await pick("web");
  await tab("Log");
  await main.locator("pre").waitFor();
  hv("user", "set", "alice", "--role", "power");
  await see("alice (power control)");
  await main.getByRole("heading", { name: "web", exact: true }).waitFor();
  assert.deepEqual(
    await page
      .getByLabel("Sections")
      .getByRole("link", { name: /Load|Log/ })
      .count(),
    0,
  );
  hv("user", "set", "alice", "--role", "read-only");
  await see("alice (read-only)");
}

async function meetQuotas() {
  hv("pool", "add", "team");
  hv("pool", "quota", "team", "--cpus", "1", "--memory", "64");
  for (const pool of ["team/barred", "team/barred/inner"]) hv("pool", "add", pool);
  hv("pool", "quota", "team/barred", "--datastores", "");
  hv("user", "add", "olga", "--role", "none", "--password-file", `${T}/users`);
  hv("grant", "add", "owner", "--user", "olga", "--pool", "team");
  await logOut();
  await logIn("olga", sh('head -n 1 "$T/users"').trim());
  await go("VMs");
  await button("Create VM").click();
  await fill({ Pool: "team/barred/inner" });
  await field("Datastore").locator("select:empty").waitFor();
  await fill({ Pool: "team", Datastore: "ds" });
  await refused("Create", { Name: "big", CPUs: 2, Memory: 32 }, "CPUs", "quota of vCPUs");
  await refused("Create", { CPUs: 1, Memory: 128 }, "Memory", "quota of memory");
  await picture("quota-error");
  await cancel();
}

await test(async () => {
  await logIn("admin", "secret");
  for (const step of [
    deleteMany,
    shutDownAndRestart,
    deleteOnlyWhatWasConfirmed,
    selectInTree,
    leaveFolderDuringRemoval,
    findByTag,
    loseAnswers,
    editDevices,
    refuseSettings,
    importOva,
    continueInBackground,
    useSchedule,
    useFiles,
    showClusterStates,
    refuseNewThings,
    endSessionDuringChange,
    changeRole,
    meetQuotas,
  ]) {
    console.log(step.name);
    await step();
  }
});
