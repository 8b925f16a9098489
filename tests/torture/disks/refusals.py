# SPDX-License-Identifier: LGPL-2.1-or-later
"""Operations that must be refused, and must then have changed nothing (M2)."""
import contextlib
import fcntl

import checks
from hosts import DATASTORES, Failed
from lab import Violation
from steps import create_snapshot, revert_to
from world import VM, node

DATA_SUFFIXES = ("-flat.vmdk", "-delta.vmdk", "-sesparse.vmdk", "-ctk.vmdk")


def describe(w):
    """The guest checks the data itself."""
    status = w.status()
    facts = {"the power state": (status["state"], status.get("pid"))}
    for datastore in DATASTORES:
        for path in w.path(f"/run/{datastore}").glob("[!.]*/*"):
            is_text = path.suffix in (".vmx", ".vmsd", ".vmdk") and not path.name.endswith(DATA_SUFFIXES)
            if path.suffix != ".lck":
                facts["/".join(path.parts[-3:])] = path.read_bytes() if is_text else None
    return facts


def refused(w, kinds, operation, /, **arguments):
    before = describe(w)
    try:
        w.call(operation, **arguments)
    except Failed as failure:
        w.lab.note(f"  {failure}")
        kind = failure.kind
    else:
        raise Violation("M2", f"{operation} {arguments} was not refused")
    if changed := {name for name, _ in before.items() ^ describe(w).items()}:
        raise Violation("M2", f"the refused {operation} has changed {', '.join(sorted(changed))}")
    if kind not in kinds.split():
        raise Violation("M2", f"{operation} failed as {kind} instead of {kinds}")
    w.counts["refusals"] += 1


@contextlib.contextmanager
def reading(w, top):
    """Opens and locks a chain as an overlay or a copy does."""
    with contextlib.ExitStack() as files:
        for _, info in checks.chain(w, top):
            fcntl.lockf(files.enter_context(open(w.path(info["extents"][0]["path"]), "rb")), fcntl.LOCK_SH)
        yield


def refuse_while_running(w, number):
    refused(w, "NOT_FOUND", "snapshot.revert", vm=VM, id=number + 1)
    refused(w, "REFUSED NOT_FOUND", "snapshot.create", vm=VM, require_quiesce=True)
    refused(w, "INVALID NOT_FOUND", "extend", vm=VM, disk=node(1), size=1 << 20)
    refused(w, "REFUSED", "set", vm=VM, remove=node(1))
    refused(w, "EXISTS", "move", vm=VM, dir=w.lab.location(w.home()))
    refused(w, "BUSY", "delete", vm=VM)
    if not w.lab.has_vmfs:
        refused(w, "NOT_FOUND", "snapshot.delete", vm=VM, id=number)


def refuse(w):
    """The revert at the end would carry out an intent that a refusal has left."""
    create_snapshot(w, memory=False)
    number = max(w.snapshots)
    w.guest.read_back(share=0)  # the first write to each disk changes its descriptor
    refuse_while_running(w, number)
    w.stop()
    for top in w.disks():
        with reading(w, top):
            refused(w, "BUSY", "snapshot.delete", vm=VM, id=number)
            refused(w, "BUSY", "snapshot.delete-all", vm=VM)
            refused(w, "BUSY", "snapshot.revert", vm=VM, id=number)
            refused(w, "BUSY", "move", vm=VM, dir=w.lab.location(w.other_datastore()))
    revert_to(w, number)
