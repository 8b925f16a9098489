# SPDX-License-Identifier: LGPL-2.1-or-later
"""What can happen to a site, in any order."""
import time

from lab import Violation
from record import BLOCK, DAY

MAX_CHAIN = 30


def nights(s):
    for _ in range(s.rnd.randint(1, 3)):
        s.night()


def untracked_write(s):
    at = s.write_on_lun()
    if not s.night(31 * DAY):
        raise Violation("B7", "a month's comparison has not found the write")
    s.lab.wait("B7", "no alarm gives the range", lambda: f"{at}-{at + BLOCK - 1}" in s.alarms("backup-held"))


def end_chain(s):
    """Only the full backup after a long chain can find the write.  The backup before it is still kept."""
    s.set_job("--keep", 99, "--compare", "off")
    s.write_on_lun()
    if not any(s.back_up() for _ in range(MAX_CHAIN + 1)):
        raise Violation("B1", "the chain does not end")
    s.set_job("--keep", 3, "--compare", "on")
    s.night()


def long_chain(s):
    end_chain(s)
    s.check_copies()


def wrong_reads(s):
    countdown = s.dir / "countdown"
    for operation in (s.night, s.night, lambda: s.check_restore(s.backups()[max(s.record)]["backup"])):
        countdown.write_bytes(bytes(s.rnd.randint(1, 6)))
        operation()
    countdown.write_bytes(bytes(1))
    s.lab.hv(s.host, "backup", "offsite", "send", "vault", "nightly")
    if countdown.stat().st_size:
        raise Violation("lab", "no read was wrong")
    s.check_target()


def independent_disk(s):
    """It is copied while the VM is off.  The backups of the running VM lack it, and displace no complete one."""
    node = s.hv("set", "db", "--add-disk", "1M")["disk"]
    s.hv("set", "db", f"{node}.mode=independent-persistent")
    for _ in range(2):
        s.write_on(s.host, 1)
        s.night()
    good = max(s.record)
    s.hv("start", "db")
    s.set_job("--enabled", "off")  # the retry of a failed run would compete with the next night's
    for _ in range(4):
        if s.lab.hv(s.host, "backup", "run", "nightly").ok:
            raise Violation("B9", "a backup without the independent disk counts as good")
        s.incomplete.add(max(s.backups()))
        s.record[max(s.incomplete)] = s.record[good]
    s.hv("stop", "--hard", "db")
    backups = s.backups()
    if good not in backups or s.hv("backup", "status")["vms"][0]["backup"] != backups[good]["backup"]:
        raise Violation("B9", f"backup {good} is no longer the last good one")
    if s.lab.hv(s.host, "backup", "restore", backups[max(backups)]["backup"], "--name", "check").ok:
        raise Violation("B9", "a VM is restored without a disk, unasked")
    s.send()
    if s.fetch()[1] != {good, max(backups)}:
        raise Violation("B9", "the last complete copy is not fetched beside the newest")
    s.hv("backup", "restore", backups[good]["backup"], "--name", "check")
    if s.read(s.host, "check", 1) != s.read(s.host, "db", 1):
        raise Violation("B7", "the independent disk is restored with other data")
    s.hv("delete", "--yes", "check")
    s.hv("set", "db", "--remove", node)
    s.night()
    s.set_job("--enabled", "on")


def release(s):
    """The user has decided that the VM is right."""
    s.send()
    for held in sorted(s.held)[:1]:
        s.held.remove(held)
        s.hv("backup", "remove", s.backups()[held]["backup"])


def recover(s, *options):
    configs = s.hv("backup", "site", "list", "nas", host=s.spare)["configs"]
    newest = max(configs, key=lambda config: config["time"])["config"]
    return s.lab.hv(s.spare, "backup", "site", "recover", "nas", "--config", newest, *options)


def recover_exactly(s, wanted, *options):
    done = recover(s, *options)
    if not done.ok and s.rehearsed and "--replace" in done.output:
        done = recover(s, "--replace", *options)
    if not done.ok:
        raise Violation("B6", f"the recovery fails: {done.output} {done.error}")
    if s.read(s.spare, "db") != s.record[wanted]:
        raise Violation("B6", f"the recovery has succeeded, but db does not have the data of backup {wanted}")


def rehearsal(s):
    s.night()
    recover_exactly(s, max(s.record), "--rehearsal")
    s.rehearsed = True
    if s.rnd.random() < 0.5:
        s.write_on(s.spare)


def earlier_date(s):
    s.night()
    wanted = max(s.record)
    rehearsal(s)
    at = time.strftime("%F %R", time.gmtime(s.backups()[wanted]["time"] + 600))
    recover_exactly(s, wanted, "--at", at)


def lose_host(s):
    s.send()
    s.lab.do(f"discard {s.host}")
    if s.rehearsed:
        s.hv("backup", "site", "end-rehearsal", host=s.spare)


def take_over(s):
    s.host, s.spare, s.rehearsed = s.spare, s.host, False
    s.data[:] = s.tracked[:] = s.read(s.host, "db")
    s.lab.do(f"install_host {s.spare}")
    s.hv("backup", "job", "take-over", "nightly")
    s.night()


def disaster(s):
    lose_host(s)
    recover_exactly(s, max(s.record))
    take_over(s)


def disaster_after_rehearsal(s):
    rehearsal(s)
    nights(s)
    disaster(s)


def hasty_takeover(s):
    """The user goes on with the VM of the rehearsal."""
    rehearsal(s)
    nights(s)
    lose_host(s)
    recover(s, "--no-vms")
    s.held.add(max(s.record))
    take_over(s)


def damaged_repository(s):
    """Within a month, the nightly checks have read all of it."""
    s.hv("backup", "offsite", "set", "vault", "--keep", 0)
    pack = max((s.dir / "remote/data").glob("*/*"), key=lambda file: file.stat().st_size)
    pack.write_bytes(b"damage" + pack.read_bytes()[6:])
    for _ in range(5):
        s.advance(7 * DAY)
        s.send()
    s.lab.wait("B7", "no alarm names the damaged pack", lambda: pack.name[:8] in s.alarms("backup-damaged"))


ESSENTIAL = [untracked_write, long_chain, wrong_reads, earlier_date, disaster_after_rehearsal, hasty_takeover,
             independent_disk]
ALL = ESSENTIAL + [nights, release, rehearsal, disaster]
