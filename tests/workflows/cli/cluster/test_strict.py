"""Tests of `protect: true`: the config key, its exported manifests, and what the commands report."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from guards.shared.admission import HELD_POOLS_ANNOTATION, SCALE_DOWN_STEP_LABEL
from tests.support.cli.doctor import Change, problems
from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from tests.support.export.health import DEPLOYMENTS, at
from tests.support.export.lua import health
from tests.support.plan.protected import ONE_LESS, TWO_LESS, gate
from tests.support.plan.removals import commit, without
from tests.support.simulator import strict
from tests.support.verify.trees import CLUSTER
from tests.workflows.cli.cluster.test_protect import account, site
from workflows.manifests.admission import deletion, namespaces
from workflows.manifests.admission import health as health_hints
from workflows.manifests.admission import health as hints
from workflows.manifests.admission.objects import PERMITS_FILE, POLICY_FILE, build_gate_files
from workflows.plan.document import of_files
from workflows.site import SiteError
from workflows.site.sections.hooks import Hooks

STRICT = {"preconditions": {"localVolumes": False}}  # which would hold every pool
CHECK = [{"name": "ceph", "prometheus": {"url": "http://prometheus.invalid", "query": "ceph_health_status == 0"}}]
HOOK = [{"name": "drain", "templateRef": {"name": "storage", "template": "drain"}}]
TWO = {"parameters": {"maxConcurrentUnavailable": "2"}}


@pytest.mark.parametrize("value", ["Strict", "true", "on", "", 1, ["strict"]])
def test_other_values_of_protect_get_one_error_that_lists_the_valid_ones(tmp_path: Path, value: object) -> None:
    with pytest.raises(SiteError, match=r"(?s)1 error\n.*protect.*expected true or false"):
        site(tmp_path, enforce=True, protect=value)


def test_blank_protect_is_described_like_any_other_blank_value(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="protect: seen nothing"):
        site(tmp_path, protect=None)


def test_watch_mode_exports_no_protection(tmp_path: Path) -> None:
    assert not build_gate_files(site(tmp_path, enforce=False, protect="strict"))


@pytest.mark.parametrize(
    ("entry", "held", "step"),
    [
        ({}, None, "2"),
        ({"soak": "30m"}, "*", "2"),
        ({"soak": "30m", "protect": False}, None, None),
        ({"soak": "30m", "workers": [{"name": "a", "soak": "0s"}, {"name": "b"}]}, "*,!a", "2"),
        ({"checks": CHECK, "exempt": {"machineDeployments": ["cloud"]}}, "*,!cloud", "2"),
        ({"workers": [{"name": "a", "checks": CHECK}, {"name": "b"}, {"name": "c", "soak": "1m"}]}, "a,c", "2"),
        ({"workers": [{"name": "a", "hooks": {"afterMachine": HOOK}}]}, "a", "1"),
        ({"hooks": {"beforeMachine": HOOK}}, "*", "1"),
        ({"hooks": {"beforeRollout": HOOK}, "approval": {"beforeWorkers": True}}, None, "2"),
        ({"controlPlane": {"name": "cp", "soak": "1h", "checks": CHECK}}, None, "2"),
    ],
)
def test_strict_holds_the_pools_with_a_soak_a_check_or_a_hook_per_machine(
    tmp_path: Path, entry: dict[str, Any], held: str | None, step: str | None
) -> None:
    exported = build_gate_files(site(tmp_path, entry, **STRICT, **TWO))
    head = exported[PERMITS_FILE][0]["metadata"]
    assert (head["annotations"].get(HELD_POOLS_ANNOTATION), head["labels"].get(SCALE_DOWN_STEP_LABEL)) == (held, step)
    assert json.dumps(exported[POLICY_FILE]).count(HELD_POOLS_ANNOTATION) == (3 if held else 0)


def test_hooks_added_in_python_hold_their_pools(tmp_path: Path) -> None:
    hooks = Hooks.model_validate({"afterMachine": HOOK}).after_machine
    config = site(tmp_path, **STRICT).with_hooks(after_machine=hooks)
    assert build_gate_files(config)[PERMITS_FILE][0]["metadata"]["annotations"][HELD_POOLS_ANNOTATION] == "*"


def test_only_strict_clusters_are_protected_from_deletion(tmp_path: Path) -> None:
    clusters = {"protect": "strict"}, {"name": "other"}
    exported = build_gate_files(site(tmp_path, *clusters, protect=False))[POLICY_FILE]
    policy, _ = (each for each in exported if each["metadata"]["name"] == deletion.policy_name("default"))
    assert "name in ['homelab'] " in policy["spec"]["matchConditions"][0]["expression"]


@pytest.mark.parametrize(
    ("namespace", "protect", "objects"), [("lab", "strict", 2), ("lab", False, 0), ("default", "strict", 0)]
)
def test_only_a_strict_clusters_namespace_that_can_be_deleted_gets_a_policy_and_a_binding(
    tmp_path: Path, namespace: str, protect: object, objects: int
) -> None:
    exported = build_gate_files(site(tmp_path, {"namespace": namespace}, enforce=True, protect=protect))[POLICY_FILE]
    assert [each["metadata"]["name"] for each in exported].count(namespaces.policy_name(namespace)) == objects


@pytest.mark.thorough
def test_export_names_the_leftover_bindings_after_strict_is_turned_off(run: Run, folder: Path) -> None:
    site(folder, {"namespace": "lab"}, **STRICT)
    assert run("export").exit_code == 0
    site(folder, {"namespace": "lab"}, protect=False)
    (names,) = re.findall(r"kubectl delete validatingadmissionpolicybinding ([^&]*)", run("export").output)
    assert set(names.split()) == {
        "capi-rollout-protect.lab.homelab",
        "capi-rollout-protect-scale.lab",
        "capi-rollout-protect-infrastructure.lab",
        "capi-rollout-protect-crds.lab",
        deletion.policy_name("lab"),
        namespaces.policy_name("lab"),
    }


@pytest.mark.parametrize("listed", [0, health_hints.MAX_CLUSTER_HINTS])
@pytest.mark.parametrize(("protect", "surplus", "held"), [("strict", 1, True), ("strict", 0, False), (False, 1, False)])
def test_argo_cd_health_message_reports_a_held_scale_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, listed: int, protect: object, surplus: int, held: bool
) -> None:
    monkeypatch.setattr(health_hints, "MAX_CLUSTER_HINTS", listed)
    config = site(tmp_path, enforce=True, protect=protect, soak="30m")
    (lua,) = (each for kind, each in hints.build_health_checks(config).items() if kind.name == "MachineDeployment")
    pool = at("created", DEPLOYMENTS)
    pool["metadata"] |= {"namespace": "default", "ownerReferences": [{"kind": "Cluster", "name": "homelab"}]}
    pool["status"] = {"replicas": pool["spec"]["replicas"] + surplus}
    status, message = health(lua, pool)
    assert status == "Healthy"
    assert ("submit --scope workers --cluster homelab" in message) == held


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("after", "code", "what", "command"),
    [
        (ONE_LESS, 0, "scale-down of homelab-workers is held", "--scope workers"),
        (TWO_LESS, 3, "from 4 to 2 will be rejected", "gate open --pool homelab-workers"),
        (
            without("Cluster"),
            3,
            "deleting the Cluster will be rejected",
            f"{deletion.ALLOW_DELETION_ANNOTATION}=$(kubectl",
        ),
    ],
    ids=["held", "too large", "cluster"],
)
def test_plan_of_a_commit_predicts_what_strict_holds_and_rejects(
    tmp_path: Path, after: str, code: int, what: str, command: str
) -> None:
    permit = gate(protect="strict", hooks=Hooks.model_validate({"afterMachine": HOOK}), **TWO)
    found = of_files(commit(tmp_path, after + permit, CLUSTER + permit))
    (insight,) = (each for each in found.insights if each.rule == "protect")
    assert found.exit == code
    assert what in insight.cause
    assert command in insight.commands[-1]


def scale_down(lab: Enforced) -> list[str]:
    strict.enable(lab.person)
    lab.person.change_pool_spec(FIRST, replicas=2)
    lab.person.advance(300)
    return [machine.name for machine in lab.person.machines(lab.person.pool(FIRST))]


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["status", "plan", "explain"])
def test_commands_report_a_held_scale_down_and_how_to_start_its_run(lab: Enforced, command: str) -> None:
    assert len(scale_down(lab)) == 3
    printed = " ".join(lab.cli(command).stdout.split())
    assert f"{FIRST} is held" in printed
    assert "submit --cluster homelab --scope workers" in printed


@pytest.mark.thorough
def test_override_lets_one_worker_of_a_held_scale_down_go(lab: Enforced) -> None:
    first, *others = sorted(scale_down(lab))
    assert lab.cli("gate", "open", "--reason", "no run", "--machine", others[0]).exit_code == 3
    assert lab.cli("gate", "open", "--reason", "no run", "--machine", first).exit_code == 0
    lab.person.advance(3600)
    assert sorted(machine.name for machine in lab.person.machines(lab.person.pool(FIRST))) == others


@pytest.fixture
def cluster(folder: Path) -> Iterator[Installation]:
    installed = Installation(site(folder, **STRICT, soak="30m"))
    account("capi-manager")(installed)
    yield installed
    installed.close()


def autoscaled(cluster: Installation) -> None:
    (pool,) = cluster.simulation.records_of_kind("MachineDeployment")
    pool.annotations["cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size"] = "5"
    cluster.simulation.touch(pool)


def may_be_deleted(cluster: Installation) -> None:
    record = cluster.simulation.cluster
    record.annotations[deletion.ALLOW_DELETION_ANNOTATION] = record.uid
    cluster.simulation.touch(record)


CASES: dict[str, Change] = {
    "is autoscaled": autoscaled,
    "so it can be deleted": may_be_deleted,
    "held pools": lambda c: c.the("RolloutPermit", "")["metadata"]["annotations"].pop(HELD_POOLS_ANNOTATION),
    "protect-cluster.default does not exist": lambda c: c.remove(
        "ValidatingAdmissionPolicyBinding", deletion.policy_name("default")
    ),
}
MAIN_CASES = ("so it can be deleted",)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "seen", [*MAIN_CASES, *(pytest.param(each, marks=pytest.mark.deep) for each in CASES if each not in MAIN_CASES)]
)
def test_doctor_reports_what_weakens_strict(doctor: Run, cluster: Installation, seen: str) -> None:
    assert problems(doctor, "protect")[1] == []
    CASES[seen](cluster)
    (row,) = problems(doctor, "protect")[1]
    assert seen in row
