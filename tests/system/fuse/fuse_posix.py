#!/usr/bin/env python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Behaviour of the mount, one function per statement.
Usage: fuse_posix.py MOUNTPOINT [small]; "small": what needs a small volume, and only that."""
import ctypes
import errno
import fcntl
import mmap
import os
import stat
import random
import sys
import threading
import time
import traceback

libc = ctypes.CDLL(None, use_errno=True)
MIB = 1 << 20
PUNCH, KEEP, ZERO = 2, 1, 16
TOP = sys.argv[1]


def raises(want, fn, *args, **kw):
    try:
        fn(*args, **kw)
    except OSError as e:
        assert e.errno == want, f"{errno.errorcode[e.errno]}, not {errno.errorcode[want]}"
        return
    assert False, f"no {errno.errorcode[want]}"


def put(path, data=b""):
    with open(path, "wb") as f:
        f.write(data)


def get(path):
    with open(path, "rb") as f:
        return f.read()


def fallocate(fd, mode, off, length):
    if libc.fallocate(fd, mode, ctypes.c_long(off), ctypes.c_long(length)):
        e = ctypes.get_errno()
        raise OSError(e, os.strerror(e))


def renameat2(a, b, flags):
    if libc.renameat2(-100, os.fsencode(a), -100, os.fsencode(b), flags):
        e = ctypes.get_errno()
        raise OSError(e, os.strerror(e))


def await_free(d, blocks, files=0):
    """A deleted file is freed when the kernel forgets it, which can be after unlink() has returned."""
    deadline = time.monotonic() + 30
    while (v := os.statvfs(d)).f_bavail < blocks or v.f_ffree < files:
        assert time.monotonic() < deadline, (blocks, files, v)
        time.sleep(0.01)


def test_statfs(d):
    """This must run first, so that no file of another test is freed between the two counts."""
    v = os.statvfs(d)
    assert v.f_bsize == MIB and v.f_namemax == 127
    put(d + "/f", b"x" * (4 * MIB))
    w = os.statvfs(d)
    assert v.f_bavail - w.f_bavail == 4 and v.f_ffree - w.f_ffree == 1
    os.unlink(d + "/f")
    await_free(d, v.f_bavail, v.f_ffree)


def test_shared_mmap(d):
    put(d + "/f", b"x" * (3 * MIB))
    fd = os.open(d + "/f", os.O_RDWR)
    m = mmap.mmap(fd, 3 * MIB)
    assert m[MIB] == ord("x")
    m[MIB:MIB + 5] = b"hello"
    m.flush()
    assert os.pread(fd, 5, MIB) == b"hello"
    os.pwrite(fd, b"there", 2 * MIB)
    assert m[2 * MIB:2 * MIB + 5] == b"there"
    m.close()
    os.close(fd)


def test_append_from_several_processes(d):
    pids = []
    for p in range(4):
        pid = os.fork()
        if pid == 0:
            fd = os.open(d + "/log", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
            for i in range(200):
                os.write(fd, b"%d:%04d\n" % (p, i))
            os._exit(0)
        pids.append(pid)
    for pid in pids:
        assert os.waitpid(pid, 0)[1] == 0
    lines = get(d + "/log").split(b"\n")[:-1]
    assert len(lines) == 800 and len(set(lines)) == 800
    for p in range(4):
        mine = [x for x in lines if x.startswith(b"%d:" % p)]
        assert mine == sorted(mine)


def test_flock_and_fcntl_lock(d):
    put(d + "/f", b"x")
    a, b = os.open(d + "/f", os.O_RDWR), os.open(d + "/f", os.O_RDWR)
    fcntl.flock(a, fcntl.LOCK_EX)
    raises(errno.EAGAIN, fcntl.flock, b, fcntl.LOCK_EX | fcntl.LOCK_NB)
    fcntl.flock(a, fcntl.LOCK_UN)
    fcntl.flock(b, fcntl.LOCK_EX | fcntl.LOCK_NB)
    os.close(b)
    fcntl.lockf(a, fcntl.LOCK_EX)
    pid = os.fork()
    if pid == 0:
        fd = os.open(d + "/f", os.O_RDWR)
        try:
            fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os._exit(7)
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 7
    os.close(a)


def test_o_trunc_o_excl(d):
    put(d + "/f", b"long content" * 1000)
    os.close(os.open(d + "/f", os.O_WRONLY | os.O_TRUNC))
    assert os.stat(d + "/f").st_size == 0
    raises(errno.EEXIST, os.open, d + "/f", os.O_CREAT | os.O_EXCL | os.O_WRONLY)


def test_truncate_both_ways(d):
    put(d + "/f", b"a" * 5000)
    for size in (2000, 300, 10 * MIB + 17, 8192, 8193, 1, 0, 300 * MIB, 4096):
        os.truncate(d + "/f", size)
        assert os.stat(d + "/f").st_size == size
    data = get(d + "/f")
    assert data == b"\0" * 4096


def test_sticky_bit(d):
    os.mkdir(d + "/tmp")
    os.chmod(d + "/tmp", 0o1777)
    assert stat.S_IMODE(os.stat(d + "/tmp").st_mode) == 0o1777
    put(d + "/tmp/mine")
    st = os.stat(d + "/tmp/mine")
    assert (st.st_uid, st.st_gid) == (0, 0)


def test_names_at_the_limit(d):
    for n in ("n" * 127, "ä" * 63, "中" * 42, " ", "-", "a\nb", "..."):
        put(f"{d}/{n}", n.encode())
        assert get(f"{d}/{n}") == n.encode()
        assert n in os.listdir(d)
    raises(errno.ENAMETOOLONG, put, d + "/" + "n" * 128)
    raises(errno.ENAMETOOLONG, os.mkdir, d + "/" + "ä" * 64)
    raises(errno.ENAMETOOLONG, os.stat, d + "/" + "n" * 128)
    raw = os.fsencode(d) + b"/\xff\xfe"
    put(raw, b"bytes")
    assert b"\xff\xfe" in os.listdir(os.fsencode(d))


def test_refused_kinds(d):
    put(d + "/f")
    raises(errno.EPERM, os.link, d + "/f", d + "/g")
    raises(errno.EPERM, os.mkfifo, d + "/fifo")
    raises(errno.EPERM, os.mknod, d + "/dev", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    os.mknod(d + "/regular", stat.S_IFREG | 0o600)
    assert stat.S_ISREG(os.stat(d + "/regular").st_mode)
    raises(errno.EOPNOTSUPP, os.setxattr, d + "/f", "user.x", b"y")
    raises(errno.EPERM, os.truncate, TOP + "/.fbb.sf", 0)
    raises(errno.EPERM, os.unlink, TOP + "/.fbb.sf")


def test_rename(d):
    os.mkdir(d + "/a")
    os.mkdir(d + "/b")
    put(d + "/a/f", b"one")
    put(d + "/b/g", b"two")
    os.rename(d + "/a/f", d + "/b/f")
    os.rename(d + "/b/f", d + "/b/g")
    assert get(d + "/b/g") == b"one" and os.listdir(d + "/b") == ["g"]
    os.mkdir(d + "/a/sub")
    os.rename(d + "/a/sub", d + "/b/sub")
    assert os.stat(d + "/a").st_nlink == 2 and os.stat(d + "/b").st_nlink == 3
    assert os.stat(d + "/b/sub/..").st_ino == os.stat(d + "/b").st_ino
    raises(errno.EINVAL, os.rename, d + "/b", d + "/b/sub/x")
    raises(errno.ENOTEMPTY, os.rename, d + "/a", d + "/b")
    put(d + "/h", b"three")
    raises(errno.EEXIST, renameat2, d + "/h", d + "/b/g", 1)
    renameat2(d + "/h", d + "/b/g", 2)
    assert get(d + "/h") == b"one" and get(d + "/b/g") == b"three"
    raises(errno.EISDIR, os.rename, d + "/h", d + "/a")
    raises(errno.ENOTDIR, os.rename, d + "/a", d + "/h")


def test_unlinked_file_stays_readable(d):
    fd = os.open(d + "/f", os.O_RDWR | os.O_CREAT)
    os.write(fd, b"still here" * 1000)
    os.unlink(d + "/f")
    assert os.pread(fd, 10, 0) == b"still here"
    os.pwrite(fd, b"x" * MIB, 5 * MIB)
    assert os.fstat(fd).st_nlink == 0 and os.fstat(fd).st_size == 6 * MIB
    os.close(fd)
    raises(errno.ENOENT, os.stat, d + "/f")


def test_rmdir(d):
    os.mkdir(d + "/a")
    put(d + "/a/f")
    raises(errno.ENOTEMPTY, os.rmdir, d + "/a")
    raises(errno.EISDIR, os.unlink, d + "/a")
    raises(errno.ENOTDIR, os.rmdir, d + "/a/f")
    os.unlink(d + "/a/f")
    os.rmdir(d + "/a")


def test_readdir_while_deleting(d):
    for i in range(500):
        put(f"{d}/{i}")
    seen = []
    with os.scandir(d) as it:
        for e in it:
            seen.append(e.name)
            os.unlink(e.path)
    assert sorted(map(int, seen)) == list(range(500))
    assert os.listdir(d) == []


def test_names_change_while_they_are_read(d):
    for i in range(400):                # more than is read at once
        put(f"{d}/{i:03}{'x' * 100}", b"%d" % i)
    order = os.listdir(d)
    moved, removed = d + "/" + order[-1], d + "/" + order[-2]
    data = get(moved)
    with os.scandir(d) as it:
        next(it)
        os.rename(moved, d + "/moved")
        fd = os.open(removed, os.O_RDONLY)
        os.unlink(removed)
        for e in it:
            if e.path not in (moved, removed):
                os.stat(e.path)         # a kernel that sees this asks for all attributes with the names
    raises(errno.ENOENT, os.stat, moved)
    raises(errno.ENOENT, os.stat, removed)
    put(moved, b"another")
    assert get(d + "/moved") == data
    os.close(fd)


def test_seek_hole_and_data(d):
    fd = os.open(d + "/f", os.O_RDWR | os.O_CREAT)
    os.ftruncate(fd, 20 * MIB)
    os.pwrite(fd, b"x", 5 * MIB)
    os.pwrite(fd, b"y" * MIB, 12 * MIB)
    assert os.lseek(fd, 0, os.SEEK_HOLE) == 0
    assert os.lseek(fd, 0, os.SEEK_DATA) == 5 * MIB
    assert os.lseek(fd, 5 * MIB, os.SEEK_HOLE) == 6 * MIB
    assert os.lseek(fd, 6 * MIB, os.SEEK_DATA) == 12 * MIB
    raises(errno.ENXIO, os.lseek, fd, 13 * MIB, os.SEEK_DATA)
    raises(errno.ENXIO, os.lseek, fd, 20 * MIB, os.SEEK_HOLE)
    assert os.fstat(fd).st_blocks * 512 == 2 * MIB
    os.close(fd)


def test_fallocate(d):
    fd = os.open(d + "/f", os.O_RDWR | os.O_CREAT)
    fallocate(fd, 0, 0, 8 * MIB)
    st = os.fstat(fd)
    assert st.st_size == 8 * MIB and st.st_blocks * 512 == 8 * MIB
    assert os.pread(fd, 8 * MIB, 0) == b"\0" * (8 * MIB)
    os.pwrite(fd, b"d" * (8 * MIB), 0)
    fallocate(fd, PUNCH | KEEP, 2 * MIB + 100, 3 * MIB)
    data = os.pread(fd, 8 * MIB, 0)
    assert data == b"d" * (2 * MIB + 100) + b"\0" * (3 * MIB) + b"d" * (3 * MIB - 100)
    assert os.fstat(fd).st_blocks * 512 == 6 * MIB
    fallocate(fd, ZERO, 0, MIB)
    assert os.pread(fd, MIB + 1, 0) == b"\0" * MIB + b"d"
    fallocate(fd, KEEP, 8 * MIB, 4 * MIB)
    assert os.fstat(fd).st_size == 8 * MIB
    raises(errno.EOPNOTSUPP, fallocate, fd, 0x20, 0, MIB)
    os.close(fd)


def test_copy_file_range(d):
    """By the kernel where the device can't, unless the caller has asked for the device only."""
    data = os.urandom(3 * MIB)
    put(d + "/a", data)
    for flags, offload in (0, False), (os.O_DIRECT, False), (os.O_DIRECT, True):
        put(d + "/b", b"\0" * MIB + b"x" * 100)
        a, b = os.open(d + "/a", os.O_RDONLY), os.open(d + "/b", os.O_RDWR | flags)
        if offload:
            fcntl.ioctl(b, 0x4CD3)
            raises(errno.EINVAL, os.copy_file_range, b, b, 4096, 0, 4096)
        else:
            n = os.copy_file_range(a, b, 2 * MIB, MIB, MIB + 4096)
            assert n > 0 and get(d + "/b") == b"\0" * MIB + b"x" * 100 + b"\0" * 3996 + data[MIB:MIB + n]
            assert os.copy_file_range(b, b, 4096, MIB + 4096, 0) == 4096
            assert get(d + "/b")[:4096] == data[MIB:MIB + 4096]
        os.close(a)
        os.close(b)


def test_sparse_giant(d):
    fd = os.open(d + "/f", os.O_RDWR | os.O_CREAT)
    os.ftruncate(fd, 1 << 40)
    os.pwrite(fd, b"end", (1 << 40) - 3)
    assert os.pread(fd, 3, (1 << 40) - 3) == b"end"
    assert os.fstat(fd).st_blocks * 512 <= 2 * MIB
    os.close(fd)
    os.unlink(d + "/f")


def small_no_space(d):
    free = os.statvfs(d).f_bavail
    fd = os.open(d + "/fill", os.O_WRONLY | os.O_CREAT)
    chunk, n = b"z" * MIB, 0
    try:
        while n < free + 10:
            os.write(fd, chunk)
            n += 1
        assert False, "no ENOSPC"
    except OSError as e:
        assert e.errno == errno.ENOSPC, e
    os.close(fd)
    assert os.stat(d + "/fill").st_size == n * MIB
    os.unlink(d + "/fill")
    await_free(d, free - 1)
    put(d + "/after", b"x" * MIB)
    assert os.statvfs(d).f_bavail >= free - 2, (free, os.statvfs(d).f_bavail)


def test_times_and_owner(d):
    put(d + "/f", b"x")
    os.utime(d + "/f", (1000000000, 1100000000))
    os.chown(d + "/f", 12, 34)
    os.chmod(d + "/f", 0o640)
    st = os.stat(d + "/f")
    assert (st.st_atime, st.st_mtime) == (1000000000, 1100000000)
    assert (st.st_uid, st.st_gid, stat.S_IMODE(st.st_mode)) == (12, 34, 0o640)
    os.chmod(d + "/f", 0o6755)
    os.chown(d + "/f", 0, 0)
    assert stat.S_IMODE(os.stat(d + "/f").st_mode) == 0o755


def test_symlink(d):
    for target in ("f", "x" * 500, "/absolute/ä"):
        os.symlink(target, d + "/l")
        assert os.readlink(d + "/l") == target
        assert os.lstat(d + "/l").st_size == len(target.encode())
        os.unlink(d + "/l")


def test_direct_io(d):
    fd = os.open(d + "/f", os.O_RDWR | os.O_CREAT | os.O_DIRECT)
    buf = mmap.mmap(-1, 4 * MIB)
    for i in range(4):
        buf[i * MIB:(i + 1) * MIB] = bytes([65 + i]) * MIB
    os.pwritev(fd, [buf], 0)
    back = mmap.mmap(-1, MIB)
    for i in range(4):
        assert os.preadv(fd, [back], i * MIB) == MIB
        assert back[:] == bytes([65 + i]) * MIB
    # what was read ahead is not what was written meanwhile
    os.pwritev(fd, [memoryview(buf)[:MIB]], 3 * MIB)
    for i in range(4):
        assert os.preadv(fd, [back], i * MIB) == MIB
    assert back[:] == b"A" * MIB
    os.close(fd)


def test_read_ahead_sees_writes(d):
    put(d + "/f", b"0" * (12 * MIB))
    fd = os.open(d + "/f", os.O_RDWR | os.O_DIRECT)
    wr = os.open(d + "/f", os.O_RDWR)
    back = mmap.mmap(-1, MIB)
    for i in range(12):
        os.pwrite(wr, b"%d" % (i % 10), i * MIB)
        os.fsync(wr)
        assert os.preadv(fd, [back], i * MIB) == MIB
        assert back[0:1] == b"%d" % (i % 10), i
    os.close(wr)
    os.close(fd)


def block_of(path, n):
    """A page that says whose it is."""
    return (b"%s %d " % (path.encode(), n)).ljust(64, b".") * 64


def test_many_small_reads(d):
    """Readers by many threads, while others change names, this file's end, and what is freed by it."""
    path, pages, tail = d + "/f", 2048, 512
    put(path, b"".join(block_of("f", n) for n in range(pages + tail)))
    errors, stop = [], threading.Event()

    def guarded(fn, *args):
        try:
            fn(*args)
        except Exception as e:
            errors.append(e)
            raise

    def reader(seed, flags):
        rnd = random.Random(seed)
        fd = os.open(path, os.O_RDONLY | flags)
        buf = mmap.mmap(-1, 8 * 4096)
        for _ in range(600):
            n, at = rnd.choice((1, 1, 1, 2, 8)), rnd.randrange(pages + tail - 8)
            got = os.preadv(fd, [memoryview(buf)[:n * 4096]], at * 4096)
            assert got == n * 4096 or at + n > pages, (at, n, got)
            for i in range(got // 4096):
                page = buf[i * 4096:(i + 1) * 4096]
                assert page == block_of("f", at + i) or \
                    at + i >= pages and page == bytes(4096), (at, i, page[:64])
        os.close(fd)

    def changer():
        i = 0
        while not stop.is_set():
            os.truncate(path, pages * 4096)
            put(d + "/other%d" % (i % 3), block_of("other", i) * tail)
            os.rename(d + "/other%d" % (i % 3), d + "/renamed")
            with open(path, "r+b") as f:
                for n in range(pages, pages + tail):
                    os.pwrite(f.fileno(), block_of("f", n), n * 4096)
            i += 1

    threads = [threading.Thread(target=guarded, args=(reader, i, os.O_DIRECT if i % 4 else 0))
               for i in range(12)]
    changing = threading.Thread(target=guarded, args=(changer,))
    for t in threads + [changing]:
        t.start()
    for t in threads:
        t.join()
    stop.set()
    changing.join()
    assert not errors, errors


def main():
    failed = 0
    for name, fn in list(globals().items()):
        if not name.startswith("small_" if "small" in sys.argv[2:] else "test_"):
            continue
        d = f"{TOP}/{name}"
        os.mkdir(d)
        try:
            fn(d)
            print("ok", name)
        except Exception:
            failed += 1
            print("FAILED", name)
            traceback.print_exc(file=sys.stdout)
    return 1 if failed else 0


sys.exit(main())
