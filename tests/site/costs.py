# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by costs.sh, optionally with the names of dimensions."""
import contextlib
import os
import sys

from meter import IDLE_BYTES, IDLE_COMMANDS, Site

BASE = {"hosts": 2, "datastores": 1, "gib": 400, "vms": 10, "running": 1}
SITES = {"capacity": {"gib": 4000}, "vms": {"vms": 100}, "datastores": {"datastores": 10}, "hosts": {"hosts": 8}}
VMS = {"disks": {"disks": 10}, "snapshots": {"snapshots": 10}}
SAMPLE = [*VMS, "vms", "datastores"]  # outside the full tier, because each site takes minutes
IDLE_S = 20
IDLE_THREADS = 25  # that a host creates in a second
MARGIN = 2
ROUNDS = 3
SLACK = {"commands": 500, "bytes": 4 << 20, "threads": 200}  # for reading a changed VM again
IDLE_SLACK = {"commands": 50, "bytes": 1 << 20, "threads": 50}

# The costs that may grow, and by how much.  doc/limits.md has the reasons.
ON_THE_VM = ("start", "snapshot", "delete snapshot", "migrate", "restart", "stop")
GROWTH = {
    "disks": {(operation, unit): 10 for operation in ON_THE_VM for unit in SLACK},
    "snapshots": {(operation, unit): 5 for operation in ON_THE_VM for unit in SLACK},
    "vms": {("delete snapshot", "bytes"): 10},
    "datastores": {("delete snapshot", unit): 2 for unit in SLACK},
    "hosts": {(operation, "threads"): 2 for operation in ON_THE_VM},
}


def run_operations(site, name, disks=1, snapshots=1):
    """Returns the cost of each."""
    costs = {}

    def hv(operation, *args):
        with site.measure() as costs[operation]:
            return site.must(1, *args)

    site.create_vm(name, disks)
    for _ in range(snapshots + 1):
        last = site.must(1, "snapshot", "create", name)["id"]
    site.must(1, "snapshot", "delete", name, str(last))  # a host's first deletion reads all descriptors
    site.must(1, "ha", "enable", name)
    site.calm_down()
    hv("list", "list")
    with site.measure() as costs["df"]:
        site.output(1, "df", "/run/ds")
    hv("start", "start", name, "--host", "host1")
    last = hv("snapshot", "snapshot", "create", name)["id"]
    hv("delete snapshot", "snapshot", "delete", name, str(last))
    hv("migrate", "migrate", name, "host2")
    with site.measure() as costs["restart"]:
        site.crash(2, name)
    hv("stop", "stop", "--hard", name)
    return costs


def busiest(cost, unit):
    """The most that one host has used, on all its datastores."""
    if unit == "threads":
        return max(cost.threads.values())
    return max(sum(value for (at, _), value in getattr(cost, unit).items() if at == host) for host in cost.threads)


def idle_rates(site):
    """For each host and datastore.  A host reads the heartbeat and the space note of each other one."""
    return {"commands": IDLE_COMMANDS + len(site.hosts), "bytes": IDLE_BYTES, "threads": IDLE_THREADS}


def verdict(dimension, what, value, bound):
    print(f"{dimension}: {what}: {value:.0f} of at most {bound:.0f}{'' if value <= bound else ': FAILED'}", flush=True)
    return value <= bound


def check_idle(dimension, site):
    """The late reading of a changed VM can fall into one period.  Periodic work is in both."""
    site.calm_down()
    for _ in range(2):
        cost = site.idle(IDLE_S)
        results = {unit: (max(getattr(cost, unit).values()), rate * cost.seconds + IDLE_SLACK[unit])
                   for unit, rate in idle_rates(site).items()}
        if all(value <= bound for value, bound in results.values()):
            break
    return [verdict(dimension, f"idle {unit}", *result) for unit, result in results.items()]


def usage(dimension, site, costs, base):
    """Returns the value and the bound of each operation and unit."""
    results = {}
    for operation, cost in costs.items():
        for unit, rate in idle_rates(site).items():
            growth = GROWTH.get(dimension, {}).get((operation, unit), 1)
            idle = rate * (cost.seconds + 1) * (1 if unit == "threads" else len(site.datastores))
            bound = growth * (MARGIN * busiest(base[operation], unit) + SLACK[unit]) + idle
            results[f"{operation}, {unit}"] = busiest(cost, unit), bound
    return results


def check_operations(dimension, site, base):
    """
    A host rereads a VM three seconds after a change, so a slow operation can include several readings.  Those only
    add, while a cost that grows with the site is in every round.  So the lowest round counts.
    """
    lowest = {}
    for name in [dimension, *(f"{dimension}{n}" for n in range(2, ROUNDS + 1))]:
        costs = run_operations(site, name, **VMS.get(dimension, {}))
        for what, result in usage(dimension, site, costs, base).items():
            lowest[what] = min(result, lowest.get(what, result), key=lambda pair: pair[0] / pair[1])
        if all(value <= bound for value, bound in lowest.values()):
            break
        print(f"{dimension}: the VM {name} has exceeded a bound", flush=True)
    return [verdict(dimension, what, *result) for what, result in lowest.items()]


def main():
    wanted = sys.argv[1:] or ([*VMS, *SITES] if os.environ.get("LUNETTE_SLOW") else SAMPLE)
    with contextlib.closing(Site(**BASE)) as site:
        base = run_operations(site, "base")
        verdicts = []
        for dimension in filter(VMS.get, wanted):
            verdicts += check_operations(dimension, site, base)
            site.must(1, "start", dimension)
        verdicts += check_idle("disks and snapshots", site)
        site.do("site_check")
    for dimension in filter(SITES.get, wanted):
        with contextlib.closing(Site(**BASE | SITES[dimension])) as site:
            verdicts += check_operations(dimension, site, base)
            verdicts += check_idle(dimension, site)
    return all(verdicts)


sys.exit(0 if main() else 1)
