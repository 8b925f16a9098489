// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-browser.sh.  tasks.mjs has the everyday tasks.
import assert from "node:assert/strict";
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
  submit,
  tab,
  test,
  URL,
  until,
} from "./browser-lib.mjs";

const guestPrints = (text) => until(() => sh("hv console --log demo").includes(text));

async function screen() {
  await button("Power on").click();
  await see(/^connected/);
  await button("Shut down").waitFor(); // the screen can connect while the VM is still paused for its start
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Shut down");
  await guestPrints(">");
  await button("Type").press("Enter");
  await page.keyboard.type("hello", { delay: 30 });
  await guestPrints("hello");
  assert.equal(hv("audit").records.find(({ action }) => action === "console").arguments.vm, "demo");
  await page.keyboard.press("Control+Alt");
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Type");

  // The BIOS has the US layout, so the keys for a German guest give other characters.
  await button("Paste").click();
  await submit("Type text", { Text: "Pa$$ w0rd{}" });
  await guestPrints("Pa$$ w0rd{}");
  await button("Paste").click();
  await fill({ Text: "ü" });
  await button("Type text", dialog).click();
  await see("has no key for “ü”");
  await submit("Type text", { Text: "zyüß", "The guest's keyboard": "de" });
  await guestPrints("yz[-");
  await main.getByLabel("Guest keyboard layout").selectOption("us");
  await button("Type").click();
  await page.locator("canvas").dispatchEvent("keydown", { key: "@", code: "KeyQ" });
  await guestPrints("yz[-@");
  await picture("summary");
}

async function updates() {
  await go("Updates");
  await button("Edit").click();
  await submit("Save", { Packages: "demo=1" });
  await see("demo=1");
  await button("Scan hosts").click();
  await see("non-compliant");
  await page.locator("td summary").first().click();
  await see("demo: none → 1");
  await button("Remediate").click();
  await submit("Remediate");
  await button("Resume").waitFor(); // the running VM has no other host
  await see("enter maintenance");
}

/** A late refusal must not bring up the login form, during a logout or after the next login. */
async function lateRefusals() {
  async function refuse(route) {
    // After a reply that the test has made up, Chromium would no longer accept the certificate.
    await route.continue({ headers: { ...route.request().headers(), authorization: "Bearer expired" } });
    const response = await route.request().response();
    assert.equal(response.status(), 401);
    await response.finished();
    await page.evaluate(() => new Promise(requestAnimationFrame));
    assert.equal(await page.getByLabel("User name").count(), 0);
  }
  const first = await hold("call/events", () => go("Events"));
  const second = await hold("call/user.list", () => go("Accounts"));
  const logout = await hold("session", logOut);
  await refuse(first);
  await logout.continue();
  await logIn("admin", "secret");
  await button("Add user").waitFor();
  await refuse(second);
}

/** Another administrator swaps two names while the dialog is open. */
async function deleteTheVmThatIsShown() {
  for (const name of ["doomed", "kept"]) hv("create", name, "--dir", "ds", "-m", "16", "--register");
  const { uid } = hv("status", "kept");
  await pick("doomed");
  await choose("More", "Delete");
  hv("rename", "doomed", "old");
  hv("rename", "kept", "doomed");
  await submit("Delete");
  assert.equal(hv("status", "doomed").uid, uid);
  assert.equal(hv("task", "list").tasks.find(({ operation }) => operation === "delete").target, "old");
  assert.equal(hv("audit").records.find(({ action }) => action === "delete").arguments.vm, "old");
}

const heading = (name) => main.getByRole("heading", { name, exact: true }).waitFor();

/** A page, a selection and a dialog stay with their VM while its name passes to another. */
async function followRenames() {
  const [first, second] = ["one", "two"].map((name) => hv("create", name, "--dir", "ds", "-m", "16", "--register").uid);
  function swap() {
    hv("rename", "one", "spare");
    hv("rename", "two", "one");
    hv("rename", "spare", "two");
  }
  hv("snapshot", "create", first, "--name", "of-first");
  hv("snapshot", "create", second, "--name", "of-second");
  await node("two").waitFor();
  await page.goto(`${URL}#/vm/one/Activity`);
  await heading("one");
  swap();
  await heading("two");
  await page.reload();
  await heading("two");
  await see("of-first", card("Recent tasks"));
  assert.doesNotMatch(await main.innerText(), /of-second/);

  await go("VMs");
  await main.getByLabel("Select two").check();
  swap();
  await until(() => main.getByLabel("Select one").isChecked());
  assert(!(await main.getByLabel("Select two").isChecked()));

  await go("Accounts");
  await button("Add user").click();
  await fill({ Name: "oscar", Password: "long-enough", Role: "operator", one: true });
  swap();
  await submit("Save");
  assert.deepEqual(hv("user", "list").users.find(({ name }) => name === "oscar").vm_uids, [first]);

  await button("Edit", row("oscar")).click();
  await dialog.waitFor();
  await page.goBack();
  await dialog.waitFor({ state: "detached" });

  await until(async () => (await node("two").getAttribute("href")).includes(first));
  await page.goto(`${URL}#/vm/two`);
  await heading("two");
  hv("unregister", first);
  hv("rename", second, "two");
  await node("one").waitFor({ state: "detached" });
  await heading("Virtual machines");
  await see("two is no longer in the inventory");

  // A new address that the page has not followed yet stays, although the VM that is still shown goes.
  const { uid } = hv("create", "left", "--dir", "ds", "-m", "16", "--register");
  await node("left").click();
  await heading("left");
  await page.evaluate(() => history.replaceState(history.state, "", "#/tags"));
  hv("delete", uid);
  await node("left").waitFor({ state: "detached" });
  await page.waitForTimeout(3000);
  assert.equal(await page.evaluate(() => location.hash), "#/tags");
  await page.goto(`${URL}#/vms`);
  await heading("Virtual machines");
}

/** A job keeps its patterns, its lost VM, and the VMs whose names look like patterns or lists. */
async function keepJobSelection() {
  const create = (name) => hv("create", name, "--dir", "ds", "-m", "16", "--register").uid;
  const [star, comma, added, lost] = ["star", "comma", "added", "lost"].map(create);
  const target = `${process.env.T}/mnt/backups`;
  const job = () => hv("backup", "job", "list").jobs.find(({ name }) => name === "odd");
  hv("rename", star, "d*");
  hv("rename", comma, "a, b");
  hv("rename", added, "d?mo");
  hv("backup", "job", "add", "odd", target, "--vms", `${star},${lost},x*`, "--exclude", comma, "--schedule", "manual");
  hv("unregister", lost);
  const before = job();
  await node("d?mo").waitFor();
  await go("Backups");
  await button("Edit", row("odd")).click();
  await submit("Save");
  assert.deepEqual(job(), before);
  assert.equal(await button("Take over", row("odd")).count(), 0);

  await button("Edit", row("odd")).click();
  await dialog.getByRole("group", { name: "Chosen VMs" }).getByLabel("d?mo").check();
  await submit("Save", { "Except VMs that match": "y*" });
  const { vms, vm_uids, exclude, exclude_uids, selected } = job();
  // The lost VM counts as selected.
  assert.deepEqual([vms, vm_uids, selected], [["d*", "lost", "d?mo", "x*"], [star, added], 3]);
  assert.deepEqual([exclude, exclude_uids], [["a, b", "y*"], [comma]]);
}

/** Another administrator changes one setting while the dialog changes a second. */
async function keepOtherChanges() {
  hv("user", "add", "olga", "--role", "admin", "--password-file", `${process.env.T}/users`);
  await go("Accounts");
  await button("Edit", row("olga")).click();
  hv("user", "set", "olga", "--role", "read-only");
  await submit("Save", { "New password": "another-password" });
  assert.equal(hv("user", "list").users.find(({ name }) => name === "olga").role, "read-only");

  hv("backup", "job", "add", "nightly", `${process.env.T}/mnt/backups`, "--all", "--schedule", "manual");
  await go("Backups");
  await button("Edit", row("nightly")).click();
  hv("backup", "job", "set", "nightly", "--keep", "30");
  await submit("Save", { "Verify every": 3 });
  const [{ keep, verify_days }] = hv("backup", "job", "list").jobs;
  assert.deepEqual([keep, verify_days], [30, 3]);
}

await test(async () => {
  await logIn("admin", "wrong");
  await see("incorrect user name");
  await logIn("admin", "secret");

  await button("Create VM").click();
  await fill({ Name: "web", Memory: 32, "Or upload an ISO": `${process.env.T}/echo.iso` });
  await button("Create", dialog).click();
  await see(/exists/);
  await submit("Create", { Name: "demo" });
  await screen();

  await tab("Snapshots");
  await button("Take snapshot").click();
  await submit("Take snapshot", { Name: "before upgrade" });
  await tab("Settings");
  hv("set", "demo", "sched.mem.minSize=012");
  await see(/^12$/, card("CPU and memory"));
  await button("Edit", card("CPU and memory")).click();
  await submit("Save", { "Memory reservation": 0 });
  await until(() => hv("status", "demo").memory_reservation_mb === 0);
  await button("Edit", card("Notes")).click();
  await submit("Save", { Notes: "<b>a note</b>" });
  await see("<b>a note</b>");

  // Changes from elsewhere arrive by themselves, also those made without the daemon.
  await go("VMs");
  hv("start", "web");
  await see("on", row("web"));
  hv("register", `${process.env.MNT}/<img src=x>/<img src=x>.vmx`);
  await see("16 MiB", row("<img src=x>"));
  hv("set", `${process.env.MNT}/<img src=x>/<img src=x>.vmx`, "--memory", "48");
  await see("48 MiB", row("<img src=x>"));
  sh(`kill -KILL ${hv("status", "web").pid}`);
  await see("crashed", row("web"));

  // The browser does not trust the host's certificate.
  await pick("ds");
  const [file] = await Promise.all([page.waitForEvent("download"), open("echo.iso", main)]);
  assert.equal(await file.failure(), null);
  assert.equal(file.suggestedFilename(), "echo.iso");

  // Errors have no host path and no advice for the command line.
  await main.getByLabel("Select demo").check();
  await button("Delete").click();
  await button("Delete", dialog).click();
  assert.match(await dialog.getByRole("alert").innerText(), /^(?!.*('hv|\/mnt)).*\[ds\] demo/);
  await button("Cancel", dialog).click();
  for (const [name, text] of Object.entries({
    VMs: "Registered",
    Heartbeats: "Last heartbeat",
    Locks: /Holders|No on-disk lock/,
  })) {
    await tab(name);
    await see(text);
  }
  await go("Tasks");
  await see("Create snapshot");
  await updates();

  await pick("demo");
  await choose("Power", "Power off");
  await see("unsaved data is lost");
  await submit("Power off");
  await logOut();
  await logIn("viewer", "secret");
  await see("Guest OS");
  assert.equal(await button("Power on").count(), 0);

  // The end of a session is explained, and closes the open dialog.
  hv("user", "add", "carol", "--role", "admin", "--password-file", `${process.env.T}/users`);
  await logOut();
  await logIn("carol", sh('head -n 1 "$T/users"').trim());
  await choose("More", "Rename");
  hv("user", "remove", "carol");
  await see("Your session has ended");
  await logIn("admin", "secret");
  await button("Power on").waitFor();
  assert.equal(await dialog.count(), 0);
  await deleteTheVmThatIsShown();
  await keepOtherChanges();
  await followRenames();
  await keepJobSelection();
  await lateRefusals();
});
