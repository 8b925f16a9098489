# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares the steps with the product's operation table.  Each operation needs a step, or a place in a list here."""
import subprocess

from steps import STEPS

LIST_OPERATIONS = "tests/torture/disks/list-operations"

# They neither open a virtual disk's data nor stop its I/O.
NO_DISKS = """
    agent alarm.acknowledge alarm.clear alarm.list alarm.rule.list alarm.rule.set alarm.target.add alarm.target.list
    alarm.target.remove alarm.target.test api.set api.status audit autostart backup.job.add backup.job.list
    backup.job.remove backup.job.set backup.job.take-over backup.limits.set backup.limits.show backup.list
    backup.offsite.add backup.offsite.copies backup.offsite.list backup.offsite.remove backup.offsite.set
    backup.site.end-rehearsal backup.site.list backup.site.save backup.space backup.status backup.target.add
    backup.target.list backup.target.remove backup.target.set backup.vm-origin
    cluster.address cluster.adopt cluster.create
    cluster.datastore.add cluster.home cluster.join cluster.leave cluster.move cluster.network.add
    cluster.network.set host.interface.set host.resources host.switch.list
    cluster.network.remove cluster.reconfigure
    cluster.remove cluster.set cluster.status cluster.token counters.list create.complete
    datastore.add datastore.heartbeats datastore.list datastore.locks delete.plan drs.plan drs.rule.add
    drs.rule.list drs.rule.remove events file.list file.mkdir file.replaceable file.resolve files
    folder.add folder.list folder.put
    folder.remove folder.rename guest guestinfo ha.capacity ha.disable ha.enable ha.status history host.autostart.set
    host.autostart.status host.bundle host.bundle-data host.call host.certificate.set host.check host.counters.list
    host.interface.add host.interface.confirm host.interface.list host.interface.remove host.interface.revert host.logs
    host.memory.set host.memory.status host.rename
    host.maintenance.exit host.status host.system.status import.list list log metrics network.add network.list
    network.options.list network.options.set network.remove network.set peer.activity peer.alarm-change peer.alarm-table
    peer.alarm-test peer.alarms peer.apply peer.backup-mounts peer.backup-probe peer.backup-site peer.backup-target
    peer.config peer.config-copy peer.fencing peer.ha-state peer.history peer.release peer.report
    peer.has-address peer.key peer.requirements peer.reserve peer.screenshot
    peer.adopt peer.adoption peer.users peer.vms reboot register rename screen screenshot
    register.all register.many site.apply site.export
    sendkey snapshot.list snapshot.rename snapshot.temporary status stop.record storage.discover storage.list
    storage.login storage.rescan task.cancel task.list task.start template token.create token.list token.revoke top
    attribute.add attribute.list attribute.remove attribute.rename attribute.set tag.add tag.attach tag.category.add
    tag.category.list tag.category.remove tag.category.rename tag.category.set tag.detach tag.list tag.remove tag.rename
    tag.set trial.report trial.status
    unregister update.baseline update.cancel update.guest.remediate update.guest.scan update.host.scan update.host.watch
    update.scan update.status user.add user.disable-totp user.enable-totp user.list user.remove user.set watch
    worker.backup-assign worker.backup-list worker.backup-lock worker.backup-site-read worker.backup-site-scan
    worker.backup-site-write worker.backup-space worker.backup-target-mark worker.backup-target-probe
    worker.offsite-list worker.offsite-open ova.properties properties observe secure-boot.update
    pool.add pool.list pool.put pool.remove pool.rename pool.set pool.measure pool.quota pool.usage
    batch.list schedule.add schedule.list schedule.remove schedule.set
    grant.add grant.list grant.remove waste
"""

# The checks call them between the steps.
QUERIES = "disk.changes disk.info"

# Parts of an operation that has a step, and callers of one.
THROUGH_A_STEP = {
    "backup.restore": "backup.site.recover backup.test restore.copy restore.isolated restore.new restore.over-entry "
                      "restore.over-files restore.replace worker.backup-restore",
    "backup.run": "backup.vm backup.vm-release backup.vm-snapshot worker.backup-vm",
    "clone": "clone.discard",
    "migrate": "drs.apply host.maintenance.enter peer.prepare update.remediate",
    "move": "datastore.evacuate",
    "start": "batch peer.restart peer.start schedule.run site.start",
    "stop": "host.prepare-shutdown host.reboot host.shutdown peer.end-failed site.shutdown stop-all",
    "trial": "trial.run",
}

# They work on backups, on new VMs, or on files and datastores that no running VM uses.  tests/system covers them.
NO_DISK_IN_USE = """
    backup.disks backup.extract backup.files backup.offsite.delete backup.offsite.fetch backup.offsite.run
    backup.offsite.send backup.offsite.verify backup.remove backup.remove-set backup.verify check
    cluster.datastore.remove create datastore.adopt datastore.remove file.copy file.delete file.move import
    cluster.datastore.rename datastore.rename move.image prepare prepare.undo restore.over-absent
    restore.salvage storage.forget storage.format worker.backup-describe worker.backup-expire worker.backup-extract
    worker.backup-files worker.backup-remove worker.backup-remove-set worker.backup-salvage worker.backup-verify
    worker.offsite-delete worker.offsite-fetch worker.offsite-send worker.offsite-verify
"""


def problems():
    table = set(subprocess.run([LIST_OPERATIONS], check=True, text=True, stdout=subprocess.PIPE).stdout.split())
    known = {operation for step in STEPS.values() for operation in step.operations}
    indirect = [names for operation, names in THROUGH_A_STEP.items() if operation in known]
    known.update(" ".join([NO_DISKS, QUERIES, NO_DISK_IN_USE, *indirect]).split())
    return ([f"{name}: add a step to steps.py, or classify the operation in table.py" for name in sorted(table - known)]
            + [f"{name} is not in the operation table" for name in sorted(known - table)])
