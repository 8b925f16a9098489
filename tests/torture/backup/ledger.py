# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each backup should hold, and which ones the user's rules keep.  It knows the true time; the hosts may not."""
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Callable, Optional
from zoneinfo import ZoneInfo

from lab import Violation

KEEP_DELETED = timedelta(days=45)


@dataclass
class Vm:
    name: str
    uid: str
    disk: str
    data: bytearray
    running: bool = False
    deleted: Optional[datetime] = None


@dataclass
class Backup:
    name: str
    vm: Vm
    data: bytes
    time: datetime
    misdated: bool
    inherited: bool = False
    may_be_damaged: bool = False
    damaged: bool = False
    kept: bool = True


@dataclass
class Job:
    name: str
    target: str
    schedule: str
    keep: int
    weekly: int
    monthly: int
    daily: int = 0
    zone: Optional[ZoneInfo] = None  # otherwise that of the hosts
    backups: dict[str, Backup] = field(default_factory=dict)

    def of(self, vm: Vm) -> list[Backup]:
        return [b for b in self.backups.values() if b.vm is vm]

    def required(self, vm: Vm, now: datetime) -> list[Backup]:
        backups = self.of(vm)
        inherited = [b for b in backups if b.inherited]
        if vm.deleted and now - vm.deleted >= KEEP_DELETED:
            return inherited
        days = newest_of_periods(backups, self.daily, lambda time: time.isocalendar())
        weeks = newest_of_periods(backups, self.weekly, lambda time: time.isocalendar()[:2])
        months = newest_of_periods(backups, self.monthly, lambda time: (time.year, time.month))
        return inherited + backups[-self.keep:] + days + weeks + months

    def compare(self, rows: list[dict], vms: list[Vm], now: datetime, misdated: bool) -> None:
        """Takes the output of "hv backup list".  No disk has changed since the new backups were begun."""
        owners = {vm.uid: vm for vm in vms}
        listed = {(row["uid"] + row["backup"]): row for row in rows if row["job"] == self.name}
        for key, row in listed.items():
            vm = owners[row["uid"]]
            backup = self.backups.setdefault(key, Backup(row["backup"], vm, bytes(vm.data), now, misdated))
            backup.damaged = row["damaged"]
        for key, backup in self.backups.items():
            if backup.kept and key not in listed:
                backup.kept = False
                if backup in self.required(backup.vm, now):
                    raise Violation("B2", f"{backup.name} of {backup.time:%F} was removed on {now:%F}")


def newest_of_periods(backups: list[Backup], count: int, period: Callable[[datetime], tuple]) -> list[Backup]:
    newest = {period(b.time): b for b in backups}
    return [b for b in list(newest.values())[::-1][:count] if not b.misdated]
