// SPDX-License-Identifier: LGPL-2.1-or-later
import assert from "node:assert/strict";
import { button, dialog, fill, go, hv, logIn, picture, row, see, submit, tab, test } from "./browser-lib.mjs";

await test(async () => {
  await logIn("admin", "secret");
  await go("Backups");
  await tab("Targets");
  await button("Add target").click();
  await fill({ Name: "near", Kind: "nfs", Location: "127.0.0.1:/backup", "Mount options": "suid" });
  await button("Add", dialog).click();
  await see("is not supported", dialog);
  await fill({ Kind: "smb", Location: "smb://127.0.0.1/backup", "Mount options": "suid" });
  await button("Add", dialog).click();
  await see("is not supported", dialog);
  await submit("Add", { Kind: "directory", Location: "[ds] old" });
  await see("same datastore as VMs");
  await button("Password", row("near")).click();
  await submit("Save", { "Recovery password": "long enough", Repeat: "long enough" });
  await see("Encrypted", row("near"));
  await button("New job").click();
  await submit("Save", { Name: "nightly", Schedule: "manual", Target: "near" });
  await button("Edit", row("near")).click();
  await submit("Save", { Location: "[ds] backups" });
  await see("[ds] backups", row("nightly"));
  await picture("targets");

  hv("token", "create", "robot");
  hv("create", "unsaved", "--dir", "ds", "-m", "16", "--register");
  hv("backup", "job", "set", "nightly", "--exclude", "unsaved");
  hv("backup", "run", "nightly");
  hv("token", "revoke", "robot");
  for (const vm of ["web", "unsaved"]) hv("delete", "--yes", vm);
  await tab("Site recovery");
  await button("Recover", row("this site")).click();
  await dialog.getByLabel("Rehearsal:").check();
  await button("Show plan", dialog).click();
  await see("use a spare host", dialog);
  await dialog.getByLabel("Rehearsal:").uncheck();
  await submit("Show plan");
  await see("planned", dialog);
  assert.deepEqual(hv("token", "list").tokens, []);
  await submit("Recover");
  await see("Not recovered: 1 VM", dialog);
  assert.match(await dialog.getByRole("row").nth(1).innerText(), /unsaved/);
  assert.equal(hv("token", "list").tokens[0].name, "robot");
  assert.equal(hv("status", "web").state, "off");
});
