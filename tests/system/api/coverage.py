# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares the operations that the console's source names with the product's operation table."""
import re
import subprocess
import sys
from pathlib import Path

SOURCE = Path(__file__).parents[3]
LIST_OPERATIONS = "tests/torture/disks/list-operations"

# No administrator runs these.  Those that one can run with hv are in the manual, with their reasons.
NOT_TASKS = {
    "a step of another operation": """
        backup.offsite.run backup.site.save backup.space backup.vm backup.vm-origin backup.vm-release backup.vm-snapshot
        clone.discard create.complete files host.bundle-data host.call move.image observe pool.measure prepare.undo
        restore.copy restore.isolated restore.new restore.over-absent restore.over-entry restore.over-files
        restore.replace restore.salvage snapshot.temporary stop.record task.start update.host.scan update.host.watch""",
    "for the vSphere API": """
        cluster.reconfigure
        counters.list disk.changes disk.create disk.extend disk.fill disk.info disk.link disk.track file.replaceable
        file.resolve host.counters.list host.resources network.options.list network.options.set""",
    "the console gets the same through watch": "backup.status batch.list folder.list",
    "the console uses trial.run, which takes no paths of the host": "trial",
    "hv register --all, and its step": "register.all register.many",
    "the console uses /api/account": "user.enable-totp",
}


def in_console():
    text = "".join(path.read_text() for path in (SOURCE / "web/src").rglob("*.ts*"))
    # A class, the name of a field or of a page, or a table of titles can be the same word as an operation.
    text = re.sub(r'\b(class|name|type|kind|id|role|hint)(=|: )"[^"]*"|^ +"[^"]*": "[^"]*",$', "", text, flags=re.M)
    return set(re.findall(r'"([a-z.-]+)"', text))


def in_manual():
    section = (SOURCE / "doc/web-console.md").read_text().split("## What needs a shell")[1].split("\n## ")[0]
    commands = re.findall(r"`hv ([a-z -]+)`", "".join(re.findall(r"^\|[^|]*", section, flags=re.M)))
    return {command.replace(" ", ".") for command in commands if " --" not in command}


listed = subprocess.run([LIST_OPERATIONS], check=True, text=True, stdout=subprocess.PIPE).stdout.split()
table = {name for name in listed if not name.startswith(("peer.", "worker."))}
excused = in_manual() | set(" ".join(NOT_TASKS.values()).split())
offered = in_console() & table
problems = [f"{name}: add it to the console, or give the reason in doc/web-console.md"
            for name in sorted(table - offered - excused)]
problems += [f"{name} is excused, but is no operation" for name in sorted(excused - table)]
problems += [f"{name} is excused, but the console has it" for name in sorted(excused & offered)]
print(f"the console has {len(offered)} of {len(table)} operations")
sys.exit("\n".join(problems) or None)
