"""Which pools a stop holds, and which run ends it."""

from dataclasses import replace

import pytest

from guards.core.observations import WorkflowState
from guards.core.request_record import Ending, Origin, RequestRecord, Stop, machine_spec_of, with_request
from guards.core.requests.admission import with_ending
from guards.core.requests.limits import with_limits
from guards.core.stops.beginning import with_stop
from guards.core.stops.ending import record_passed_preflight, without_stop, without_stop_of
from guards.core.stops.pools import (
    describe_stop,
    has_lasting_effect,
    is_all_work_stopped,
    stopped_pools,
    stopped_pools_with_work,
)
from guards.core.stops.runs import binding_stop
from guards.kube.capi.fingerprints import kubeadm_config_hash
from guards.parameters import Scope
from tests.support.core.builders import CP, NOON, WORKERS, after, pool
from tests.support.core.requests import polled, recorded, seen
from tests.support.gate.polls import OLD, make_poll, with_machine


def stopped_names(record, state=None):
    return ["cp" if each.scope is CP else "w" for each in stopped_pools(record, state or seen())]


def with_workers(state, **changes):
    control_plane, workers = state.pools
    return replace(state, pools=(control_plane, replace(workers, **changes)))


def after_a_stop(origin=Origin.PERSON, **request):
    """Return the record of a run that has begun since both pools were stopped."""
    return replace(recorded(None, origin, **request), stop=with_stop(recorded(), NOON).stop)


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
        (with_stop(after_a_stop(), NOON), ["cp", "w"]),  # stopped again during preflight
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
        (after_a_stop(is_repair=True), {"replaceMachine": "w-1"}, False),
        (after_a_stop(Origin.TRIGGER), {}, True),
        (after_a_stop(Origin.BACKSTOP), {}, True),
    ],
)
def test_which_runs_a_stop_binds(record, arguments, is_bound):
    assert (binding_stop(record, polled(workflowUid="earlier", **arguments).parameters) == record.stop) is is_bound


@pytest.mark.parametrize(
    ("state", "left"),
    [
        (seen("cp-1"), []),
        (seen(), ["w"]),
        (seen("cp-1", paused=True), ["w"]),
        (with_machine(polled(seen("cp-1")), "w-2", paused=True).snapshot, ["w"]),
        (with_workers(seen("cp-1"), paused_object_names=("MachineSet w-a",)), ["w"]),
        (with_workers(seen("cp-1"), pending_upgrade_message="pending"), ["w"]),
        (with_workers(seen("cp-1"), unknown_state_reasons=("generation 3 is not observed",)), ["w"]),
    ],
)
def test_a_run_also_ends_the_stop_of_a_scope_in_which_nothing_waits(state, left):
    record = replace(recorded(None, scope=CP), stop=with_stop(recorded(), NOON).stop)
    poll = polled(state, workflowUid="earlier", scope=CP)
    assert stopped_names(record_passed_preflight(poll, record)) == left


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


def test_a_stop_holds_a_pool_at_any_spec_and_under_any_name():
    state = with_workers(seen(template="b", generation=9), name="added", version="v1.99.0")
    assert stopped_names(with_stop(recorded(), NOON), state) == ["cp", "w"]


def test_a_stop_without_a_request_holds_every_pool():
    assert stopped_names(with_stop(RequestRecord(), NOON)) == ["cp", "w"]


def test_a_stop_outlasts_the_next_request():
    assert stopped_names(with_request(recorded(Ending.STOPPED), seen(), None)) == ["cp", "w"]


def test_a_stop_ends_for_one_scope_only():
    assert stopped_names(without_stop(with_stop(recorded(), NOON), CP)) == ["w"]


def test_a_stop_holds_the_removal_of_a_surplus_control_plane_machine():
    poll = make_poll(cp="new new new new")
    assert [each.scope for each in stopped_pools_with_work(poll, with_stop(recorded(), NOON))] == [CP]


@pytest.mark.parametrize(("reasons", "is_all_stopped"), [((), True), (("generation 3 is not observed",), False)])
def test_a_spec_that_its_controller_has_not_seen_may_be_work(reasons, is_all_stopped):
    state = seen("w-1")
    record = without_stop(with_stop(recorded(), NOON), CP)
    control_plane, workers = state.pools
    state = replace(state, pools=(replace(control_plane, unknown_state_reasons=reasons), workers))
    assert is_all_work_stopped(polled(state), record) is is_all_stopped


def test_a_stopped_control_plane_is_named_with_the_pools_that_wait_for_it():
    record = without_stop(with_stop(recorded(), NOON), WORKERS)
    assert describe_stop(polled(), record) == (
        "the rollout of TalosControlPlane homelab-cp was stopped at 2026-01-01 12:00 UTC; "
        "MachineDeployment homelab-workers must wait for the control plane"
    )


@pytest.mark.parametrize(
    ("record", "run", "is_a_persons"),
    [
        (after_a_stop(), "earlier", True),
        (after_a_stop(), "another", False),
        (RequestRecord(), "earlier", False),
        (RequestRecord(), "", True),
    ],
    ids=["recorded", "overwritten", "lost", "planned"],
)
def test_run_without_a_recorded_request_is_not_a_persons(record, run, is_a_persons):
    assert with_limits(WorkflowState(), record, polled(workflowUid=run).parameters).is_automatic is not is_a_persons


def test_run_knows_the_recorded_stop_its_submission_and_whether_it_leaves_the_workers():
    record = after_a_stop(Origin.TRIGGER, scope=CP)
    state = with_limits(WorkflowState(), record, polled(workflowUid="earlier").parameters)
    assert (state.recorded_stop, state.binding_stop) == (record.stop, record.stop)
    assert (state.submitted_at, state.leaves_workers) == (NOON, True)


@pytest.mark.parametrize(
    ("enforce", "ending", "lasts"), [(True, Ending.STOPPED, True), (False, Ending.STOPPED, False), (True, None, False)]
)
def test_a_stop_lasts_only_with_the_gate(enforce, ending, lasts):
    assert has_lasting_effect(polled(enforce=enforce), recorded(ending)) is lasts


@pytest.mark.parametrize(
    ("run", "ending", "stops"),
    [("earlier", None, True), ("earlier", Ending.SUCCEEDED, False), ("another", None, False)],
)
def test_a_stop_from_before_the_recorded_one_counts_only_for_the_active_run(run, ending, stops):
    record = with_ending(replace(recorded(ending), stopped_at=NOON), run, Ending.STOPPED, after(-60))
    assert (stopped_names(record), record.stopped_at) == (["cp", "w"] if stops else [], NOON)


def test_rollout_after_is_a_part_of_the_machines_spec():
    assert machine_spec_of(pool(CP, rollout_after=NOON)) != machine_spec_of(pool(CP))


THREE_POOLS = make_poll(cp=OLD, w=OLD, x=OLD, workflowUid="earlier")


def held_names(record):
    return [each.name for each in stopped_pools(record, THREE_POOLS.snapshot)]


@pytest.mark.parametrize(
    ("names", "held", "left"),
    [(("w",), ["cp", "x"], ("x",)), (("control-plane", "x"), ["w"], ("w",)), ((), [], ())],
)
def test_a_run_of_named_pools_releases_only_those(names, held, left):
    record = record_passed_preflight(THREE_POOLS, replace(after_a_stop(pool_names=names), left_pool_names=("w", "x")))
    assert (held_names(record), record.left_pool_names) == (held, left)


def test_a_pool_is_released_once_and_for_as_long_as_the_stop_of_the_workers_lasts():
    _, workers, _ = THREE_POOLS.snapshot.pools
    record = without_stop_of(after_a_stop(), workers)
    assert without_stop_of(record, workers) == record
    assert held_names(without_stop(record, CP)) == ["x"]
    assert without_stop(record, Scope.ALL).stop == Stop()


def test_a_run_of_the_workers_ends_the_stop_also_for_pools_that_are_added_later():
    assert record_passed_preflight(THREE_POOLS, after_a_stop(scope=WORKERS)).stop == Stop((CP,))


@pytest.mark.parametrize(("origin", "names"), [(Origin.TRIGGER, ("x",)), (Origin.PERSON, ())])
def test_pools_that_a_person_has_left_out_bind_no_run_of_a_person(origin, names):
    record = replace(after_a_stop(origin), left_pool_names=("x",))
    assert with_limits(WorkflowState(), record, THREE_POOLS.parameters).left_pool_names == names


@pytest.mark.parametrize(
    ("origin", "is_repair", "names"),
    [(Origin.TRIGGER, False, ("x",)), (Origin.PERSON, True, ("x",)), (Origin.PERSON, False, ())],
)
def test_only_a_persons_ordinary_run_advises_a_run_of_the_pools_that_were_left_out(origin, is_repair, names):
    record = replace(after_a_stop(origin, is_repair=is_repair), left_pool_names=("x",))
    assert with_limits(WorkflowState(), record, THREE_POOLS.parameters).unadvised_pool_names == names


@pytest.mark.parametrize("names", [("x",), ()])
def test_every_run_knows_whether_the_rollout_goes_pool_by_pool(names):
    record = replace(after_a_stop(), left_pool_names=names)
    assert with_limits(WorkflowState(), record, THREE_POOLS.parameters).has_left_pools is bool(names)


def test_a_stop_is_over_once_every_pool_has_been_named():
    record = after_a_stop(pool_names=("control-plane", "w", "x"))
    assert record_passed_preflight(THREE_POOLS, record).stop == Stop()
