"""End-to-end tests of enforce mode: a wheel-installed CLI, git, Argo CD, Argo Events and the real Cluster API
controllers.
"""

import re

import pytest

from tests.system.cluster.gate.support.lab import CP, WEB
from tests.system.cluster.support.management import Run, wait_for
from tests.system.gitops.installation import PERMIT, Installation

pytestmark = pytest.mark.gitops


def test_cli_packages_are_imported_from_the_installed_wheel_not_the_checkout(site: Installation) -> None:
    files = site.repository.shell("python -c 'import guards, workflows; print(guards.__file__, workflows.__file__)'")
    assert [file.startswith(str(site.repository.programs.parent)) for file in files.split()] == [True, True]


def test_one_commit_triggers_an_enforced_rollout(site: Installation) -> None:
    lab, before = site.lab, site.runs()
    site.repository.config["defaults"]["version"] = "v1.36.1"
    site.publish()

    (name,) = wait_for("the Sensor's run", lambda: site.runs() - before)
    lab.finish(Run(lab.management, name, lab.namespace))

    assert lab.seen.violations(order=(CP, WEB)) == []
    assert [each.authority for each in lab.seen.departures] == ["permit"] * 5
    assert [each["spec"]["version"] for each in lab.seen.machines] == ["v1.36.1"] * 5
    site.argocd.wait_healthy()
    assert site.runs() - before == {name}


def test_commit_that_changes_only_workers_replaces_no_machine_until_the_user_submits_a_run(site: Installation) -> None:
    lab, before = site.lab, site.runs()
    site.hold_workers()
    hint = re.compile(r"held .*(capi-rollout submit --scope workers.*)")
    command = wait_for("the health message", lambda: hint.search(site.argocd.message("MachineDeployment")), 150)[1]
    assert (site.runs(), lab.seen.departures) == (before, [])

    site.repository.shell(command)
    (name,) = site.runs() - before
    lab.finish(Run(lab.management, name, lab.namespace))

    assert lab.seen.violations(order=(WEB,)) == []
    assert [each.authority for each in lab.seen.departures] == ["permit"] * 2
    wait_for("the health message to clear", lambda: "held" not in site.argocd.message("MachineDeployment"), 150)
    site.argocd.wait_healthy()


def test_manual_gate_overrides_are_not_reverted_by_argo_cd_self_heal(site: Installation) -> None:
    lab = site.lab
    site.hold_workers()
    first, second = lab.machines(WEB)

    site.follow("One worker", "Skip the back-off", machine=first)
    site.wait_replaced(1)
    lab.assert_held()
    assert len(lab.seen.departures) == 1

    site.follow("One pool", "Skip the back-off")
    site.argocd.self_heal("rolloutpermit", PERMIT, lab.namespace)
    site.wait_replaced(2)
    overrides = lab.management.get("rolloutpermit", PERMIT, lab.namespace)["status"]["overrides"]
    assert {target.partition("/")[0] for target in overrides} == {"MachineSet", "MachineDeployment"}
    wait_for("the health message", lambda: f"MachineDeployment/{WEB}" in site.argocd.message("RolloutPermit"), 150)
    site.follow("Close")

    assert [(each.machine, each.authority) for each in lab.seen.departures] == [
        (first, "override"),
        (second, "override"),
    ]


def test_emergency_namespace_label_disables_a_broken_gate_despite_argo_cd_self_heal(
    site: Installation,
) -> None:
    lab, repository = site.lab, site.repository
    site.hold_workers()
    repository.shell("sed -i /gate-permits.yaml/d overlay/management/capi-rollout/kustomization.yaml")
    site.argocd.sync(repository.commit())
    lab.kubectl("delete", "rolloutpermit", PERMIT)
    wait_for("the gate to fail closed", lambda: "failed to configure binding" in site.rejection())
    # Other tests share the CRD. To the API server, a parameter kind that it does not serve is the same failure.
    repository.shell("sed -i 's/kind: RolloutPermit/kind: Missing/' overlay/management/capi-rollout/gate-policy.yaml")
    site.argocd.sync(repository.commit())
    wait_for("the policy to miss its CRD", lambda: "failed to configure policy" in site.rejection())
    assert lab.seen.departures == []

    site.follow("Last resort")
    site.argocd.self_heal("namespace", lab.namespace, "")
    assert site.rejection() == ""
    site.follow("Skip the back-off")
    site.wait_replaced(2)

    site.publish()
    site.follow("Restore the gate")
    wait_for("the gate to be configured again", lambda: not site.rejection())


def test_watch_mode_blocks_nothing_once_the_printed_command_has_deleted_the_gate(site: Installation) -> None:
    lab = site.lab
    site.hold_workers()
    site.repository.config["enforce"] = False
    printed = site.repository.export()
    site.publish()
    site.repository.delete_leftovers(printed)

    left = lab.kubectl("get", "validatingadmissionpolicies,validatingadmissionpolicybindings", "-o", "name")
    assert lab.namespace not in left
    assert lab.management.list("rolloutpermits", lab.namespace) == []  # also shows that the CRD was not pruned
    site.follow("Skip the back-off")
    site.wait_replaced(2)
    assert site.rejection() == ""
    site.argocd.wait_healthy()

    site.repository.config["enforce"] = True
    site.publish()
    assert len(lab.management.list("rolloutpermits", lab.namespace)) == 1
