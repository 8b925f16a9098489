// SPDX-License-Identifier: LGPL-2.1-or-later
// The steps of api-offsite.sh.
import assert from "node:assert/strict";
import { button, card, dialog, go, hv, logIn, picture, see, submit, tab, test } from "./browser-lib.mjs";

async function act(action, confirmation, fields) {
  await button(action).click();
  await submit(confirmation, fields);
}

await test(async () => {
  await logIn("admin", "secret");
  await go("Backups");
  await tab("Off-site");
  await act("Add repository", "Add", {
    Name: "vault",
    URL: "rest:http://127.0.0.1:8000/site",
    Encryption: "vault secret",
    Repeat: "vault secret",
    User: "me",
    Login: "login secret",
  });
  await button("Edit").click();
  await dialog.getByText("Retention and limits").click();
  await submit("Save", { "Keep weekly": 4 });
  await see("4 weekly");
  await button("Copies").click();
  await see("No copies.");
  await act("Send", "Send", { Job: "nightly" });
  await see("db", card("Copies in vault"));
  await act("Verify", "Verify", { Share: 100 });
  await act("Fetch", "Fetch", { Target: "spare" });
  await button("Copies").click();
  const copy = card("Copies in vault").getByRole("row").filter({ hasText: "db" });
  await copy.waitFor();
  await picture("offsite");
  await button("Delete", copy).click();
  await submit("Delete");
  assert(hv("backup", "offsite", "copies", "vault").copies.every(({ vm }) => !vm));
  await act("Remove", "Remove");
  await see("not copied to another site");

  await go("Alarms");
  await tab("Notifications");
  await act("Add target", "Add", {
    Name: "ops",
    Kind: "smtp",
    "Mail address": "ops@example.org",
    "SMTP server": "127.0.0.1:587",
    User: "me",
    Password: "mail secret",
    "Also send": true,
  });
  await act("Add target", "Add", { Name: "watch", Kind: "ping", URL: "http://127.0.0.1:8000/ping" });
  const [ops, watch] = hv("alarm", "target", "list").targets;
  assert.deepEqual([ops.smtp, ops.reports, watch.format], ["smtp://127.0.0.1:587", true, "ping"]);
});
