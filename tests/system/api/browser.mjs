// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-browser.sh and api-cluster.sh in the build directory.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";

const URL = "https://127.0.0.1:8443/";
const { chromium } = createRequire(`${process.cwd()}/web/work/`)("playwright-core");
const browser = await chromium.launch({ executablePath: process.argv[2], args: ["--disable-gpu", "--no-proxy-server"] });
const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1280, height: 900 } });
const problems = [];
page.setDefaultTimeout(1000 * (process.env.PATIENCE ?? 180));
page.on("pageerror", (error) => problems.push(error.message));
page.on("request", (request) => request.url().startsWith(URL) || problems.push(request.url()));

const dialog = page.getByRole("dialog");
const button = (name, within = page) => within.getByRole("button", { name, exact: true }).first();
const open = (name) => page.getByRole("link", { name, exact: true }).first().press("Enter");

async function see(text, picture) {
  await page.getByText(text).first().waitFor();
  if (picture && process.env.LUNETTE_SCREENSHOTS)
    await page.screenshot({ path: `${process.env.LUNETTE_SCREENSHOTS}/${picture}.png` });
}

async function submit(name) {
  await button(name, dialog).press("Enter");
  await dialog.waitFor({ state: "detached" });
}

async function logIn(user, password) {
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

async function guestPrints(text) {
  for (let tries = 0; !execFileSync("hv", ["console", "--log", "demo"]).includes(text); tries++) {
    assert(tries < 600, `the guest did not print ${text}`);
    await page.waitForTimeout(300);
  }
}

async function cluster() {
  await logIn("admin", "secret");
  await open("web");
  await button("Migrate").click();
  await see("Destination", "migrate");
  await submit("Migrate");
  await see("Open its console on host2");
  await open("Settings");
  await button("Enable HA").click();
  await see("Disable HA");
  await open("Cluster");
  await see("No migration is recommended", "hosts");
}

async function singleHost() {
  await logIn("admin", "wrong");
  await see("incorrect user name", "login");
  await logIn("admin", "secret");

  await button("Create VM").click();
  await dialog.getByLabel("Name").fill("web");
  await dialog.getByLabel("Memory").fill("32");
  await dialog.getByLabel("upload an ISO").setInputFiles(`${process.env.T}/echo.iso`);
  await button("Create", dialog).click();
  await see(/exists/, "create");
  await dialog.getByLabel("Name").fill("demo");
  await submit("Create");
  await button("Power on").click();
  await see(/^connected/);
  await guestPrints(">");
  await button("Type").press("Enter");
  await page.keyboard.type("hello", { delay: 30 });
  await guestPrints("hello");
  await page.keyboard.press("ControlRight");
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Type");
  await see("IOPS", "summary");

  await open("Snapshots");
  for (const name of ["installed", "before upgrade"]) {
    await button("Take snapshot").click();
    await dialog.getByLabel("Name").fill(name);
    await submit("Take snapshot");
  }
  await see("before upgrade", "snapshots");
  await open("Settings");
  await button("Edit").click();
  await dialog.getByLabel("Notes").fill("<b>a note</b>");
  await submit("Save");
  await see("<b>a note</b>", "settings");

  await open("web");
  await button("Power on").click();
  await open("Serial");
  await see(/^connected/);
  await button("Type").click();
  for (let tries = 0; !/[B-Z]/.test(await page.locator(".xterm-rows").innerText()); tries++) {
    assert(tries < 600, "the serial console does not answer");
    await page.keyboard.type("x", { delay: 300 });
  }
  await see("Serial", "serial");

  await open("ds");
  await see("echo.iso", "files");
  await open("VMs");
  await button("Register").click();
  await page.getByLabel("Inventory").getByText("<img src=x>").waitFor();
  for (const [name, text] of Object.entries({
    VMs: "Registered",
    Heartbeats: "Last heartbeat",
    Locks: /Holders|No on-disk lock/,
    Cluster: "not in a cluster",
    Networks: "VM Network",
    Tasks: "snapshot.create",
    Events: "host.started",
    Overview: "2 of 3 running",
  })) {
    await open(name);
    await see(text, name.toLowerCase());
  }

  await open("Updates");
  await button("Edit").click();
  await dialog.getByLabel("Packages").fill("demo=1");
  await submit("Save");
  await see("demo=1");
  await button("Scan hosts").click();
  await see("non-compliant");
  await page.locator("td summary").first().click();
  await see("demo: none → 1");
  await button("Remediate").click();
  await submit("Remediate");
  await button("Resume").waitFor(); // the running VM has no other host
  await see("enter maintenance", "updates");

  await open("demo");
  await button("Power off").click();
  await see("unsaved data is lost", "confirm");
  await submit("Power off");
  await button("Log out").click();
  await logIn("viewer", "secret");
  assert(await button("Power on").isDisabled());
}

try {
  await page.goto(URL);
  await (process.argv[3] === "cluster" ? cluster() : singleHost());
  assert.deepEqual(problems, []);
} catch (error) {
  console.log(problems, await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
}
