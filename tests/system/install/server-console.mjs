// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by server-console.sh.
import {
  button,
  card,
  fill,
  go,
  logIn,
  main,
  pick,
  picture,
  row,
  see,
  submit,
  tab,
  test,
} from "../api/browser-lib.mjs";

await test(async () => {
  await logIn("admin", "long-enough");
  await go("Networks");
  await button("Add interface").click();
  await fill({ Name: "br0", ens4: true, ens5: true });
  await submit("Apply");
  await button("Keep the change").click();
  await main.getByText("is reverted in").waitFor({ state: "detached" });
  await see(/ens[45] \(active\)/, card("Switches of the host"));

  await button("Add network").click();
  await submit("Add", { Name: "office", Connection: "br0", VLAN: 10 });
  await see("ok", row("office"));
  await picture("team");

  await pick("guest");
  await tab("Devices");
  await button("Add adapter").click();
  await submit("Add", { Network: "office" });
  await see("office", row("ethernet0"));
});
