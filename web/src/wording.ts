// SPDX-License-Identifier: LGPL-2.1-or-later
// The host words its messages for the command line.  These functions put them in the terms of the console.
import { MIB, size } from "./format";

let mountpoints: [string, string][] = [];

export function setMountpoints(datastores: { name: string; mountpoint: string; uuid?: string }[]): void {
  mountpoints = datastores
    .flatMap((d) => [d.mountpoint, `/vmfs/volumes/${d.uuid}`].map((path): [string, string] => [path, `[${d.name}]`]))
    .sort((a, b) => b[0].length - a[0].length);
}

const remedies: [RegExp, string][] = [
  [/'hv datastore adopt/, "adopt it on its page"],
  [/'hv (datastore|storage) /, "see Storage"],
  [/'hv network /, "see Networks, or change the adapter in the VM's settings"],
  [/'hv cluster datastore /, "see Storage"],
  [/'hv cluster network /, "see Networks"],
  [/'hv cluster token/, "choose Add host on a member's Cluster page for a new token"],
  [/'hv host maintenance exit/, "choose Exit maintenance on the host's page"],
  [/'hv host maintenance /, "choose Enter maintenance on the host's page first"],
  [/'hv cluster move/, "first move the cluster's state, on the Cluster page"],
  [/'hv pool quota/, "change the quota on the pool's page"],
  [/run the command there/, "try again when that host answers"],
  [/'hv (cluster|drs|ha) /, "see Cluster"],
  [/'hv backup job take-over/, "if that site is lost, choose Take over in the job's row"],
  [/--dir\b/, "choose a datastore"],
  [/--add-nic/, "add a network adapter under Devices"],
  [/give --gateway/, "also give the gateway"],
  [/'hv set /, "change it under Settings or Devices"],
  [/'hv backup finish --salvage/, "to keep the VM's changes, power it off and finish with Salvage"],
  [/'hv backup finish/, "finish the instant restore in the VM's Backups tab"],
  [/^--salvage restores/, "Salvage restores what is readable"],
  [/'hv backup /, "see Backups"],
  [/'hv snapshot /, "see the VM's snapshots"],
  [/--allow-outage/, "allow the import to shut it down first and copy afterwards"],
  [/or use --warm/, "shut it down, or copy it while it runs"],
  [/'hv waste/, "see Waste under Storage"],
  [/'hv task /, "see Tasks"],
  [/'hv update /, "see Updates"],
  [/'hv register --name/, "choose another name"],
  [/'hv stop/, "power off the VM"],
  [/'hv start/, "power on the VM"],
  [/'vdisk delete/, "attach it again, or delete it in the datastore's files"],
];
const COMMAND = /'(hv|vdisk|vmfs|systemctl)[ '-]|(^| )--[a-z]|run the command there/;

/** "/vmfs/volumes/ds/web" is "[ds] web". */
export function datastorePaths(text: string): string {
  for (const [path, name] of mountpoints)
    text = text.replaceAll(`${path}/`, () => `${name} `).replaceAll(`${path} `, () => `${name} `);
  return text;
}

function rewordClauses(advice: string[]): string[] {
  const kept = advice.flatMap((clause) =>
    COMMAND.test(clause) ? (remedies.find(([pattern]) => pattern.test(clause))?.[1] ?? []) : clause,
  );
  return [...new Set(kept.filter(Boolean))];
}

/** Advice for the command line is replaced or left out.  The first clause, the cause, always stays. */
export function reword(text: string): string {
  const [cause, ...advice] = datastorePaths(text).split("; ");
  return [cause, ...rewordClauses(advice)].join("; ");
}

/** The same for a text that has no cause. */
export const rewordAdvice = (text: string): string => rewordClauses(datastorePaths(text).split("; ")).join("; ");

/** The same for the remedy of a finding.  Its commands for the guest or for the host's system stay. */
export function rewordRemedy(text: string): string {
  const where = (command: string) => {
    const settings = command.match(/\S+=\S*/g)?.filter((setting) => setting !== "KEY=VALUE") ?? [];
    return `the VM's Settings or Devices${settings.length ? ` (${settings.join(", ")})` : ""}`;
  };
  return text.replace(/'hv set ([^']*)'/g, (_whole, command) => where(command));
}

const argumentLabels: Record<string, string> = {
  cdrom: "CD image",
  dir: "Location",
};
const argumentUnits: Record<string, number> = { add_disk: 1, size: 1, bytes: 1, memory: MIB, balloon: MIB };
/** Arguments that tell the user nothing: internal ones, empty ones, and rules that are off. */
const UNINFORMATIVE = /^((set|only|only_snapshots|victims) .*|hard|dry_run|register|device new|keep_\w+ 0|\w+ )$/;

function describeArgument(text: string): string {
  if (text === "user") return "NAT";
  const [name, ...rest] = text.split(" ");
  const words = name
    .replaceAll("_", " ")
    .replace(/\b(cpu|dns|drs|ip|nic|os|ssh|tpm|url|vlan|vm)(?=s?\b)/g, (word) => word.toUpperCase());
  const label = argumentLabels[name] ?? words.charAt(0).toUpperCase() + words.slice(1);
  const bytes = Number(rest[0]) * argumentUnits[name];
  return rest.length ? `${label}: ${bytes ? size(bytes) : reword(`${rest.join(" ")} `).trim()}` : label;
}

/** A task's summary "add_disk 1073741824, thick" is "Add disk: 1 GiB, Thick". */
export function describeArguments(summary = ""): string {
  return summary
    .split(", ")
    .filter((text) => !UNINFORMATIVE.test(text))
    .map(describeArgument)
    .join(", ");
}

export const guestSystems: [string, string][] = [
  ["otherlinux-64", "Linux"],
  ["debian12-64", "Debian 12"],
  ["ubuntu-64", "Ubuntu"],
  ["rhel8-64", "Red Hat Enterprise Linux 8"],
  ["rhel9-64", "Red Hat Enterprise Linux 9"],
  ["sles15-64", "SUSE Linux Enterprise 15"],
  ["windows9-64", "Windows 10"],
  ["windows11-64", "Windows 11"],
  ["windows9srv-64", "Windows Server 2016"],
  ["windows2019srv-64", "Windows Server 2019"],
  ["windows2019srvnext-64", "Windows Server 2022"],
  ["windows2022srvnext-64", "Windows Server 2025"],
  ["freebsd13-64", "FreeBSD 13"],
  ["other-64", "Other"],
];

export function guestName(id = ""): string {
  const known = guestSystems.find(([value]) => value === id.toLowerCase())?.[1];
  const family = id
    .replace(/-64$/, "")
    .replace(/^other.+linux$/, "linux")
    .replace(/(\D)(\d)/, "$1 $2");
  return known ?? family.charAt(0).toUpperCase() + family.slice(1);
}
