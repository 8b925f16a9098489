# SPDX-License-Identifier: LGPL-2.1-or-later
"""What was measured: as a table, and for --json."""
import json
import os
import platform
import statistics
import subprocess


class Report:
    def __init__(self, src, settings):
        self.meta = {"schema": 1, "commit": self._commit(src), "kernel": platform.release(),
                     "machine": platform.machine(), "cpus": os.cpu_count(), "load": os.getloadavg()[0],
                     **settings}
        self.results = []

    @staticmethod
    def _commit(src):
        def git(*a):
            return subprocess.run(["git", "-C", src, *a], stdout=subprocess.PIPE,
                                  stderr=subprocess.DEVNULL, text=True).stdout.strip()
        return (git("rev-parse", "HEAD") or "unknown") + ("+" if git("status", "--porcelain") else "")

    def header(self):
        print("lunette %(commit)s, Linux %(kernel)s, %(cpus)d CPUs, %(repeats)d repeats" % self.meta)
        print("Medians, with the smallest and the largest; a ratio is the median of the ratios of the\n"
              "repeats.  Runs are interleaved; load on the machine moves all of them.\n", flush=True)

    def compare(self, title, unit, values, goals=(), errors=None):
        """@values: {peer: [one per repeat]}, the first peer is what others are divided by.
        @goals: (peer, divided by peer, at least)."""
        base = next(iter(values))
        entry = {"title": title, "unit": unit, "peers": {}, "goals": []}
        print("%s [%s]" % (title, unit))
        for peer, v in values.items():
            if not v:
                why = (errors or {}).get(peer, "not measured")
                entry["peers"][peer] = {"error": why}
                print("    %-20s %10s   %s" % (peer, "-", why[:90]))
                continue
            p = {"values": v, "median": statistics.median(v), "min": min(v), "max": max(v)}
            p["ratio"] = self._ratio(v, values[base])
            entry["peers"][peer] = p
            print("    %-20s %10s  %10s .. %-10s  x %s" % (
                peer, number(p["median"]), number(p["min"]), number(p["max"]),
                "-" if p["ratio"] is None else "%.2f" % p["ratio"]))
        for peer, other, least in goals:
            ratio = self._ratio(values.get(peer), values.get(other))
            if ratio is not None:
                self._goal(entry, "%s / %s" % (peer, other), ratio, least, ratio >= least, "at least")
                each = [a / b for a, b in zip(values[peer], values[other])]
                print("          the repeats: %.2f to %.2f" % (min(each), max(each)))
        self.results.append(entry)
        print(flush=True)

    def table(self, title, rows, limits=None):
        """@rows: {name: {column: [values]}}; @limits: {(name, column): at most}."""
        entry = {"title": title, "rows": {}, "goals": []}
        columns = list(next(iter(rows.values())))
        width = max(12, *(len(name) for name in rows))
        print(title)
        print("    %-*s" % (width, "") + "".join("%20s" % c for c in columns))
        for name, row in rows.items():
            entry["rows"][name] = {c: {"values": v, "median": statistics.median(v), "min": min(v),
                                       "max": max(v)} for c, v in row.items()}
            print("    %-*s" % (width, name) +
                  "".join("%20s" % number(statistics.median(row[c])) for c in columns))
        for (name, column), most in (limits or {}).items():
            if name in rows:
                v = statistics.median(rows[name][column])
                self._goal(entry, "%s, %s" % (name, column), v, most, v <= most, "at most")
        self.results.append(entry)
        print(flush=True)

    @staticmethod
    def _ratio(v, base):
        if not v or not base or len(v) != len(base):
            return None
        return statistics.median(a / b for a, b in zip(v, base))

    @staticmethod
    def _goal(entry, what, value, limit, met, word):
        entry["goals"].append({"what": what, "value": value, word.replace(" ", "_"): limit,
                               "met": met})
        print("    goal: %s %s %s: %s, %s" % (what, word, number(limit), number(value),
                                              "met" if met else "MISSED"))

    def missed(self):
        return [r["title"] + ": " + g["what"] for r in self.results for g in r["goals"]
                if not g["met"]]

    def footer(self) -> None:
        goals, missed = sum(len(r["goals"]) for r in self.results), self.missed()
        print("load average: %.1f at the start, %.1f at the end" % (self.meta["load"], os.getloadavg()[0]))
        if missed:
            print("goals missed:\n    " + "\n    ".join(missed))
        else:
            print("all goals met" if goals else "no goals were checked")

    def save(self, path):
        with open(path, "w") as f:
            json.dump({**self.meta, "results": self.results}, f, indent=1)
            f.write("\n")


def number(v):
    return "%d" % v if v >= 1000 else "%.1f" % v if v >= 100 else "%.3g" % v
