"""Exempt pools need no permits and never cause a run to be refused.

Workers wait for a control plane of an unsupported kind.
"""

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.lab import LONG_SOAK, Lab, OtherControlPlane
from tests.support.simulator import permit_edits

EXEMPT = {"exempt": "workers/cloud"}
MINOR = "v1.36.0"


def with_cloud_pool(*changed: str, exempt: bool = True) -> Lab:
    lab = Lab(workers={"cloud": 2, "metal": 2})
    if exempt:
        lab.admission.exempt_pool_names.add("cloud")
    lab.change_pool_spec("cloud", max_surge=1, max_unavailable=0)
    lab.servers.add("cloud")
    lab.commit(*changed)
    lab.advance(3)
    return lab


@pytest.mark.thorough
def test_exempt_pool_with_max_surge_rolls_out_without_permits_or_replacement_records():
    lab = with_cloud_pool("cloud", "metal")
    lab.check()
    run = lab.run(**EXEMPT)
    run.succeeded()
    assert (lab.permitted, lab.most_records, run.logged("unpermitted")) == (["metal-1", "metal-2"], 1, "")


def test_replacement_in_an_exempt_pool_does_not_delay_permits_for_other_pools():
    lab = with_cloud_pool("metal")
    lab.at(10, lambda: lab.commit("cloud"))
    lab.check(lambda: lab.seconds >= 100)
    lab.run(200, until=lambda: lab.grants, **EXEMPT, **LONG_SOAK)
    assert (lab.removed[:2], lab.permitted) == (["cloud-1", "cloud-2"], ["metal-1"])


@pytest.mark.thorough
@pytest.mark.parametrize("trouble", ["two deletions", "two NotReady", "paused", "stuck rollout"])
def test_run_succeeds_although_an_exempt_pool_is_unhealthy_paused_or_stuck(trouble):
    lab = with_cloud_pool("metal")
    lab.judge_ignores("cloud")
    if trouble == "paused":
        faults.pause(lab, "MachineDeployment", "cloud")
        lab.commit("cloud")
    elif trouble == "stuck rollout":
        lab.plan("cloud-3", ready=NEVER)
        lab.commit("cloud")
    else:
        for name in ("cloud-1", "cloud-2"):
            lab.on_removal("metal-1", faults.delete if trouble == "two deletions" else faults.not_ready, lab, name)
    run = lab.run(**EXEMPT)
    assert (run.exit, lab.permitted) == (0, ["metal-1", "metal-2"])


def test_exempting_one_pool_from_the_gate_leaves_the_other_pools_gated():
    lab = with_cloud_pool("cloud", "metal")
    lab.check_fails_after_a_removal()
    lab.run(200, **EXEMPT)
    assert (lab.grants, sorted(lab.removed)) == ([], ["cloud-1", "cloud-2"])


def test_refusal_of_a_pool_with_max_surge_suggests_exempting_it():
    run = with_cloud_pool("cloud", exempt=False).run()
    run.refused("max-surge")
    assert "exempt" in run.sentence


@pytest.mark.thorough
def test_run_accepts_a_pool_with_nonzero_max_surge_if_an_operator_has_opened_the_gate_for_it():
    lab = with_cloud_pool(exempt=False)
    permit_edits.override(lab, "MachineDeployment/cloud")
    lab.commit("cloud", "metal")
    lab.advance(10)
    lab.run(scope="workers").succeeded()


def with_exempt_control_plane(**change: str) -> Lab:
    lab = Lab(workers={"w": 1})
    lab.admission.exempt_pool_names.add("cp")
    lab.servers.add("cp")
    lab.change_pool_spec("cp", max_surge=1, **change)
    lab.change_pool_spec("w", **change)
    lab.advance(3)
    return lab


@pytest.mark.thorough
@pytest.mark.parametrize("change", [{"config": "2"}, {"version": MINOR}], ids=["config", "version"])
def test_workers_roll_out_after_an_exempt_control_plane_with_max_surge_has_finished(change):
    lab = with_exempt_control_plane(**change)
    lab.run(exempt="control-plane").succeeded()
    assert (lab.permitted, lab.removed) == (["w-1"], ["cp-1", "cp-2", "cp-3", "w-1"])


def test_workers_wait_while_a_control_plane_of_an_unsupported_kind_is_missing_a_machine():
    lab = OtherControlPlane("cp", "w", workers={"w": 1})
    lab.on_removal("cp-1", faults.pause, lab, "TalosControlPlane", "cp")
    lab.at(200, lambda: faults.resume(lab, "TalosControlPlane", "cp"))
    lab.advance(30)
    assert len(lab.machines(lab.control_plane)) == 2
    lab.run().succeeded()
    assert (lab.removed, len(lab.grants)) == (["cp-1", "cp-2", "cp-3", "w-1"], 1)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "delay", [0, pytest.param(3, marks=pytest.mark.deep), pytest.param(10, marks=pytest.mark.deep)]
)
@pytest.mark.parametrize("change", [{"config": "2"}, {"version": MINOR}], ids=["config", "version"])
def test_workers_wait_for_rollout_of_unsupported_control_plane(change, delay):
    lab = OtherControlPlane(workers={"w": 1})
    for pool in ("cp", "w"):
        lab.change_pool_spec(pool, **change)
    lab.advance(1 + delay)
    lab.run().succeeded()
    assert (lab.removed, len(lab.grants), lab.urgent) == (["cp-1", "cp-2", "cp-3", "w-1"], 1, [])


def test_run_is_refused_if_workers_would_be_newer_than_a_control_plane_of_an_unsupported_kind():
    lab = OtherControlPlane(workers={"w": 1})
    lab.change_pool_spec("w", version=MINOR)
    lab.advance(3)
    lab.run().refused("version-skew")
    assert lab.grants == []
