#!/usr/bin/env python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Time vmfs-fsck (check and repair) and e2fsck -f on the same tree, and print a Markdown table."""
import argparse
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

MIB = 1 << 20
ROOT_BLOCK_MIB = {5: 22, 6: 25}  # device offset of the root directory; .fbb.sf follows it
Sample = tuple[float, float, float]


def run(*argv: object) -> None:
    subprocess.run([str(a) for a in argv], check=True, stdout=subprocess.DEVNULL)


def make_tree(tree: Path, files: int) -> None:
    for i in range(files):
        directory = tree / f"dir{i // 1000}"
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"file{i}").write_bytes(b"x" * (200 if i % 10 else 4096))


def measure(image: Path, expected: int, *argv: object) -> Sample:
    """Return elapsed seconds, CPU seconds and peak MiB, starting with the image uncached."""
    with image.open("rb") as f:
        os.fsync(f.fileno())
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    start = time.monotonic()
    child = subprocess.Popen([str(a) for a in (*argv, image)], cwd=image.parent,
                             stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode != expected:
        raise SystemExit(f"{child.args!r}: exit status {child.returncode}, expected {expected}")
    return time.monotonic() - start, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def damage(image: Path, version: int) -> None:
    """Zero the headers, the root directory and the start of the file block bitmap."""
    with image.open("r+b") as f:
        f.write(bytes(20 * MIB))
        f.seek(ROOT_BLOCK_MIB[version] * MIB)
        f.write(bytes(2 * MIB))


def print_row(files: int, name: str, samples: list[Sample]) -> None:
    elapsed, cpu, memory = (statistics.median(column) for column in zip(*samples))
    print(f"| {files:,} | {name} | {elapsed:.2f} ({min(samples)[0]:.2f} to {max(samples)[0]:.2f}) | {cpu:.2f} |",
          f"{memory:.0f} | {os.getloadavg()[0]:.1f} |", flush=True)


def make_images(tools: Path, images: dict[int, Path], files: int) -> None:
    with tempfile.TemporaryDirectory() as tree:
        make_tree(Path(tree), files)
        run("mke2fs", "-q", "-t", "ext4", "-d", tree, images[4], "16G")
        for version in (5, 6):
            run(tools / "vmfs", "format", "--version", version, "--size", "16G", images[version])
            run(tools / "vmfs", "put", "-r", images[version], tree, "/tree")


def benchmark(tools: Path, work: Path, files: int, runs: int) -> None:
    images, fsck = {version: work / f"{files}-{version}.img" for version in (4, 5, 6)}, tools / "vmfs-fsck"
    if not images[6].exists():
        make_images(tools, images, files)
    rounds = [(measure(images[4], 0, "e2fsck", "-fn"), measure(images[5], 0, fsck), measure(images[6], 0, fsck))
              for _ in range(runs)]
    for name, column in zip(("`e2fsck -fn`", "VMFS-5 check", "VMFS-6 check"), zip(*rounds)):
        print_row(files, name, list(column))
    for version in (5, 6):
        copy, samples = work / "damaged.img", []
        run("cp", images[version], copy)
        for _ in range(min(runs, 3)):
            damage(copy, version)
            samples.append(measure(copy, 1, fsck, "--repair", "-y"))
        run(fsck, copy)
        copy.unlink()
        print_row(files, f"VMFS-{version} repair", samples)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tools", type=Path, default=Path("build/obj/tools"), help="directory of the programs")
    parser.add_argument("--runs", type=int, default=9, help="runs of each check; at most 3 repairs (default: 9)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the images in DIR, and reuse them")
    parser.add_argument("files", type=int, nargs="*", default=[10000, 100000], help="tree sizes")
    args = parser.parse_args()
    print("| Files | Operation | Elapsed (s) | CPU (s) | Peak RSS (MiB) | Load |\n|--:|---|--:|--:|--:|--:|")
    for files in args.files:
        with tempfile.TemporaryDirectory() as work:
            benchmark(args.tools.resolve(), (args.keep or Path(work)).resolve(), files, args.runs)


if __name__ == "__main__":
    main()
