# SPDX-License-Identifier: LGPL-2.1-or-later
"""Run by api-cluster-spec.sh, in a cluster with the VMs web, db and cache."""
import json
import subprocess
import unittest

from client import call, login, try_login
from inventory import MNT, content, done, folder, web
from pyVmomi import vim, vmodl
from reads import compare_all

C = vim.cluster
cluster = content.rootFolder.childEntity[0].hostFolder.childEntity[0]
db, cache = (content.searchIndex.FindChild(folder, name) for name in ("db", "cache"))


def hv(*words):
    return json.loads(subprocess.check_output(["hv", *words, "--json"]))


def stored():
    return json.loads((MNT / ".lunette-cluster/config.json").read_text())


def begin(**members):
    return cluster.ReconfigureEx(C.ConfigSpecEx(**members), True)


def configure(**members):
    done(begin(**members))


def rule(name):
    return next(r for r in cluster.configurationEx.rule if r.name == name)


def apart(name, *vms, enabled=True):
    return C.RuleSpec(operation="add", info=C.AntiAffinityRuleSpec(name=name, enabled=enabled, vm=list(vms)))


def override(vm, **settings):
    info = C.DasVmConfigInfo(key=vm, dasSettings=C.DasVmSettings(**settings))
    return C.DasVmConfigSpec(operation="add", info=info)


class Specs(unittest.TestCase):
    def tearDown(self):
        config = cluster.configurationEx
        configure(rulesSpec=[C.RuleSpec(operation="remove", removeKey=r.key) for r in config.rule],
                  dasConfig=C.DasConfigInfo(enabled=False))

    def test_fetch_and_retrieve_agree(self):
        hv("drs", "rule", "add", "near", "run-on", "db", "--hosts", "host2")
        self.assertIn("ClusterComputeResource", compare_all())

    def test_write_back(self):
        hv("drs", "rule", "add", "away", "avoid", "db", "--hosts", "host2", "--soft")
        hv("create", "gone", "-d", "ds", "-m", "16", "--register")
        hv("drs", "rule", "add", "lonely", "affinity", "gone", "cache")
        hv("delete", "gone")
        hv("ha", "enable", "db", "--priority", "low", "--agent-timeout", "90", "--restart-on-panic", "on")
        hv("ha", "enable", "web", "--max-restarts", "9")
        configure(groupSpec=[C.GroupSpec(operation="add", info=C.VmGroup(name="some", vm=[db, web]))])
        for failures in "0", "1":
            hv("cluster", "set", "--host-failures", failures)
            before, config = stored(), cluster.configurationEx
            members = {m.name: getattr(config, m.name, None) for m in C.ConfigSpecEx._GetPropertyList()}
            members |= {"dpmConfig": config.dpmConfigInfo, "vsanConfig": config.vsanConfigInfo,
                        "rulesSpec": [C.RuleSpec(operation="edit", info=i) for i in config.rule],
                        "groupSpec": [C.GroupSpec(operation="edit", info=i) for i in config.group],
                        "dasVmConfigSpec": [C.DasVmConfigSpec(operation="edit", info=i) for i in config.dasVmConfig]}
            members = {name: value for name, value in members.items() if value}
            for part in [{name: value} for name, value in members.items()] + [members]:
                configure(**part)
                self.assertEqual(stored(), before, list(part))

    def test_a_rule_of_hv_keeps_its_key(self):
        hv("drs", "rule", "add", "first", "run-on", "db", "--hosts", "host2")
        info = rule("first")
        info.name = "second"
        configure(rulesSpec=[C.RuleSpec(operation="edit", info=info)],
                  groupSpec=[C.GroupSpec(operation="edit", info=C.VmGroup(name=info.vmGroupName, vm=[cache]))])
        self.assertEqual([(r["name"], r["vms"], r["hosts"]) for r in hv("drs", "rule", "list")["rules"]],
                         [("second", ["cache"], ["host2"])])
        hv("drs", "rule", "add", "first", "affinity", "db", "cache")
        self.assertEqual(rule("second").key, info.key)
        self.assertNotEqual(rule("first").key, info.key)

    def test_terraform_override_reads_back(self):
        monitoring = C.VmToolsMonitoringSettings(vmMonitoring="vmMonitoringOnly", clusterSettings=False, minUpTime=120,
                                                 failureInterval=60, maxFailures=3, maxFailureWindow=-1)
        protection = C.VmComponentProtectionSettings(
            vmStorageProtectionForAPD="clusterDefault", vmStorageProtectionForPDL="clusterDefault",
            enableAPDTimeoutForHosts=True, vmTerminateDelayForAPDSec=-1, vmReactionOnAPDCleared="useClusterDefault")
        change = override(db, restartPriority="high", restartPriorityTimeout=-1, vmToolsMonitoringSettings=monitoring,
                          isolationResponse="clusterIsolationResponse", vmComponentProtectionSettings=protection)
        done(cluster.Reconfigure(C.ConfigSpec(dasVmConfigSpec=[change]), True))
        monitoring.enabled = True
        self.assertIn(str(change.info), [str(info) for info in cluster.configurationEx.dasVmConfig])
        policy, = hv("ha", "status")["vms"]
        self.assertEqual([policy[key] for key in ("priority", "agent_timeout", "max_restarts")], ["high", 60, 3])
        configure(dasVmConfigSpec=[C.DasVmConfigSpec(operation="remove", removeKey=db)])
        self.assertEqual(hv("ha", "status")["vms"], [])

    def test_a_refusal_changes_nothing(self):
        short = C.VmToolsMonitoringSettings(vmMonitoring="vmMonitoringOnly", failureInterval=5)
        good = {"rulesSpec": [apart("good", web, db)], "dasVmConfigSpec": [override(cache, restartPriority="low")],
                "drsConfig": C.DrsConfigInfo(defaultVmBehavior="fullyAutomated")}
        before = stored()
        for name, wrong, message in (
                ("rulesSpec", [apart("a", web, db), apart("b", web)], "two VMs"),
                ("rulesSpec", [apart("a", web, db, enabled=False)], "disabled rules"),
                ("rulesSpec", [C.RuleSpec(operation="remove", removeKey=5)], "key 5"),
                ("rulesSpec", [C.RuleSpec(operation="add", info=C.VmHostRuleInfo(enabled=True, name="a"))], "no group"),
                ("groupSpec", [C.GroupSpec(operation="remove", removeKey="none")], "no group"),
                ("dasVmConfigSpec", [override(db, restartPriority="highest")], "restartPriority"),
                ("dasVmConfigSpec", [override(db, isolationResponse="shutdown")], "isolationResponse = shutdown"),
                ("dasVmConfigSpec", [override(db, restartPriority="low", vmToolsMonitoringSettings=short)], "timeout"),
                ("dasConfig", C.DasConfigInfo(hostMonitoring="disabled"), "hostMonitoring"),
                ("dasConfig", C.DasConfigInfo(failoverLevel=2), "host failures"),
                ("drsConfig", C.DrsConfigInfo(vmotionRate=3), "vmotionRate"),
                ("dpmConfig", C.DpmConfigInfo(enabled=True), "dpmConfig")):
            with self.subTest(message), self.assertRaisesRegex(vmodl.MethodFault, message):
                configure(**good | {name: wrong})
        self.assertEqual(stored(), before)

    def test_an_owner_sees_no_groups(self):
        hv("drs", "rule", "add", "near", "run-on", "db", "--hosts", "host2")
        hv("pool", "add", "team")
        self.assertEqual(call(login("admin"), "user.add", name="alice", role="none",
                              password="long enough").status, 200)
        hv("grant", "add", "owner", "--user", "alice", "--pool", "team")
        token = try_login("alice", "long enough").json["token"]
        self.assertEqual(call({"Authorization": "Bearer " + token}, "drs.rule.list").json, {"rules": []})

    def test_two_at_once(self):
        for task in [begin(rulesSpec=[apart(name, web, db)]) for name in "abc"]:
            done(task)
        self.assertEqual(sorted(r.name for r in cluster.configurationEx.rule), list("abc"))


unittest.main()
