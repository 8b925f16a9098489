# SPDX-License-Identifier: LGPL-2.1-or-later
"""usage: streams.py CONTROL_PORT DIR CHECK...

Host a, at DIR/mnt-a, accepts writes that the array then delays or fails.  Host b is at DIR/mnt-b.
"""
import concurrent.futures
import contextlib
import errno
import json
import mmap
import multiprocessing
import os
import random
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

PORT, DIR = int(sys.argv[1]), Path(sys.argv[2])
A, B = DIR / "mnt-a", DIR / "mnt-b"
HEAD = b"h" * (128 << 10)   # is written at once
TAIL = b"MARK" * 50001
ALL = HEAD + TAIL
# A child of this process would close the open file, which waits for its writes.
SPAWNER = concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
SPAWNER.submit(os.getpid).result()


def array(request):
    with socket.create_connection(("127.0.0.1", PORT)) as control:
        control.sendall(request.encode() + b"\n")
        verdict, result = control.makefile().readline().split(" ", 1)
    assert verdict == "ok", result
    return json.loads(result)


def run(*command):
    return SPAWNER.submit(subprocess.check_output, command).result()


def cat(name):
    return run("vmfs", "cat", A, f"/{name}")


def wait_until(condition):
    deadline = time.monotonic() + 240
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def failure(function, *args):
    """The error number of a call that must fail."""
    try:
        function(*args)
    except OSError as error:
        return error.errno
    raise AssertionError(f"{function.__name__} has succeeded")


def write_behind(name, rule="delay by=0.3"):
    fd = os.open(A / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.write(fd, HEAD)
    array(f"{rule} host=a ops=write text=MARK")
    assert os.write(fd, TAIL) == len(TAIL)
    return fd


def await_delayed():
    """Proves that a write which has returned is not on the LUN."""
    wait_until(lambda: array("state")["delayed"])


def read_directly(path):
    with open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", 0) as file, mmap.mmap(-1, 1 << 20) as buffer:
        return buffer[:file.readinto(buffer)]


def write_to(path, flags, data, offset=0):
    with open(os.open(path, flags), "wb", 0) as file:
        os.pwrite(file.fileno(), data, offset)


def shorten_and_grow(path):
    os.truncate(path, len(HEAD) + 5)
    os.truncate(path, len(ALL))


def punch(path):
    run("fallocate", "-p", "-o", str(len(HEAD)), "-l", "1M", path)


def visible():
    """Whatever follows an accepted write finds it in the file."""
    path, other = A / "file", B / "file"
    readers = [(read_directly, path, ALL), (Path.read_bytes, other, ALL),
               (os.path.getsize, path, len(ALL)), (os.path.getsize, other, len(ALL)), (cat, "file", ALL)]
    for function, argument, expected in readers:
        fd = write_behind("file")
        assert function(argument) == expected, (function, argument)
        os.close(fd)
    changes = [(shorten_and_grow, (), (HEAD + b"MARKM").ljust(len(ALL), b"\0")),
               (punch, (), HEAD.ljust(len(ALL), b"\0")),
               (write_to, (os.O_RDWR, b"new", len(HEAD)), HEAD + b"new" + TAIL[3:]),
               (write_to, (os.O_WRONLY, b"new", len(HEAD)), HEAD + b"new" + TAIL[3:]),
               (write_to, (os.O_WRONLY | os.O_APPEND, b"new"), ALL + b"new"),
               (os.utime, ((1000, 1000),), ALL)]
    for function, arguments, expected in changes:
        fd = write_behind("file")
        function(path, *arguments)
        os.close(fd)
        assert other.read_bytes() == expected, (function, arguments)
    assert other.stat().st_mtime == 1000
    fd = write_behind("file")
    assert os.lseek(fd, 0, os.SEEK_HOLE) == len(ALL)
    os.close(fd)
    fd = write_behind("file")
    path.unlink()
    os.close(fd)


def lost():
    """A write that fails after it was accepted is reported, and the file does not pretend to have it."""
    fd = write_behind("file", "fail code=07/27/07")
    reader = os.open(A / "file", os.O_RDONLY)
    assert failure(os.fsync, reader) == errno.ENOSPC
    array("heal")
    assert failure(os.write, fd, b"more") == errno.ENOSPC
    assert failure(os.fsync, fd) == errno.ENOSPC
    assert failure(os.close, fd) == errno.ENOSPC
    os.close(reader)
    assert (A / "file").read_bytes() == (B / "file").read_bytes() == HEAD

    assert failure(os.close, write_behind("file", "fail code=07/27/07")) == errno.ENOSPC
    array("heal")
    assert subprocess.run(["sync", A / "file"], stderr=subprocess.DEVNULL).returncode
    (A / "source").write_bytes(HEAD * 8 + TAIL)
    array("fail code=07/27/07 host=a ops=write text=MARK")
    with open(A / "file", "wb") as output:
        assert subprocess.run(["vmfs", "cat", A, "/source"], stdout=output, stderr=subprocess.DEVNULL).returncode
        failure(output.close)
    array("heal")

    subprocess.run(["vmfs", "sync", A], stderr=subprocess.DEVNULL)
    (A / "below").mkdir(exist_ok=True)
    failure(os.close, write_behind("below/file", "fail code=07/27/07"))
    array("heal")
    synced = subprocess.run(["vmfs", "sync", A], stderr=subprocess.PIPE, text=True)
    assert synced.returncode and f"to /below/file from byte {len(HEAD)} on" in synced.stderr, synced
    run("vmfs", "sync", A)


def damaged():
    """A medium error is reported when the daemon stops repeating the write, after a minute."""
    assert failure(os.close, write_behind("file", "fail code=03/0c/00")) == errno.EIO
    array("heal")


def overlapping():
    """A later writer starts afresh, and does not take the error away from the handles that were open."""
    first = write_behind("file", "fail code=07/27/07")
    reader = os.open(A / "file", os.O_RDONLY)
    assert cat("file") == HEAD
    array("heal")
    second = write_behind("file")
    os.fsync(second)
    os.close(second)
    assert failure(os.write, first, b"more") == errno.ENOSPC
    assert failure(os.close, first) == errno.ENOSPC
    assert failure(os.fsync, reader) == errno.ENOSPC
    os.fsync(reader)
    os.close(reader)
    assert (A / "file").read_bytes() == (B / "file").read_bytes() == ALL


def signalled():
    """A signal does not end close(2), which cannot be repeated."""
    fd = write_behind("file", "delay by=5")
    await_delayed()
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.2)
    os.close(fd)
    assert not array("state")["delayed"]


def unlocked():
    """The other host gets the file's lock only with the writes."""
    fd = write_behind("file", "delay by=2")
    await_delayed()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        closing = pool.submit(os.close, fd)
        assert after_recovery("file") == ALL
        closing.result()


def synchronous():
    """With these flags, a write itself reports its failure."""
    with mmap.mmap(-1, len(HEAD)) as buffer:
        write_only = [os.O_WRONLY | flag for flag in (os.O_DIRECT, os.O_SYNC, os.O_DSYNC, os.O_APPEND)]
        for flags in *write_only, os.O_RDWR, os.O_RDWR | os.O_EXCL | os.O_NONBLOCK:
            (A / "file").unlink(missing_ok=True)
            fd = os.open(A / "file", os.O_CREAT | flags)
            buffer[:] = HEAD
            os.write(fd, buffer)
            array("fail code=07/27/07 host=a ops=write text=MARK")
            buffer[:] = TAIL[:len(HEAD)]
            assert failure(os.write, fd, buffer) == errno.ENOSPC, flags
            array("heal")
            os.close(fd)


def write_at_random(seed):
    rng, model, offset = random.Random(seed), bytearray(), 0
    fd = os.open(A / f"random{seed}", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    gaps = rng.choice([0, 0.05, 0.9])
    while len(model) < 12 << 20:
        data = rng.randbytes(rng.randint(1, 1 << rng.randint(4, 20)))
        if rng.random() < gaps:
            offset += rng.randint(1, 1 << rng.randint(1, 21))
        if rng.random() < 0.01:
            offset = rng.randint(0, offset)
        assert os.pwrite(fd, data, offset) == len(data)
        model += bytes(max(0, offset - len(model)))
        model[offset:offset + len(data)] = data
        offset += len(data)
        if rng.random() < 0.01:
            model = model[:rng.randint(len(model) * 7 // 8, len(model))]
            os.ftruncate(fd, len(model))
        assert os.fstat(fd).st_size == len(model)
    os.close(fd)
    assert cat(f"random{seed}") == model, seed
    (A / f"random{seed}").unlink()


def scattered():
    """More writers than the daemon has buffers, with any alignment, into blocks that other files have used."""
    with concurrent.futures.ThreadPoolExecutor(10) as pool:
        list(pool.map(write_at_random, range(20)))


def busy():
    """Host b, which may still be joining, always reads the last record of a writer that never pauses."""
    size, written, done = 30000, [0], threading.Event()

    def record(n):
        return f"{n:9} ".encode() * (size // 10)

    def write():
        with open(A / "busy", "wb", 0) as file:
            while not done.wait(0.005):
                file.write(record(written[0]))
                written[0] += 1

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            wait_until(lambda: written[0] and (B / "busy").exists())
            for _ in range(15):
                time.sleep(0.2)
                n = written[0] - 1
                with open(B / "busy", "rb", 0) as file:
                    assert os.pread(file.fileno(), size, n * size) == record(n), n
        finally:
            done.set()
        writer.result()
    assert (B / "busy").read_bytes() == b"".join(map(record, range(written[0])))
    (A / "busy").unlink()


def outage():
    """A writer can be killed while the array is away, and what was accepted arrives afterwards."""
    fd = os.open(A / "file", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    with subprocess.Popen(["cat"], bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[fd]) as child:
        child.stdin.write(b"\n")
        child.stdout.readline()     # it closes nothing from now on, which would end the stream
        os.write(fd, HEAD)
        array("delay by=3 host=a ops=write text=MARK")
        os.write(fd, TAIL)
        await_delayed()
        array("outage")
        child.kill()
    array("heal")
    os.close(fd)
    assert (B / "file").read_bytes() == ALL


def daemon():
    return int((DIR / "pid-a").read_text())


def after_recovery(name):
    def is_free():
        with contextlib.suppress(OSError):
            os.close(os.open(B / name, os.O_WRONLY))
            return True
    wait_until(is_free)
    return (B / name).read_bytes()


def unmounted():
    fd = write_behind("file", "delay by=2")
    await_delayed()
    os.kill(daemon(), signal.SIGTERM)
    assert after_recovery("file") == ALL
    failure(os.close, fd)


def killed():
    """What a rename or fsync has covered survives.  Of the rest, nothing wrong does."""
    renamed = write_behind("old", "delay by=2")
    await_delayed()
    os.rename(A / "old", A / "renamed")
    run("sync", A)
    synced = write_behind("synced", "delay by=2")
    await_delayed()
    os.fsync(synced)
    closed = write_behind("closed", "delay by=2")
    await_delayed()
    os.close(closed)
    run("sync", A / "closed")
    late = write_behind("late", "delay by=3")
    os.kill(daemon(), signal.SIGKILL)
    for fd in renamed, synced, late:
        failure(os.close, fd)
    array("restart lose=1")
    assert after_recovery("renamed") == after_recovery("synced") == after_recovery("closed") == ALL
    assert not (B / "late").exists() or ALL.startswith(after_recovery("late"))


def fenced():
    """Nothing that a fenced host has accepted reaches a file that another host has taken."""
    fd = os.open(A / "file", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.write(fd, ALL)
    os.fsync(fd)
    os.pwrite(fd, HEAD, 0)
    array("outage host=a")
    os.pwrite(fd, b"late" * 1000, len(HEAD))
    assert after_recovery("file") == ALL
    array("heal")
    failure(os.fsync, fd)
    failure(os.close, fd)
    assert (B / "file").read_bytes() == ALL


for check in sys.argv[3:]:
    print(check, flush=True)
    globals()[check]()
