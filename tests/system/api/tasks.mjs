// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by api-tasks.sh on host1.  Each task is done in the browser, and its effect is checked from outside.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import {
  button,
  card,
  choose,
  dialog,
  fill,
  go,
  hv,
  logIn,
  logOut,
  main,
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
  until,
  visit,
  URL,
} from "./browser-lib.mjs";
import { checkFit, everyPage } from "./survey.mjs";

const { T } = process.env;
const BULK = Number(process.env.LUNETTE_BULK ?? 20);
const LUN = "iqn.2026-01.org.lunette.test:array/1";
const SIZES = [
  { width: 390, height: 844 },
  { width: 1366, height: 768 },
];
const done = new Set();
const status = (vm) => hv("status", vm);
const vmx = (vm) => readFileSync(status(vm).vmx, "utf8");
const listed = (name, state) => page.getByLabel("Inventory").getByTitle(`${name}: ${state}`, { exact: true });
const datastore = (name) => hv("datastore", "list").datastores.find((d) => d.name === name);

async function task(number, title, steps) {
  console.log(`${number}: ${title}`);
  await steps();
  done.add(number);
}

async function show(vm, section) {
  await go("VMs");
  await main.getByLabel("Filter VMs").fill(vm);
  await open(vm, main);
  if (section) await tab(section);
}

async function download(click) {
  const [file] = await Promise.all([page.waitForEvent("download"), click()]);
  return readFileSync(await file.path());
}

/** Every page must fit a laptop and a phone. */
async function checkLayout(label) {
  await everyPage(["#/hosts/host1", "#/datastore/ds", "#/vm/web"], (address) => checkFit(label, address, SIZES));
}

async function storage() {
  await task(3, "discover iSCSI targets", async () => {
    await go("Storage");
    await button("Discover iSCSI targets").click();
    await submit("Discover", { Portal: "198.51.100.254" });
    await see(/ext/, row(LUN));
  });
  await task(1, "format and add a datastore", async () => {
    await button("Format", row(LUN)).click();
    await fill({ "Datastore name": "san", "Mount options": "exclusive", "To confirm": "wrong" });
    await button("Format and add", dialog).click();
    await see("confirm with its name");
    await fill({ "To confirm": LUN });
    await button("Format and add", dialog).click();
    await dialog.waitFor({ state: "detached" });
    assert.equal(datastore("san").state, "online");
  });
  await task(2, "grow a datastore", async () => {
    const before = datastore("ds").capacity_bytes;
    sh('truncate -s +2G "$T/lun.img"');
    await pick("ds");
    await button("Grow").click();
    await see("has grown");
    assert(datastore("ds").capacity_bytes > before);
  });
  await task(4, "upload an ISO, download a file", async () => {
    await button("Upload").click();
    await submit("Upload", { Files: `${T}/echo.iso` });
    assert.deepEqual(await download(() => open("echo.iso", main)), readFileSync(`${T}/echo.iso`));
  });
}

async function networks() {
  await task(6, "create a host bridge", async () => {
    await go("Networks");
    await button("Add interface").click();
    await submit("Apply", { Name: "br1", spare: true });
    await button("Keep the change").click();
    await until(() => hv("host", "interface", "list").revert_in_s === undefined);
    assert.match(sh("ip link show spare"), /master br1/);
  });
  await task(5, "list and remove networks", async () => {
    for (const [Name, Connection] of [
      ["lab", "br1"],
      ["old", ""],
    ]) {
      await button("Add network").click();
      await submit("Add", { Name, Connection });
    }
    await button("Change", row("lab")).click();
    await submit("Apply", { MTU: 1400 });
    assert.equal(hv("network", "list").networks.find((n) => n.name === "lab").mtu, 1400);
    await button("Remove", row("old")).click();
    await submit("Remove");
    assert.deepEqual(
      hv("network", "list")
        .networks.map((n) => n.name)
        .sort(),
      ["VM Network", "lab"],
    );
  });
}

async function newVm() {
  await task(7, "create a VM with a guest OS type", async () => {
    await go("VMs");
    await button("Create VM").click();
    await submit("Create", {
      Name: "win",
      Datastore: "ds",
      "Guest OS": "windows11-64",
      Memory: 64,
      "Thin disk": 1,
      "Installation image": "[ds] echo.iso",
    });
    assert.match(vmx("win"), /^(?=[\s\S]*firmware = "efi")(?=[\s\S]*vtpm.present = "TRUE")(?=[\s\S]*windows11-64)/);
  });
  await task(10, "change CPUs and memory", async () => {
    await tab("Settings");
    await button("Edit", card("CPU and memory")).click();
    await submit("Save", { CPUs: 2, "Memory (MiB)": 32 });
    assert.deepEqual([status("win").cpus, status("win").memory_bytes], [2, 32 << 20]);
  });
  await task(11, "change TPM, Secure Boot, firmware and boot order", async () => {
    await button("Edit", card("Boot")).click();
    await submit("Save", {
      "Guest OS": "other-64",
      Firmware: "bios",
      "Boot order": "cdrom,hdd",
      "Secure Boot": false,
      TPM: false,
    });
    assert.match(
      vmx("win"),
      /^(?=[\s\S]*firmware = "bios")(?=[\s\S]*vtpm.present = "FALSE")(?=[\s\S]*bootOrder = "cdrom,hdd")/,
    );
  });
  await task(14, "remove a disk and a NIC", async () => {
    await tab("Devices");
    for (const node of ["ethernet0", "Disk, 1 GiB"]) {
      await button("Remove", row(node)).click();
      await submit("Remove");
    }
    assert.deepEqual([status("win").nics, status("win").drives.map((d) => d.kind)], [[], ["cdrom"]]);
    await row("win.vmdk").waitFor({ state: "detached" });
    await button("Attach disk").click();
    await submit("Attach", { Bus: "sata" });
    await see("win.vmdk");
  });
  await task(8, "boot an ISO and use the screen", async () => {
    await tab("Screen");
    await button("Power on").click();
    await see(/^connected/);
    await until(() => sh("hv console --log win").includes(">"));
    await button("Type").click();
    await page.keyboard.type("hello", { delay: 30 });
    await until(() => sh("hv console --log win").includes("hello"));
  });
  await task(9, "use the serial console", async () => {
    await tab("Serial");
    await see(">hello");
    await choose("Power", "Power off");
    await submit("Power off");
  });
  await task(18, "rename a VM", async () => {
    await choose("More", "Rename");
    await submit("Rename", { Name: "base" });
    assert.equal(status("base").name, "base");
  });
  await task(25, "export and import an OVA", async () => {
    hv("set", "base", "--add-nic", "VM Network", "--add-property", "role=string", "--add-property", "pin=password");
    await choose("More", "Export OVA");
    const ova = await download(() => submit("Export", { Datastore: "ds" }));
    await go("VMs");
    await button("Import OVA").click();
    await submit("Import", {
      Name: "imported",
      Datastore: "ds",
      "Or upload an OVA": { name: "new.ova", mimeType: "application/x-tar", buffer: ova },
    });
    await submit("Import", { "Network for VM Network": "lab" });
    assert.equal(await dialog.getByLabel("pin").getAttribute("type"), "password");
    await submit("Import", { role: "frontend", pin: "1234" });
    assert.deepEqual(
      hv("properties", "imported").properties.map((p) => p.value),
      ["frontend", "********"],
    );
    assert.deepEqual([status("imported").cpus, status("imported").nics[0].network], [2, "lab"]);
    for (const vm of ["base", "imported"]) hv("set", vm, "--remove", "ethernet0");
  });
  console.log("the import wizard, with this host as its source");
  await go("VMs");
  await button("Import from ESXi").click();
  await submit("Next", { Host: "https://127.0.0.1:8443/ui/", User: "admin", Password: "secret" });
  await submit("Trust");
  await submit("Next", { imported: true });
  await submit("Check");
  await dialog.getByText("imported cannot be imported").waitFor();
  await submit("Back");
  await submit("Check", { "Another name": "from-esxi" });
  await dialog.getByText("Downtime: 1 minute").waitFor();
  await submit("Import");
  assert.equal(status("from-esxi").uuid, status("imported").uuid);
  hv("delete", "--yes", "from-esxi");
  await show("imported");
  await task(21, "move a VM to another datastore", async () => {
    const disk = () => status("imported").drives.find((drive) => drive.kind === "disk");
    await choose("More", "Migrate");
    await submit("Migrate", { Destination: "san", Move: disk().node });
    assert.match(disk().path, /^\/vmfs\/volumes\/san\//);
    assert.doesNotMatch(status("imported").vmx, /\/san\//);
    await pick("san");
    await button("Evacuate").click();
    await submit("Show the plan", { ds: true });
    await see("planned", dialog);
    hv("create", "late", "-d", "san", "-m", "16", "--register");
    await submit("Evacuate");
    await see("moved", dialog);
    await see("not in the plan", dialog);
    await submit("Close");
    hv("delete", "--yes", "late");
    assert.doesNotMatch(disk().path, /\/san\//);
    await go("Tasks");
    await see("To: ds", main);
    sh("vdisk create /vmfs/volumes/san/lost.vmdk 1M");
    await go("Storage");
    await button("Search for waste").click();
    await see("[san] lost.vmdk", main);
    await show("imported");
    await choose("More", "Migrate");
    await submit("Migrate", { Destination: "san" });
    assert.match(status("imported").vmx, /^\/vmfs\/volumes\/san\//);
  });
  await task(22, "register an existing VM", async () => {
    await choose("More", "Unregister");
    await submit("Unregister");
    await listed("imported", "off").waitFor({ state: "detached" });
    hv("create", "imported", "--dir", "ds", "--memory", "16", "--register");
    await listed("imported", "off").waitFor();
    await pick("san");
    await tab("VMs");
    await button("Register").click();
    await submit("Register", { Name: "second" });
    assert.match(status("second").vmx, /san/);
  });
  await task(23, "make a template", async () => {
    await show("base");
    await choose("More", "Convert to template");
    await button("New VM from template").click();
    assert(status("base").template);
  });
  await task(20, "clone a VM", async () => {
    await dialog.getByText("Customize the guest").click();
    await submit("Create", { Name: "clone", Datastore: "ds", Linked: true, "Host name": "clone1" });
    assert.notEqual(status("clone").uuid, status("base").uuid);
  });
  await task(24, "configure cloud-init", async () => {
    await tab("Settings");
    await button("Edit", card("Cloud-init")).click();
    await submit("Save", { "User data": "#cloud-config\ntimezone: UTC\n" });
    const decoded = (key) => atob(vmx("clone").match(`guestinfo.${key} = "(.*)"`)[1]);
    assert.match(decoded("userdata") + decoded("metadata"), /timezone: UTC[\s\S]*clone1/);
  });
}

async function runningVm() {
  await show("web", "Devices");
  await button("Power on").click();
  await until(() => sh('cat "$T/steps"').includes("1 "));
  await task(12, "add a disk online", async () => {
    await button("Add disk").click();
    await submit("Add", { Size: 1 });
    assert.equal(status("web").drives.length, 3);
  });
  await task(13, "grow a disk online", async () => {
    await button("Edit", row("Disk, 1 GiB")).click();
    await submit("Save", { "New size": 2 });
    assert.equal(status("web").drives[2].bytes, 2 ** 31);
  });
  await task(16, "move a NIC to another network", async () => {
    await button("Add adapter").click();
    await submit("Add", { Network: "VM Network", Model: "virtio" });
    await button("Edit", row("ethernet1")).click();
    await submit("Save", { Network: "lab" });
    assert.match(sh("ip link show master br1"), /vmtap/);
  });
  await task(17, "disconnect a NIC", async () => {
    await button("Disconnect", row("ethernet1")).click();
    await submit("Disconnect");
    assert.equal(status("web").nics[1].connected, false);
  });
  await task(15, "remove a disk and a NIC online", async () => {
    for (const node of ["ethernet1", "Disk, 2 GiB"]) {
      await button("Remove", row(node)).click();
      await submit("Remove");
    }
    assert.deepEqual([status("web").nics.length, status("web").drives.length, status("web").state], [1, 2, "on"]);
  });
  await task(19, "take a snapshot", async () => {
    await tab("Snapshots");
    await button("Take snapshot").click();
    await submit("Take snapshot", { Name: "before upgrade" });
    assert.equal(hv("snapshot", "list", "web").snapshots[0].name, "before upgrade");
  });
}

async function backups() {
  await task(27, "back up on a schedule", async () => {
    await go("Backups");
    await button("New job").click();
    await fill({ Name: "nightly", Schedule: "every 1m", Target: "/srv/vms", VMs: "some" });
    await submit("Save", { web: true });
    await see("just now", row("nightly"));
    await button("Edit", row("nightly")).click();
    await submit("Save", { Schedule: "mon-fri 22:00" });
    assert.equal(hv("task", "list").tasks.find((t) => t.operation === "backup.run").user, "schedule");
  });
  await task(26, "back up and restore a VM", async () => {
    await show("web", "Backups");
    await button("Back up now").click();
    await submit("Back up");
    await see("incremental");
    await button("Restore").click();
    await submit("Restore");
    assert.deepEqual(
      status("web-restored").drives.map((d) => d.bytes),
      status("web").drives.map((d) => d.bytes),
    );
  });
  await task(28, "restore one file", async () => {
    await show("web", "Backups");
    await button("Files").click();
    await open("sda1/");
    await main.getByRole("link", { name: "syslinux.cfg" }).waitFor();
    await picture("backup-files");
    assert.equal(
      String(await download(() => open("syslinux.cfg"))),
      sh("MTOOLS_SKIP_CHECK=1 mtype -i guest/guest.img@@1M ::syslinux.cfg"),
    );
  });
}

async function watching() {
  await task(29, "see yesterday's load", async () => {
    await show("web", "Load");
    for (const name of ["CPU", "Disk throughput", "Disk latency", "Network"])
      await main.getByRole("img", { name: `${name} chart` }).waitFor();
    const asked = page.waitForResponse(
      (reply) => reply.url().endsWith("/history") && reply.request().postDataJSON().range === "week",
    );
    await main.getByLabel("Period").selectOption("week");
    const { start, end } = await (await asked).json();
    assert.equal(end - start, 7 * 86400);
  });
  await task(30, "get an alert", async () => {
    await go("Alarms");
    await button("Add target").click();
    await submit("Add", { Name: "chat", "Mail address or webhook": "http://127.0.0.1:8080/" });
    await tab("Notifications");
    await button("Test").click();
    await see("A test was sent");
    hv("start", "imported");
    sh(`kill -KILL ${status("imported").pid}`);
    await go("Overview");
    await button("Acknowledge", row("ended unexpectedly")).click();
    await see("acknowledged by admin");
    await until(() => sh('cat "$T/hook"').includes("vm-crashed"));
  });
  await task(40, "read logs, make a support bundle", async () => {
    await pick("host1");
    await tab("Logs");
    await see("alarm.raised");
    assert.equal((await download(() => button("Support bundle").click())).readUInt16BE(), 0x1f8b);
  });
  await task(39, "reboot or shut down the host", async () => {
    for (const name of ["Reboot", "Shut down"]) {
      await button(name).click();
      await see("The host runs 1 VM");
      await submit(name);
    }
    assert.match(sh('cat "$T/systemctl"'), /reboot\n.*poweroff/);
  });
}

async function accounts() {
  await task(34, "manage users", async () => {
    await go("Accounts");
    await button("Add user").click();
    await submit("Save", { Name: "olga", Password: "long enough", Role: "operator", web: true });
    await button("Add user").click();
    await submit("Save", { Name: "rita", Password: "long enough" });
    await see("Operator of web");
  });
  await task(36, "create a lasting API token", async () => {
    await button("Create token").click();
    await submit("Create", { Name: "monitoring" });
    const token = await dialog.getByRole("textbox").inputValue();
    await submit("Done");
    assert.match(sh(`curl -sSfk -H 'Authorization: Bearer ${token}' ${URL}metrics`), /lunette_host_cpus/);
  });
  await task(35, "give read-only access", async () => {
    await logOut();
    await logIn("rita", "long enough");
    await show("web");
    await see("Guest OS");
    assert.equal(await button("Shut down").count(), 0);
  });
  await logOut();
  await logIn("olga", "long enough");
  await go("VMs");
  await see("1 VM");
  await open("web", main);
  await see(/^connected/);
  await picture("operator");
  assert(await button("Shut down").isEnabled());
  await logOut();
  await logIn("admin", "secret");
}

async function cluster() {
  await task(31, "create and join a cluster", async () => {
    await go("Cluster");
    await button("Create cluster").click();
    await submit("Create", { "Shared datastore": "ds", "This host's address": "192.0.2.1" });
    await button("Add host").click();
    const token = await dialog.getByRole("textbox").inputValue();
    await visit("https://192.0.2.2:8443/#/cluster");
    await logIn("admin", "secret");
    await button("Join cluster").click();
    await submit("Join", { Token: token, "This host's address": "192.0.2.2" });
    await until(() => hv("cluster", "status").hosts.filter((host) => host.state === "online").length === 2);
    assert.equal(hv("backup", "job", "list").jobs[0].state, "done");
  });
  await task(32, "enable HA", async () => {
    await show("web", "Settings");
    await button("Edit", card("Availability")).click();
    await submit("Save", { "Restart the VM": true, Priority: "high" });
    assert.equal(hv("ha", "status").vms[0].priority, "high");
  });
  // This is the console of host2, and the VM runs on host1.
  await tab("Screen");
  await see(/^connected/);
  await tab("Serial");
  await see("LUNETTE-GUEST");
  await choose("More", "Migrate");
  await submit("Migrate", { Destination: "host2" });
  assert.equal(status("web").host, "host2");
  await page.goto(`${URL}#/vms`);
  await see("host2", row(/^web.?on/));
  await task(33, "edit DRS rules", async () => {
    await go("Cluster");
    await button("Edit").click();
    await submit("Save", { Threshold: 30 });
    await tab("DRS");
    await button("Add rule").click();
    await submit("Add", { Name: "apart", clone: true, imported: true });
    assert.deepEqual(
      [hv("drs", "rule", "list").rules[0].vms, hv("cluster", "status").drs_threshold],
      [["clone", "imported"], 30],
    );
  });
}

async function many() {
  for (let i = 1; i <= 300; i++)
    hv("create", `${i > BULK ? "vm" : "batch"}${i}`, "--dir", "ds", "--memory", "16", "--register");
  await task(37, "find a VM among 300", async () => {
    await go("VMs");
    await see(/^30\d VMs/);
    await button("Name").click();
    await button("Name").click();
    assert.equal(await main.getByRole("row").nth(1).getByRole("link").first().innerText(), "web-restored");
    await main.getByLabel("Filter VMs").fill("217");
    await see(/^1 VM$/);
    await see("vm217", main);
  });
  await checkLayout("300");
  await task(38, `power on ${BULK} VMs`, async () => {
    await go("VMs");
    await main.getByLabel("Filter VMs").fill("batch");
    await main.getByLabel("Select all").check();
    await button("Power on").click();
    await submit("Power on");
    await page.getByText(/^Power on: \d+ of \d+ VMs/).waitFor({ timeout: 0 });
    assert.equal(hv("list").machines.filter((vm) => vm.state === "on").length, BULK + 1);
    await picture("bulk");
  });
}

await test(async () => {
  await logIn("admin", "secret");
  await see("Datastores");
  await checkLayout("1");
  for (const part of [storage, networks, newVm, runningVm, backups, watching, accounts, cluster, many]) await part();
  assert.equal(done.size, 40);
});
