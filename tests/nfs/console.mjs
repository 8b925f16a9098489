// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by nfs-console.sh.
import assert from "node:assert/strict";
import {
  button,
  dialog,
  fill,
  go,
  logIn,
  main,
  open,
  page,
  picture,
  row,
  see,
  submit,
  test,
} from "../system/api/browser-lib.mjs";

async function addAndOpen(name) {
  await go("Storage");
  await button("Add NFS datastore").click();
  await fill({ Share: "/srv", "Datastore name": name });
  await button("Add", dialog).click();
  await see("Enter SERVER:/PATH", dialog);
  await fill({ Share: `${process.env.SERVER}:/srv/absent` });
  await button("Add", dialog).click();
  await see("does not export", dialog.locator(".field", { has: page.getByLabel("Share") }));
  await submit("Add", { Share: `${process.env.SERVER}:/srv/${name}` });
  await see("needs adoption", row(name));
  await see("NFS", row(name));
  await open(name, main);
  await see("ESXi may be using this datastore", main);
  await button("Adopt").click();
}

await test(async () => {
  await logIn("admin", "secret");
  await addAndOpen("vm");
  await submit("Adopt");
  await see("Read and write", main);
  await see(`${process.env.SERVER}:/srv/vm`, main);
  assert.equal(await button("Grow").count(), 0);
  await picture("nfs-datastore");

  await addAndOpen("squash");
  await button("Adopt", dialog).click();
  await see(/cannot adopt squash: .*not safe for VMs: the server does not let root/i, dialog);
  assert.doesNotMatch(await dialog.innerText(), /vmfs-fuse/);
  await picture("nfs-refused");
});
