// SPDX-License-Identifier: LGPL-2.1-or-later
// One host: its load, its system, its logs and its power.
import { useState } from "preact/hooks";
import { downloadUrl, isAdmin, notify, run, useQuery } from "../api";
import { ask } from "../dialog";
import { count, duration, size } from "../format";
import { isRunning, type PageProps } from "../inventory";
import { Action, Card, Facts, Heading, Loaded, matches, Search, Select, Tabs } from "../widgets";
import { useHost } from "./activity";
import { Charts, plots } from "./charts";
import { HostSystem, KvmWarning } from "./host-system";

function Logs({ args }: { args: object }) {
  const [source, setSource] = useState("daemon");
  const [filter, setFilter] = useState("");
  const query = useQuery<{ text: string }>("host.logs", { ...args, source, lines: 1000 }, 30_000);
  const shown = (text: string) =>
    text
      .split("\n")
      .filter((line) => line && matches(filter, line))
      .reverse()
      .join("\n");
  return (
    <Card
      title="Newest first"
      actions={
        <>
          <Search label="Filter lines" change={setFilter} />
          <Select
            label="Log"
            value={source}
            change={setSource}
            options={[
              ["daemon", "Host daemon"],
              ["system", "System"],
            ]}
          />
        </>
      }
    >
      <Loaded query={query}>
        {({ text }) => (shown(text) ? <pre>{shown(text)}</pre> : <p class="empty">No lines.</p>)}
      </Loaded>
    </Card>
  );
}

export function HostPage({ inventory, path: [tab] }: PageProps) {
  const { name: chosenName, args, chooser } = useHost(inventory);
  const name = chosenName || (inventory.host?.name ?? "");
  const host = args.host ? inventory.cluster.hosts.find((member) => member.name === name) : inventory.host;
  const running = inventory.vms.filter(
    (vm) => isRunning(vm) && (!inventory.cluster.clustered || vm.host === name),
  ).length;
  const power = (label: string, operation: string) =>
    ask({
      title: `${label} ${name}?`,
      button: label,
      danger: true,
      body: (
        <p>
          {running
            ? `The host runs ${count(running, "VM")}. ` +
              "Those that HA protects migrate if they can, and the others are shut down."
            : "The host runs no VMs."}
        </p>
      ),
      submit: () =>
        run(operation, { ...args, force: running > 0 }).then(() => notify(`${name} is shutting down.`, "success")),
    });
  const bundle = () =>
    Object.assign(document.createElement("a"), { href: downloadUrl("host.bundle", args), download: "" }).click();
  return (
    <>
      <Heading title={name}>
        {chooser}
        <Action run={bundle}>Support bundle</Action>
        <Action kind="danger" run={() => power("Reboot", "host.reboot")}>
          Reboot
        </Action>
        <Action kind="danger" run={() => power("Shut down", "host.shutdown")}>
          Shut down
        </Action>
      </Heading>
      <KvmWarning args={args} />
      <section class="card">
        <Facts
          of={{
            Processors: host?.cpus && `${host.cpus} × ${host.cpu_mhz} MHz`,
            Memory: size(host?.memory_bytes),
            "Running VMs": String(running),
            Uptime: !args.host && inventory.host && duration(inventory.host.uptime_s),
            Version: host?.version && `Lunette ${host.version}`,
          }}
        />
      </section>
      <Tabs
        base={["host"]}
        current={tab}
        tabs={{
          Load: (
            <Charts
              of={args}
              shown={[
                plots.cpu,
                { ...plots.memory, top: host?.memory_bytes ?? 0 },
                plots.disk,
                plots.latency,
                plots.iops,
                plots.network,
              ]}
            />
          ),
          System: <HostSystem args={args} />,
          ...(isAdmin() && { Logs: <Logs args={args} /> }),
        }}
      />
    </>
  );
}
