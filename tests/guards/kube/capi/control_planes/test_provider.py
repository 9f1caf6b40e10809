"""Checking the live control-plane kind against the configured `controlPlaneProvider`."""

from io import StringIO
from unittest.mock import Mock

import pytest

from guards.core.lease_state import LeaseState
from guards.core.rollout.decide import decide
from guards.core.rollout.preflight import preflight
from guards.exits import Exit
from guards.kube.errors import Forbidden
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.steps import Environment, run_step
from tests.support.kube.kubeadm import NOW, OLD, Kubeadm, decision, permitted, refused_by

GET = "get kubeadmcontrolplanes homelab-cp in default"


@pytest.fixture
def lab() -> Kubeadm:
    return Kubeadm()


@pytest.mark.parametrize("configured", ["talos", "other"])
@pytest.mark.parametrize("scope", ["all", "workers"])
@pytest.mark.parametrize("readable", [True, False])
def test_enforce_mode_refuses_mismatched_control_plane_provider(
    lab: Kubeadm, configured: str, scope: str, readable: bool
) -> None:
    lab.fails = {} if readable else {GET: Forbidden("no")}
    poll = lab.poll(controlPlaneProvider=configured, scope=scope)
    assert refused_by(poll) == ["provider"]
    assert "controlPlaneProvider: kubeadm" in preflight(poll, LeaseState(), None, None).sentence


def test_run_fails_and_suggests_pausing_if_a_control_plane_that_the_gate_does_not_cover_rolls_out(lab: Kubeadm) -> None:
    lab.outdate()
    poll = lab.poll(controlPlaneProvider="talos")
    verdict = decide(poll, Scope.CONTROL_PLANE)
    assert (verdict.exit, permitted(poll)) == (Exit.REFUSED, [])
    assert [
        "kubeadmcontrolplanes.controlplane.cluster.x-k8s.io homelab-cp" in command for command in verdict.pause_commands
    ] == [True]


def test_watch_mode_accepts_a_wrong_control_plane_provider_setting_if_it_can_read_the_control_plane(
    lab: Kubeadm,
) -> None:
    watch = {"enforce": False, "controlPlaneProvider": "talos"}
    assert decision(lab.poll(**watch)) == "converged"
    lab.fails = {GET: Forbidden("no")}
    assert refused_by(lab.poll(**watch)) == ["provider"]
    assert decision(lab.poll(scope="workers", maxRemediations=2, **watch)) == "converged"


def test_missing_permission_for_configured_provider_raises_forbidden(lab: Kubeadm) -> None:
    lab.fails = {GET: Forbidden("no")}
    with pytest.raises(Forbidden):
        lab.poll()


@pytest.mark.parametrize(("denied", "expected"), [("talos", Exit.DONE), ("kubeadm", Exit.FORBIDDEN)])
def test_preflight_checks_rbac_for_the_clusters_actual_control_plane_kind_not_the_configured_one(
    lab: Kubeadm, denied: str, expected: Exit
) -> None:
    lab.fails = {f"may watch {denied}controlplanes.controlplane.cluster.x-k8s.io in default": Forbidden("no")}
    clock = Mock(**{"now.return_value": NOW, "server_ahead.return_value": NOW - NOW})
    parameters = Parameters(cluster_name="homelab", control_plane_provider=denied)
    assert run_step("preflight", Environment(lab.port, clock, Journal(StringIO())), parameters).exit is expected


@pytest.mark.parametrize("scope", ["all", "workers"])
def test_remediation_is_refused_for_kubeadm_control_plane(lab: Kubeadm, scope: str) -> None:
    assert refused_by(lab.poll(enforce=False, scope=scope, maxRemediations=1)) == ["provider"]


@pytest.mark.parametrize("enforce", [True, False])
def test_workers_only_run_may_start_even_if_the_control_plane_is_of_an_unsupported_kind(
    lab: Kubeadm, enforce: bool
) -> None:
    lab.cluster["spec"]["controlPlaneRef"]["kind"] = "RKE2ControlPlane"
    lab.roll_workers(OLD)
    asked = {"enforce": enforce, "controlPlaneProvider": "other"}
    whole, workers = lab.poll(**asked), lab.poll(scope="workers", **asked)
    assert refused_by(whole) == ["has-pools"]
    assert "RKE2ControlPlane" in preflight(whole, LeaseState(), None, None).sentence
    assert (decision(workers), permitted(workers)) == ("roll", ["set-1"] if enforce else [])
