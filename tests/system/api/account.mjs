// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-account.sh.
import assert from "node:assert/strict";
import {
  button,
  choose,
  dialog,
  fill,
  go,
  hv,
  logIn,
  logOut,
  page,
  pick,
  row,
  see,
  sh,
  submit,
  tab,
  test,
  until,
  URL,
  visit,
} from "./browser-lib.mjs";

const vm = (name) => hv("list").machines.find((machine) => machine.name === name);
const codeAt = (secret, when) => sh(`oathtool --totp --base32 --now '${when}' ${secret}`).trim();

function canLogIn(credentials) {
  const body = JSON.stringify({ user: "anna", ...credentials });
  return sh(`curl -sk -H 'Content-Type: application/json' -d '${body}' ${URL}api/session`).includes('"token"');
}

async function protectVms() {
  await go("Cluster");
  await button("Create cluster").click();
  await submit("Create", { "This host's address": "192.0.2.1" });
  await until(() => hv("cluster", "status").ha_default);
  hv("cluster", "set", "--host-failures", "0");
  await go("Overview");
  await see("2 of 2 VMs without a good backup");
  await go("VMs");
  await row("web").getByRole("checkbox").check();
  await choose("More", "Protect with HA");
  await until(() => vm("web").ha);
  await see("medium", row("web"));
}

async function useFolders() {
  await button("New folder").click();
  await submit("Add", { Name: "prod/<b>" });
  await pick("prod/<b>");
  await see("No VM is in or below this folder.");
  await go("VMs");
  await row("web").getByRole("checkbox").check();
  await choose("More", "Move to folder");
  await submit("Move", { Folder: "prod/<b>" });
  await until(() => vm("web").folder === "prod/<b>");
  await go("Audit log");
  await see("admin", row("prod/<b>"));

  sh("hv user add anna --role operator --folders prod --password-file - <<<first-password");
  await logOut();
  await logIn("anna", "first-password");
  await go("VMs");
  await row("web").waitFor();
  assert.equal(await row("secret").count(), 0);
}

async function changePassword() {
  await button("My account", page).click();
  await button("Change password").click();
  await fill({ "Current password": "wrong", "New password": "second-password", Repeat: "second-password" });
  await button("Change", dialog).click();
  await dialog.getByRole("alert").waitFor();
  await submit("Change", { "Current password": "first-password" });
  assert(!canLogIn({ password: "first-password" }));
  assert(canLogIn({ password: "second-password" }));
}

async function requireCodes() {
  const password = "second-password";
  await button("Turn on").click();
  const secret = await dialog.locator("code").innerText();
  await submit("Turn on", { "Current password": password, "One-time code": codeAt(secret, "now") });
  await see("Each login needs a code");
  await logOut();
  assert(!canLogIn({ password }));
  assert(!JSON.stringify([hv("audit"), hv("task", "list"), hv("user", "list")]).includes(secret));

  const code = codeAt(secret, "30 seconds");
  await logIn("anna", password);
  await page.getByLabel("One-time code").fill(code);
  await page.keyboard.press("Enter");
  await logOut();
  assert(!canLogIn({ password, code }), "a code works once");
  hv("user", "disable-totp", "anna");
  await until(() => canLogIn({ password }));
}

async function turnOffCodesOfSystemAccount() {
  await logIn("admin", "secret");
  await button("My account", page).click();
  await button("Turn on").click();
  const secret = await dialog.locator("code").innerText();
  await submit("Turn on", { "Current password": "secret", "One-time code": codeAt(secret, "now") });
  await go("Accounts");
  await button("Turn off codes", row("system:admin")).click();
  await submit("Turn off codes");
  assert.deepEqual(hv("user", "list").system_totp, []);
}

async function uploadCertificate() {
  await pick(hv("cluster", "status").hosts[0].name);
  await tab("System");
  await button("Upload certificate").click();
  await fill({ Certificate: `${process.env.T}/site.pem`, "Private key": `${process.env.T}/site.key` });
  await button("Upload", dialog).click();
  await until(() =>
    sh("openssl s_client -connect 127.0.0.1:8443 </dev/null 2>&1 || true").includes("site.example.org"),
  );
  await visit(page.url());
  await see("site.example.org");
  assert(!JSON.stringify([hv("audit"), hv("task", "list")]).includes("PRIVATE KEY"));
}

await test(async () => {
  await logIn("admin", "secret");
  await protectVms();
  await useFolders();
  await changePassword();
  await requireCodes();
  await turnOffCodesOfSystemAccount();
  await uploadCertificate();
});
