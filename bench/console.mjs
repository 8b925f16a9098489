// SPDX-License-Identifier: LGPL-2.1-or-later
// Run by bench/api on 1,000 VMs.  The arguments are Chromium and the process IDs of the daemons.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { logIn, main, page, test, URL } from "../tests/system/api/browser-lib.mjs";

const IDLE_S = 120;
const pgrep = (pid) =>
  execFileSync("sh", ["-c", `pgrep -P ${pid} || true`])
    .toString()
    .split("\n")
    .filter(Boolean);
const descendants = (pid) => pgrep(pid).flatMap((child) => [child, ...descendants(child)]);

function cpuSeconds(pid) {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
    return (Number(fields[11]) + Number(fields[12])) / 100;
  } catch {
    return 0;
  }
}

async function idlePercent(pids) {
  const total = () => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const before = total();
  await new Promise((resolve) => setTimeout(resolve, 1000 * IDLE_S));
  return ((100 * (total() - before)) / IDLE_S).toFixed(2);
}

async function loadTable() {
  await page.goto("about:blank");
  await page.goto(`${URL}#/vms`);
  await page.waitForFunction(() => document.querySelector("main tbody tr"));
  return Math.round(await page.evaluate(() => performance.now()));
}

await test(async () => {
  const daemons = process.argv.slice(3);
  console.log(`daemons without a page: ${await idlePercent(daemons)}% of a CPU`);
  await page.goto(`${URL}#/vms`);
  await logIn("admin", "secret");
  const begun = Date.now();
  await page.waitForFunction(() => document.querySelector("main tbody tr"));
  console.log(`table after the first login: ${Date.now() - begun} ms`);
  await main.getByText("1000 VMs").or(main.getByText("1,000 VMs")).waitFor();
  const times = [];
  while (times.length < 7) times.push(await loadTable());
  console.log(`table after loading the page: ${times.sort((a, b) => a - b).join(", ")} ms`);
  await page.waitForTimeout(30000);
  const [server, browser] = await Promise.all([daemons, descendants(process.pid)].map(idlePercent));
  console.log(`with an idle page: daemons ${server}%, Chromium ${browser}% of a CPU`);
});
