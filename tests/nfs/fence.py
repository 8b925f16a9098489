# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: fence.py MOUNT-BEHIND-THE-PROXY OTHER-MOUNT CONTROL-PORT

The first host makes one change of each kind, each in its own directory, and the proxy catches the request.  Then a
newer change follows, and the caught requests arrive.  None may have an effect.
"""
import errno
import os
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Callable, NamedTuple

FIRST, SECOND = Path(sys.argv[1]), Path(sys.argv[2])
PATIENCE_S = 120
kept_open = {}


def overwrite(path, data):
    """The file stays open, so its host keeps owning it."""
    if path not in kept_open:
        kept_open[path] = os.open(path, os.O_RDWR)
    os.pwrite(kept_open[path], data, 0)


def truncate(path):
    overwrite(path, b"")
    os.ftruncate(kept_open[path], 0)


class Kind(NamedTuple):
    name: str
    rule: str
    change: Callable
    effect: dict  # on BEFORE; None stands for no such name
    newer: Callable


BEFORE = {"file": b"before", "source": b"source", "folder": "directory"}
KINDS = [
    # The first request of a change as root is the chown that takes the file.
    Kind("take", "SETATTR uid=root", lambda d: overwrite(d / "file", b"taken!"), {"file": b"taken!"},
         lambda d: overwrite(d / "file", b"newer!")),
    Kind("write", "WRITE name=caught", lambda d: overwrite(d / "file", b"caught"), {"file": b"caught"},
         lambda d: overwrite(d / "file", b"newer!")),
    # Nobody else takes this file, so after a takeover only the fence protects it.
    Kind("unfollowed write", "WRITE name=single", lambda d: overwrite(d / "file", b"single"), {"file": b"single"},
         lambda d: None),
    Kind("truncate", "SETATTR uid=user", lambda d: truncate(d / "file"), {"file": b""},
         lambda d: overwrite(d / "file", b"newer!")),
    Kind("rename", "RENAME uid=user", lambda d: (d / "source").rename(d / "file"), {"file": b"source", "source": None},
         lambda d: (d / "source").write_bytes(b"newer")),
    Kind("remove", "REMOVE uid=user", lambda d: (d / "file").unlink(), {"file": None},
         lambda d: (d / "file").write_bytes(b"newer")),
    Kind("rmdir", "RMDIR uid=user", lambda d: (d / "folder").rmdir(), {"folder": None},
         lambda d: (d / "folder").mkdir(exist_ok=True)),
    Kind("create", "CREATE uid=user", lambda d: (d / "new").touch(exist_ok=False), {"new": b""},
         lambda d: (d / "new").unlink(missing_ok=True)),
    Kind("mkdir", "MKDIR uid=user", lambda d: (d / "new").mkdir(), {"new": "directory"},
         lambda d: (d / "new").exists() and (d / "new").rmdir()),
    Kind("symlink", "SYMLINK uid=user", lambda d: (d / "new").symlink_to("file"), {"new": "link"},
         lambda d: (d / "new").unlink(missing_ok=True)),
]


def proxy(command):
    with socket.create_connection(("127.0.0.1", int(sys.argv[3]))) as control:
        control.sendall(command.encode() + b"\n")
        verdict, *result = control.makefile().readline().split()
    assert verdict == "ok", f"{command}: {result}"
    return result


def contents(directory):
    return {path.name: "link" if path.is_symlink() else "directory" if path.is_dir() else path.read_bytes()
            for path in directory.iterdir()}


def prepare(event):
    for kind in KINDS:
        directory = SECOND / event / kind.name
        (directory / "folder").mkdir(parents=True)
        (directory / "file").write_bytes(BEFORE["file"])
        (directory / "source").write_bytes(BEFORE["source"])
    for kind in KINDS:  # close() returns before the lock is free
        for name in ("file", "source"):
            when_free(lambda: os.utime(FIRST / event / kind.name / name))


def when_free(change):
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return change()
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def catch_all(pool, event, how):
    prepare(event)
    changes = []
    for kind in KINDS:
        proxy(f"{how} {kind.rule}")
        changes.append(pool.submit(kind.change, FIRST / event / kind.name))
        proxy(f"wait {PATIENCE_S}")
    return changes


def check_effects(event, changes):
    for kind, change in zip(KINDS, changes):
        change.result(PATIENCE_S)
        expected = {name: value for name, value in (BEFORE | kind.effect).items() if value is not None}
        found = contents(SECOND / event / kind.name)
        assert found == expected, f"{event}, {kind.name}: expected {expected}, not {found}"


def check_late_requests(event, host):
    for kind in KINDS:
        when_free(lambda: kind.newer(host / event / kind.name))
    before = [contents(SECOND / event / kind.name) for kind in KINDS]
    statuses = proxy("release")
    print(event, dict(zip((kind.name for kind in KINDS), statuses)), flush=True)
    assert len(statuses) == len(KINDS), statuses
    for kind, status, expected in zip(KINDS, statuses, before):
        found = contents(SECOND / event / kind.name)
        assert status != "OK" and found == expected, f"{event}: a late {kind.name} has landed: {found}, not {expected}"


def lost_replies(pool):
    changes = catch_all(pool, "lost", "drop")
    proxy("cut")
    check_effects("lost", changes)
    assert proxy("release") == ["OK"] * len(KINDS)


def reconnect(pool):
    changes = catch_all(pool, "reconnect", "hold")
    proxy("cut")
    check_effects("reconnect", changes)
    check_late_requests("reconnect", FIRST)


def late_restore(_):
    """The chown that gives a file back has no guard.  When it lands late, the next owner takes the file again."""
    (SECOND / "restored").write_bytes(b"before")
    when_free(lambda: os.utime(FIRST / "restored"))
    proxy("hold SETATTR uid=root nth=2 then=cut")
    os.utime(FIRST / "restored")
    when_free(lambda: overwrite(SECOND / "restored", b"second"))
    assert proxy("release") == ["OK"]
    overwrite(SECOND / "restored", b"newer!")
    assert (FIRST / "restored").read_bytes() == b"newer!"


def takeover(pool):
    changes = catch_all(pool, "takeover", "hold")
    proxy("isolate")
    check_late_requests("takeover", SECOND)
    proxy("unblock")
    for kind, change in zip(KINDS, changes):
        assert isinstance(change.exception(PATIENCE_S), OSError), f"the fenced host's {kind.name} has succeeded"


def main():
    pool = ThreadPoolExecutor(len(KINDS))
    try:
        for event in (lost_replies, reconnect, late_restore, takeover):
            event(pool)
            while kept_open:
                os.close(kept_open.popitem()[1])
    finally:
        proxy("unblock")
        proxy("cut")


main()
