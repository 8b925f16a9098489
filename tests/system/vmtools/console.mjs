// SPDX-License-Identifier: LGPL-2.1-or-later
// The web console shows what the Tools of the guest of tools-debian.sh report.
import { go, logIn, main, open, see, test } from "../api/browser-lib.mjs";

await test(async () => {
  await logIn("admin", "secret");
  await go("VMs");
  await open("debian", main);
  await see("VMware Tools", main);
  await see("203.0.113.7", main);
});
