# SPDX-License-Identifier: LGPL-2.1-or-later
"""Assemble the members of a RAID 0 wrongly.

usage: raid.py IMAGE COPY CHUNK_KIB ASSUMED_CHUNK_KIB MEMBER...
       raid.py SEED        prints such arguments
"""
import os
import random
import sys


def assemble(image, copy, chunk, assumed, order):
    step, at = min(chunk, assumed), 0
    with open(image, "rb") as source, open(copy, "wb") as target:
        while True:
            try:
                at = os.lseek(source.fileno(), at, os.SEEK_DATA) // step * step
            except OSError:
                break
            stripe, member = divmod(at // chunk, len(order))
            stripe, rest = divmod(stripe * chunk + at % chunk, assumed)
            to = (stripe * len(order) + order.index(member)) * assumed + rest
            os.pwrite(target.fileno(), os.pread(source.fileno(), step, at), to)
            at += step
        target.truncate(os.path.getsize(image))


def choose(rng):
    """The first member has the partition table, so it is the one that a user gets right."""
    chunk, order = rng.choice((16, 64, 128, 256, 256, 512, 1024)), list(range(rng.randint(3, 8)))
    if rng.random() < 0.2:
        return chunk, rng.choice((chunk // 2, chunk * 2)), *order
    a, b = rng.sample(order[1:], 2)
    order[a], order[b] = b, a
    return chunk, chunk, *order


if len(sys.argv) == 2:
    print(*choose(random.Random(int(sys.argv[1]))))
else:
    assemble(*sys.argv[1:3], int(sys.argv[3]) << 10, int(sys.argv[4]) << 10, [int(n) for n in sys.argv[5:]])
