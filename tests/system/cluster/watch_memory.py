# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: watch_memory.py PID...

Samples the guest memory of the QEMUs in the namespaces of these processes, until the standard input says "ok".
Prints the largest and the last size in MiB."""
import contextlib
import glob
import os
import select
import sys
from pathlib import Path


def memory_files() -> list[str]:
    found = []
    for init in sys.argv[1:]:
        for process in glob.glob(f"/proc/{init}/root/proc/[0-9]*"):
            with contextlib.suppress(OSError):
                if Path(process, "comm").read_text().startswith("qemu"):
                    found += [fd for fd in glob.glob(f"{process}/fd/*") if "qemu_back_mem" in os.readlink(fd)]
    return found


def largest(files: list[str]) -> int:
    sizes = [0]
    for path in files:
        with contextlib.suppress(OSError):
            sizes.append(os.stat(path).st_blocks >> 11)
    return max(sizes)


peak = samples = 0
while not select.select([sys.stdin], [], [], 0.002)[0]:
    if samples % 25 == 0:
        files = memory_files()
    peak = max(peak, largest(files))
    samples += 1
print(peak, largest(memory_files()))
sys.exit(sys.stdin.read() != "ok\n")
