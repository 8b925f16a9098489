// SPDX-License-Identifier: LGPL-2.1-or-later
// The steps of api-backup-jobs.sh.
import assert from "node:assert/strict";
import { button, card, go, hv, logIn, see, submit, tab, test } from "./browser-lib.mjs";

async function edit(fields) {
  await button("Edit").click();
  await submit("Save", fields);
  await see(fields.Schedule);
  const [job] = hv("backup", "job", "list").jobs;
  return [job.offsite, job.boot_test_days, job.keep_deleted, job.stall_timeout, job.prune_inherited];
}

await test(async () => {
  await logIn("admin", "secret");
  await go("Backups");
  const on = { "Off-site": "vault", "Boot test": 7, "Keep after": 30, Stall: 60, "Also prune": true };
  assert.deepEqual(await edit({ Schedule: "monthly 03:17", ...on }), ["vault", 7, 30, 60, true]);
  const off = { "Off-site": "", "Boot test": "", "Keep after": "", "Also prune": false };
  assert.deepEqual(await edit({ Schedule: "monthly 04:17", ...off }), [undefined, 0, 0, 60, false]);

  await button("Parallel backups").click();
  await submit("Save", { "On each host": 3 });
  assert.equal(hv("backup", "limits", "show").per_host, 3);

  hv("unregister", "db");
  await tab("Restore");
  await see("No longer in the inventory");
  await see(/^(done|verified)$/, card("The newest backup of each VM"));
  await card("The newest backup of each VM").getByRole("link", { name: "db" }).click();
  await button("Delete all").click();
  await submit("Delete");
  await see("No backups.");
  assert.deepEqual(hv("backup", "list").backups, []);
});
