// SPDX-License-Identifier: LGPL-2.1-or-later
// Drives Chromium, whose path is the first argument.  Runs in the build directory.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";

export const URL = process.env.CONSOLE_URL ?? "https://127.0.0.1:8443/";
const PATIENCE_MS = 1000 * (process.env.PATIENCE ?? 180);
const { chromium } = createRequire(`${process.cwd()}/web/work/`)("playwright-core");
const browser = await chromium.launch({
  executablePath: process.argv[2],
  args: ["--disable-gpu", "--no-proxy-server"],
});
export const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
const problems = [];
page.setDefaultTimeout(PATIENCE_MS);
page.on("pageerror", (error) => problems.push(error.stack));
page.on(
  "request",
  (request) => /^(https:..(127.0.0.1|192.0.2.[123]):8443|data:)/.test(request.url()) || problems.push(request.url()),
);

export const dialog = page.getByRole("dialog");
export const main = page.getByRole("main");
export const button = (name, within = main) => within.getByRole("button", { name, exact: true }).first();
export const open = (name, within = page) => within.getByRole("link", { name, exact: true }).first().click();
/** The link to the alarms also has their number. */
export const go = (name) => open(new RegExp(`^${name}( ?\\d+)?$`), page.getByLabel("Pages"));
export const tab = (name) => open(name, page.getByLabel("Sections"));
export const sidebar = page.getByLabel("Inventory");
export const finder = sidebar.getByRole("searchbox");
/** The label of a row of the tree is the object's name, and its state if it has one. */
export const node = (name) =>
  sidebar.getByRole("treeitem", { name: new RegExp(`^${name.replace(/\W/g, "\\$&")}(: |$)`) }).first();
export const row = (text) => main.getByRole("row").filter({ hasText: text }).first();
export const card = (title) =>
  main.locator("section").filter({ has: page.getByRole("heading", { name: title, exact: true }) });
export const see = (text, within = page) => within.getByText(text).first().waitFor();
export const sh = (command) => execFileSync("bash", ["-ec", command], { maxBuffer: 1 << 26 }).toString();
// hv list also searches the current directory, where concurrent tests have their VMs.
const HV_OPTIONS = { maxBuffer: 1 << 26, cwd: process.env.LUNETTE_CONTROL_DIR };
export const hv = (...args) => JSON.parse(execFileSync("hv", [...args, "--json"], HV_OPTIONS));

export async function until(condition) {
  for (const end = Date.now() + PATIENCE_MS; !(await condition()); await page.waitForTimeout(300))
    assert(Date.now() < end, `timed out: ${condition}`);
}

/** Opens a console whose certificate is new to the browser, and accepts that on the warning page. */
export async function visit(address) {
  await page.goto("about:blank");
  await assert.rejects(page.goto(address), /ERR_CERT_/);
  await page.locator("#details-button").click();
  await page.locator("#proceed-link").click();
  await page.locator("#app").waitFor({ state: "attached" });
}

/** Opens the page of an object, whichever view the tree has. */
export async function pick(name) {
  await finder.fill(name);
  await node(name).click();
  await finder.fill("");
}

export async function choose(menu, name) {
  await button(menu).click();
  await button(name).click();
}

/** Fills the open dialog's fields by their labels. */
export async function fill(fields) {
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(new RegExp(`^${label.replace(/[()]/g, "\\$&")}(?!-)`)).first();
    const kind = await field.evaluate((element) => element.type);
    if (kind === "checkbox") await field.setChecked(value);
    else if (kind === "select-one") await field.selectOption(value);
    else if (kind === "file") await field.setInputFiles(value);
    else await field.fill(String(value));
  }
}

export async function picture(name) {
  if (process.env.LUNETTE_SCREENSHOTS)
    await page.screenshot({ path: `${process.env.LUNETTE_SCREENSHOTS}/${name}.png` });
}

export async function submit(name, fields = {}) {
  await fill(fields);
  const title = await dialog.getAttribute("aria-label");
  const opened = page.getByRole("dialog", { name: title, exact: true });
  await picture(`dialog-${title.replace(/\W+/g, "-")}`);
  await button(name, dialog).press("Enter");
  await until(async () => {
    assert.deepEqual(await opened.locator("[role=alert]").allInnerTexts(), []);
    return !(await opened.count());
  });
}

/** Calls "cause", and holds the next request for the path. */
export async function hold(path, cause) {
  let held;
  await page.route(`**/api/${path}`, (route) => {
    if (held || route.request().method() === "GET") return route.fallback();
    held = route;
  });
  await cause();
  await until(() => held);
  return held;
}

export async function logIn(user, password) {
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

export async function logOut() {
  await button("Log out", page).click();
}

export async function test(steps) {
  try {
    await visit(URL);
    await steps();
    assert.deepEqual(problems, []);
  } catch (error) {
    await picture("failure");
    console.log(problems, (await page.locator("body").innerText()).slice(0, 4000));
    throw error;
  } finally {
    await browser.close();
  }
}
