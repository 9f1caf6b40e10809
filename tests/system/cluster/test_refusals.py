"""Tests that refused and early-ending runs exit at once with the right code, against real Cluster API objects."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from ci.cluster import lab
from tests.system.cluster.policies.test_access import as_token
from tests.system.cluster.support.labs import ready
from tests.system.cluster.support.management import Management, Object, wait_for, wait_for_lab
from tests.system.cluster.support.recording import is_ready

pytestmark = pytest.mark.cluster("capi")

NAME = "a-refuse"
PAUSED = "cluster.x-k8s.io/paused"
TCP, MD = ("taloscontrolplanes", f"{NAME}-cp"), ("machinedeployments", f"{NAME}-workers")
CLUSTER = ("clusters", NAME)
WORKERS = f"cluster.x-k8s.io/deployment-name={NAME}-workers"


@pytest.fixture(scope="module")
def talos(management: Management) -> Iterator[str]:
    """Provide a settled Talos cluster. Tests pause it while they check a refusal, so that no rollout starts."""
    lab.create("talos", NAME)  # its control plane must have just been created
    # Paused, because on a busy host the control plane is up before a preflight process has started.
    with changed(management, CLUSTER, {"spec": {"paused": True}}, {"spec": {"paused": None}}):
        wait_for("bootstrapping", lambda: "bootstrapping" in ask(management)[1], 30, 0.5)
    ready(management, ("talos", NAME))
    yield NAME
    lab.delete(NAME)


def ask(management: Management, *flags: str) -> tuple[int, str]:
    """Run preflight locally and return its exit code and stdout."""
    done = management.guards("preflight", "--cluster-name", NAME, *flags)
    return done.returncode, done.stdout


@contextmanager
def frozen(management: Management) -> Iterator[None]:
    """Pause both pools by annotation: the controllers ignore them, but API server validation still applies."""
    objects = [TCP, MD]
    for kind, name in objects:
        management.patch(kind, name, {"metadata": {"annotations": {PAUSED: "true"}}})
    try:
        yield
    finally:
        for kind, name in objects:
            management.patch(kind, name, {"metadata": {"annotations": {PAUSED: None}}})


@contextmanager
def changed(management: Management, target: tuple[str, str], change: Object, back: Object) -> Iterator[None]:
    management.patch(*target, change)
    try:
        yield
    finally:
        management.patch(*target, back)


@contextmanager
def outdated(management: Management) -> Iterator[None]:
    """Set a newer version on both pools while they are paused, so that no rollout starts."""
    with frozen(management), changed(management, TCP, NEWER, OLDER), changed(management, MD, MD_NEWER, MD_OLDER):
        yield


def surge(value: Any) -> Object:
    return {"spec": {"rolloutStrategy": {"rollingUpdate": {"maxSurge": value}}}}


def md_strategy(**fields: Any) -> Object:
    return {"spec": {"rollout": {"strategy": {"rollingUpdate": fields}}}}


NEWER = {"spec": {"version": "v1.35.9"}}
OLDER = {"spec": {"version": "v1.35.0"}}
MD_NEWER = {"spec": {"template": {"spec": {"version": "v1.35.9"}}}}
MD_OLDER = {"spec": {"template": {"spec": {"version": "v1.35.0"}}}}

CASES: dict[str, tuple[tuple[str, str], Object, Object, str]] = {
    "cp-surge-1": (TCP, surge(1), surge(0), "maxSurge is 1, must be 0"),
    "cp-surge-absent": (TCP, surge(None), surge(0), "maxSurge is"),
    "cp-surge-percent": (TCP, surge("0%"), surge(0), "maxSurge is '0%', must be 0"),
    "cp-ondelete": (
        TCP,
        {"spec": {"rolloutStrategy": {"type": "OnDelete"}}},
        {"spec": {"rolloutStrategy": {"type": "RollingUpdate"}}},
        "rollout strategy is OnDelete",
    ),
    "cp-of-1": (
        TCP,
        {"spec": {"replicas": 1}},
        {"spec": {"replicas": 3}},
        "[control-plane-size]",
    ),
    "cp-of-2": (TCP, {"spec": {"replicas": 2}}, {"spec": {"replicas": 3}}, "--allow-two-control-planes"),
    "md-surge-absent": (MD, md_strategy(maxSurge=None), md_strategy(maxSurge=0), "maxSurge is"),
    "md-ondelete": (
        MD,
        {"spec": {"rollout": {"strategy": {"type": "OnDelete", "rollingUpdate": None}}}},
        {
            "spec": {
                "rollout": {
                    "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
                }
            }
        },
        f"{NAME}-workers: rollout strategy is OnDelete",
    ),
    "md-surge-1": (MD, md_strategy(maxSurge=1), md_strategy(maxSurge=0), "maxSurge is 1 = 1 of 3, must be 0"),
    "md-unavailable-67%": (
        MD,
        md_strategy(maxUnavailable="67%"),
        md_strategy(maxUnavailable=1),
        "maxUnavailable is '67%' = 2 of 3, must be 1",
    ),
    "held": (
        CLUSTER,
        {"metadata": {"annotations": {"capi-rollout/hold": "disk swap"}}},
        {"metadata": {"annotations": {"capi-rollout/hold": None}}},
        "annotation capi-rollout/hold is 'disk swap'",
    ),
}


@pytest.mark.parametrize(
    "case",
    [
        *("cp-surge-1", "cp-ondelete", "cp-of-2", "md-surge-1", "md-unavailable-67%", "held"),
        *(
            pytest.param(case, marks=pytest.mark.deep)
            for case in ("cp-surge-absent", "cp-surge-percent", "cp-of-1", "md-surge-absent", "md-ondelete")
        ),
    ],
)
def test_preflight_exits_3_if_the_cluster_has_unsafe_settings_or_the_hold_annotation(
    management: Management, talos: str, case: str
) -> None:
    target, change, back, sentence = CASES[case]
    with outdated(management), changed(management, target, change, back):
        code, said = ask(management)
    assert code == 3
    assert sentence in said
    assert "refused: " in said


@pytest.mark.parametrize(
    ("target", "change", "back"),
    [
        (CLUSTER, {"spec": {"paused": True}}, {"spec": {"paused": False}}),
        (TCP, {"metadata": {"annotations": {PAUSED: "true"}}}, {"metadata": {"annotations": {PAUSED: None}}}),
        (MD, {"spec": {"paused": True}}, {"spec": {"paused": False}}),
    ],
    ids=["cluster-spec", "control-plane-annotation", "deployment-spec"],
)
def test_preflight_refusal_names_the_paused_cluster_or_pool(
    management: Management, talos: str, target: tuple[str, str], change: Object, back: Object
) -> None:
    with changed(management, target, change, back):
        which = TCP if target != MD else MD
        newer, older = (NEWER, OLDER) if which == TCP else (MD_NEWER, MD_OLDER)
        with changed(management, which, newer, older):
            code, said = ask(management)
    assert code == 3
    assert f" {target[1]} is paused" in said
    assert "[paused]" in said


@pytest.mark.parametrize("kind", ["machines", "machinesets"])
@pytest.mark.deep
def test_preflight_refusal_names_a_paused_machine_or_machine_set(management: Management, talos: str, kind: str) -> None:
    name = management.list(kind, labels=WORKERS)[0]["metadata"]["name"]
    pause = {"metadata": {"annotations": {PAUSED: "true"}}}
    free = {"metadata": {"annotations": {PAUSED: None}}}
    with outdated(management), changed(management, (kind, name), pause, free):
        code, said = ask(management)
    assert code == 3
    assert f" {name} is paused" in said
    assert "[paused]" in said


@pytest.mark.deep
def test_paused_machine_deployments_are_refused_as_paused_not_as_parallel_rollouts(
    management: Management, talos: str
) -> None:
    """The second MachineDeployment is paused from creation, so it never gets a MachineSet."""
    copy, more = management.get(*MD), ("machinedeployments", f"{NAME}-more")
    copy["metadata"] = {"name": more[1], "namespace": "default", "annotations": {PAUSED: "true"}}
    copy["spec"]["replicas"] = 1
    del copy["status"], copy["spec"]["selector"], copy["spec"]["template"]["metadata"]
    management.kubectl("create", "-f", "-", stdin=json.dumps(copy))

    def gone() -> bool:
        """Clear the MachineDeployment's finalizers and return whether it is gone.

        While it is paused, its controller may add a finalizer but does not remove one.
        """
        if there := more[1] in [one["metadata"]["name"] for one in management.list(more[0])]:
            free = '{"metadata": {"finalizers": null}}'
            management.run("kubectl", "patch", *more, "--type=merge", "-p", free, check=False)  # may be gone by now
        return not there

    try:
        with outdated(management):
            code, said = ask(management)
    finally:
        management.kubectl("delete", *more, "--wait=false")
        wait_for_lab("the second one to be gone", gone, 60, 1)
    assert code == 3
    assert set(re.findall(r"\[([-a-z]+)\]", said)) == {"paused"}
    assert f"MachineDeployment {NAME}-more is paused" in said


@pytest.mark.deep
def test_infrastructure_kind_unknown_to_the_api_server_is_not_reported_as_a_missing_permission(
    management: Management, talos: str
) -> None:
    """The unknown kind causes no error either.

    Preflight reports only the pause, which keeps the provider from using that kind.
    """
    there = management.get(*TCP)["spec"]["infrastructureTemplate"]["kind"]
    other, back = ({"spec": {"infrastructureTemplate": {"kind": kind}}} for kind in ("NowhereMachineTemplate", there))
    with frozen(management), changed(management, TCP, other, back):
        code, said = ask(management)
    assert code == 3
    assert set(re.findall(r"\[([-a-z]+)\]", said)) == {"paused"}


@pytest.mark.deep
def test_preflight_refuses_to_roll_out_control_plane_and_workers_under_one_cluster_wide_budget(
    management: Management, talos: str
) -> None:
    """The Cluster is paused instead of its pools, because a paused pool does not count as rolling."""
    paused = changed(management, CLUSTER, {"spec": {"paused": True}}, {"spec": {"paused": False}})
    with paused, changed(management, TCP, NEWER, OLDER), changed(management, MD, MD_NEWER, MD_OLDER):
        code, said = ask(management, "--budget-scope", "cluster")
    assert code == 3
    assert "[shared-budget]" in said


@pytest.mark.deep
def test_preflight_reports_a_replica_change_as_scaling_and_exits_0(management: Management, talos: str) -> None:
    with frozen(management), changed(management, TCP, {"spec": {"replicas": 5}}, {"spec": {"replicas": 3}}):
        code, said = ask(management)
    assert code == 0
    assert "scaling: " in said


@pytest.mark.deep
def test_preflight_does_not_refuse_a_run_while_cluster_api_is_scaling_up_the_workers(
    management: Management, talos: str
) -> None:
    """New machines that are still starting are part of the scale-up, which Cluster API handles alone."""
    with changed(management, MD, {"spec": {"replicas": 5}}, {"spec": {"replicas": 3}}):
        wait_for_lab("two more machines", lambda: len(management.list("machines", labels=WORKERS)) == 5, 30, 0.2)
        told = [ask(management)]

        def all_have_started() -> bool:
            told.append(ask(management))
            return all(map(is_ready, management.list("machines", labels=WORKERS)))

        wait_for_lab("five Ready workers", all_have_started)
    ready(management, ("talos", NAME))
    assert [said for code, said in told if code] == []


def test_preflight_reports_a_settled_cluster_as_converged(management: Management, talos: str) -> None:
    code, said = ask(management)
    assert code == 0
    assert "converged: " in said


OLD_ENOUGH = ("--workers-timeout", "1s")
"""Flags with a timeout so short that the test machines, which are minutes old, no longer count as starting."""


@pytest.mark.deep
def test_machine_down_outside_a_rollout_is_reported_as_unhealthy(management: Management, talos: str) -> None:
    worker = management.list("machines", labels=WORKERS)[0]["metadata"]["name"]
    note = {"metadata": {"annotations": {"lab.talos/node": "not-ready"}}}
    with changed(management, ("machines", worker), note, {"metadata": {"annotations": {"lab.talos/node": None}}}):
        said = wait_for("unhealthy", lambda: (s := ask(management, *OLD_ENOUGH))[0] == 3 and s, 60, 1)
    assert "unhealthy: " in said[1]
    assert worker in said[1]
    ready(management, ("talos", NAME))


@pytest.mark.deep
def test_preflight_for_an_unknown_cluster_exits_with_code_3(management: Management) -> None:
    done = management.guards("preflight", "--cluster-name", "nowhere")
    assert done.returncode == 3
    assert "nowhere" in done.stdout


def test_step_exits_78_if_the_image_is_incompatible_with_the_workflow_template(management: Management) -> None:
    assert management.guards("preflight", "--cluster-name", "x", "--contract", "0").returncode == 78


@pytest.mark.deep
def test_submit_with_an_invalid_scope_exits_with_code_2(management: Management) -> None:
    done = management.workflows("submit", "--cluster", NAME, "--scope", "worker")
    assert done.returncode == 2
    assert "worker" in done.stderr


def test_submit_error_names_the_missing_workflow_template_or_kubeconfig_context(management: Management) -> None:
    missing = management.workflows("submit", "--cluster", NAME, "-n", "default")
    assert missing.returncode != 0
    assert "capi-rollout-orchestrator" in missing.stderr
    assert "kubectl apply -k overlay/management/argo-workflows" in missing.stderr
    context = management.workflows("submit", "--cluster", NAME, "--context", "nope")
    assert context.returncode == 2
    assert "nope" in context.stderr


def test_submit_with_server_side_dry_run_succeeds_against_a_real_api_server(management: Management) -> None:
    done = management.workflows("submit", "--cluster", NAME, "--dry-run", "server", "-o", "name")
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("workflow.argoproj.io/capi-")


@pytest.fixture
def less(management: Management) -> Iterator[str]:
    """Yield the token of a ServiceAccount with the runner's permissions except `watch`."""
    name = "capi-rollout-less"
    rules = management.get("role", "capi-rollout-runner")["rules"]
    less = [{**rule, "verbs": [verb for verb in rule["verbs"] if verb != "watch"]} for rule in rules]
    meta = {"name": name, "namespace": "default"}
    group = "rbac.authorization.k8s.io"
    objects: list[Object] = [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": meta},
        {"apiVersion": f"{group}/v1", "kind": "Role", "metadata": meta, "rules": less},
        {
            "apiVersion": f"{group}/v1",
            "kind": "RoleBinding",
            "metadata": meta,
            "roleRef": {"apiGroup": group, "kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": "default"}],
        },
    ]
    management.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    yield management.kubectl("create", "token", name).strip()
    management.kubectl("delete", "rolebinding,role,serviceaccount", name)


def test_preflight_names_each_missing_permission_and_exits_with_code_77(
    management: Management, talos: str, less: str
) -> None:
    code, said = ask(management, *as_token(management, less))
    assert code == 77
    assert "not permitted: " in said
    assert "watch machines.cluster.x-k8s.io in default" in said
    assert "watch taloscontrolplanes.controlplane.cluster.x-k8s.io in default" in said
    assert "kubectl apply -k overlay/management/capi-rollout" in said


def test_submit_without_permission_exits_with_code_77(management: Management, less: str) -> None:
    done = management.workflows("submit", "--cluster", NAME, *as_token(management, less))
    assert done.returncode == 77
    assert "not permitted: get workflowtemplates.argoproj.io in namespace argo" in done.stderr


@pytest.mark.deep
def test_workers_only_run_is_refused_if_the_cluster_has_no_machine_deployment(
    management: Management, talos: str
) -> None:
    """This test must run last, because it deletes the shared cluster's MachineDeployment."""
    management.kubectl("delete", *MD)
    gone = f"cluster.x-k8s.io/cluster-name={NAME},!cluster.x-k8s.io/control-plane"
    wait_for_lab("the workers to be gone", lambda: not management.list("machines", labels=gone), 90, 2)
    code, said = ask(management, "--scope", "workers")
    assert code == 3
    assert "has no MachineDeployment, scope workers needs one" in said
    assert "converged: " in ask(management)[1]
