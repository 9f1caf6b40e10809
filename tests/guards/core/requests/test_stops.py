"""Which pools a stop holds, and which run ends it."""

from dataclasses import replace

import pytest

from guards.core.model import Topology
from guards.core.request_record import (
    Ending,
    Origin,
    RequestRecord,
    stopped_pools,
    with_current_specs,
    with_request,
    with_stop,
    without_stop,
)
from guards.core.requests.stops import (
    describe_stop,
    held_pools,
    is_all_work_stopped,
    record_passed_preflight,
    stop_binding,
)
from guards.kube.capi.fingerprints import kubeadm_config_hash
from guards.parameters import Scope
from tests.support.core.builders import CP, NOON, WORKERS, after
from tests.support.core.requests import polled, recorded, seen
from tests.support.gate.polls import make_poll


def stopped_names(record, state=None):
    return ["cp" if pool.scope is CP else "w" for pool in stopped_pools(record, state or seen())]


def with_workers(state, **changes):
    control_plane, workers = state.pools
    return replace(state, pools=(control_plane, replace(workers, **changes)))


def after_a_stop(origin=Origin.PERSON, **request):
    """Return the record of a run that has begun since both pools were stopped."""
    return replace(recorded(None, origin, **request), stop=with_stop(recorded(), NOON, seen()).stop)


@pytest.mark.parametrize(
    ("record", "left"),
    [
        (after_a_stop(), []),
        (after_a_stop(Origin.OWN_WORKFLOW), []),
        (after_a_stop(scope=CP), ["w"]),
        (after_a_stop(scope=WORKERS), ["cp"]),
        (after_a_stop(is_repair=True), ["cp", "w"]),
        (after_a_stop(Origin.TRIGGER), ["cp", "w"]),
        (after_a_stop(Origin.BACKSTOP), ["cp", "w"]),
        (with_stop(after_a_stop(), NOON, seen()), ["cp", "w"]),  # stopped again during preflight
    ],
)
def test_which_pools_stay_stopped_once_a_run_has_passed_preflight(record, left):
    assert stopped_names(record_passed_preflight(polled(workflowUid="earlier"), record)) == left


def test_a_run_that_has_recorded_no_request_ends_no_stop():
    assert stopped_names(record_passed_preflight(polled(workflowUid="other"), after_a_stop())) == ["cp", "w"]


@pytest.mark.parametrize(
    ("record", "arguments", "is_bound"),
    [
        (after_a_stop(), {}, False),
        (after_a_stop(is_repair=True), {"repair": "true"}, False),
        (after_a_stop(is_repair=True), {"repairMachines": "w-1"}, True),
        (after_a_stop(Origin.TRIGGER), {}, True),
        (after_a_stop(Origin.BACKSTOP), {}, True),
    ],
)
def test_which_runs_a_stop_binds(record, arguments, is_bound):
    assert (stop_binding(record, polled(workflowUid="earlier", **arguments).parameters) == record.stop) is is_bound


@pytest.mark.parametrize(
    ("template", "edits", "changed", "is_stopped"),
    [
        ("b", 1, -10, False),
        ("b", 1, -90, True),
        ("b", 2, -10, True),
        ("a", 1, -10, True),
        ("b", 1, 10, True),
        ("b", 1, 0, False),
    ],
)
def test_a_stop_that_is_noticed_late_spares_only_a_spec_that_is_certainly_newer(template, edits, changed, is_stopped):
    generation = seen().pools[1].generation + edits
    state = with_workers(seen(template=template), generation=generation, spec_changed_at=after(changed))
    assert ("w" in stopped_names(with_stop(recorded(None), after(-60), state), state)) is is_stopped


def test_the_templates_that_a_pending_upgrade_rotates_are_no_new_spec():
    state = seen(topology=Topology("v1.36.0", "", frozenset("w"), ""))
    record = with_stop(recorded(), NOON, with_workers(state, version="v1.35.0", pending_upgrade_message="pending"))
    upgraded = with_workers(state, version="v1.36.0", template_fingerprint="rotated")
    record = with_current_specs(record, upgraded)
    assert "w" in stopped_names(record, upgraded)
    assert "w" not in stopped_names(record, with_workers(upgraded, template_fingerprint="committed"))


def test_only_the_latest_stopped_specs_are_kept():
    record = recorded()
    for number in range(12):
        record = with_stop(record, NOON, seen(template=str(number)))
    held = [number for number in range(13) if "w" in stopped_names(record, seen(template=str(number)))]
    assert held == list(range(1, 12))


@pytest.mark.parametrize(("ending", "is_stopped"), [(None, True), (Ending.SUCCEEDED, False)])
def test_a_spec_that_the_stopped_run_had_finished_is_stopped_again(ending, is_stopped):
    record = with_current_specs(with_stop(recorded(ending), NOON, seen("cp-1")), seen(template="b"))
    assert ("w" in stopped_names(record)) is is_stopped


@pytest.mark.parametrize(("config", "is_stopped"), [("bad", True), ("good", False)])
def test_an_earlier_spec_is_compared_across_api_versions(config, is_stopped):
    def state(version, config):
        return with_workers(seen(), spec_parts={f"config/{version}": config})

    record = with_current_specs(with_stop(recorded(), NOON, state("v1beta1", "bad")), state("v1beta1", "old"))
    assert ("w" in stopped_names(record, state("v1beta2", config))) is is_stopped


@pytest.mark.parametrize(
    ("state", "has_key", "left"),
    [
        (seen("cp-1"), "true", []),
        (seen("cp-1"), "false", ["w"]),
        (seen(), "true", ["w"]),
        (seen("cp-1", paused=True), "true", ["w"]),
        (with_workers(seen("cp-1"), paused_object_names=("MachineSet w-a",)), "true", ["w"]),
        (with_workers(seen("cp-1"), pending_upgrade_message="pending"), "true", ["w"]),
        (with_workers(seen("cp-1"), unknown_state_reasons=("generation 3 is not observed",)), "true", ["w"]),
    ],
)
def test_with_the_key_a_run_also_ends_the_stop_of_a_scope_in_which_nothing_waits(state, has_key, left):
    record = replace(recorded(None, scope=CP), stop=with_stop(recorded(), NOON).stop)
    poll = polled(state, workflowUid="earlier", scope=CP, stopUntilSubmit=has_key)
    assert stopped_names(record_passed_preflight(poll, record)) == left


def test_a_pool_that_is_missing_during_a_restore_stays_stopped():
    without_workers = replace(seen(), pools=seen().pools_in_scope(Scope.CONTROL_PLANE))
    assert stopped_names(with_current_specs(after_a_stop(), without_workers)) == ["cp", "w"]


def test_kubeadm_fields_that_outdate_no_machine_are_no_new_spec():
    config = {"files": [{"path": "/a"}]}
    in_place = {"clusterConfiguration": {"dns": {"imageTag": "v2"}}, "joinConfiguration": {"discovery": {"file": "x"}}}
    assert kubeadm_config_hash(config | in_place) == kubeadm_config_hash(config)
    assert kubeadm_config_hash({"files": [{"path": "/b"}]}) != kubeadm_config_hash(config)
    assert in_place["clusterConfiguration"]["dns"]


@pytest.mark.parametrize(
    ("config_format", "policy", "is_same"),
    [("cloud-config", "IfNotPresent", True), ("ignition", "IfNotPresent", False), ("cloud-config", "Always", False)],
)
def test_kubeadm_defaults_that_are_written_out_are_no_new_spec(config_format, policy, is_same):
    node = {"nodeRegistration": {"imagePullPolicy": policy}}
    config = {"format": config_format, "initConfiguration": node, "joinConfiguration": node}
    assert (kubeadm_config_hash(config) == kubeadm_config_hash({})) is is_same


def test_a_stop_without_a_request_holds_every_pool():
    assert stopped_names(with_stop(RequestRecord(), NOON, seen())) == ["cp", "w"]


def test_the_stop_of_an_earlier_release_outlasts_the_next_request():
    assert stopped_names(with_request(recorded(Ending.STOPPED), seen(), None)) == ["cp", "w"]


def test_a_stop_at_any_spec_ends_for_one_scope_only():
    assert stopped_names(without_stop(with_stop(recorded(), NOON), seen(), CP)) == ["w"]


def test_a_stop_holds_the_removal_of_a_surplus_control_plane_machine():
    poll = make_poll(cp="new new new new")
    assert [pool.scope for pool in held_pools(poll, with_stop(recorded(), NOON))] == [CP]


@pytest.mark.parametrize(("reasons", "is_all_stopped"), [((), True), (("generation 3 is not observed",), False)])
def test_a_spec_that_its_controller_has_not_seen_may_be_work(reasons, is_all_stopped):
    state = seen("w-1")
    record = without_stop(with_stop(recorded(), NOON, state), state, CP)
    control_plane, workers = state.pools
    state = replace(state, pools=(replace(control_plane, unknown_state_reasons=reasons), workers))
    assert is_all_work_stopped(polled(state), record) is is_all_stopped


def test_a_stopped_control_plane_is_named_with_the_pools_that_wait_for_it():
    record = without_stop(with_stop(recorded(), NOON, seen()), seen(), WORKERS)
    assert describe_stop(polled(), record) == (
        "the rollout of TalosControlPlane homelab-cp was stopped at 2026-01-01 12:00 UTC; "
        "MachineDeployment homelab-workers must wait for the control plane"
    )
