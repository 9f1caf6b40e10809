"""`LeaseSession`: the state that a step stores in the Lease, how the next pod resumes it, and how failures are
reported.
"""

import io
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

import pytest

from guards.core.checkpoint import extract_persisted_state, with_values
from guards.core.lease_state import MAX_SENTENCE_BYTES, Action, ActionState, LastRun, LeaseState, RemediationRecord
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW, Kind
from guards.kube.errors import Conflict, Forbidden, KubeError, Malformed, Unreachable
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.runner.session import LeaseSession, release_lease
from guards.simulator import faults
from guards.simulator.simulation import Simulation
from tests.support.core.builders import down, machine, make_run_state, old, pool, snapshot
from tests.support.messages import says
from tests.support.remediation.bench import LEASE_NAME, RUN, UID, Bench
from tests.support.remediation.leases import OTHER, held_by_another
from tests.support.simulator import extra_faults

WORKERS, CONTROL_PLANE = Scope.WORKERS, Scope.CONTROL_PLANE


@dataclass
class Pod:
    """A pod of one step with its own LeaseSession. Its Lease writes are counted and can be made to fail."""

    bench: Bench = field(default_factory=Bench)
    step: Scope = WORKERS
    error: Callable[[float], KubeError | None] = lambda seconds: None
    """A function that returns the error for a Lease write at a given simulated second, or None."""
    writes: int = 0
    asked: list[Kind] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.said = io.StringIO()
        self.session = LeaseSession(self, self.world, Journal(self.said), self.parameters, self.step)  # type: ignore[arg-type]

    @property
    def world(self) -> Simulation:
        return self.bench.simulation

    @property
    def parameters(self) -> Parameters:
        return self.bench.settings(scope="all")

    def __getattr__(self, name: str) -> Any:
        return getattr(self.bench.simulation, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Any:
        self.asked.append(kind)
        return self.world.get(kind, namespace, name)

    def create(self, kind: Kind, namespace: str, body: Any) -> Any:
        if error := self.error(self.world.engine.elapsed_seconds):
            raise error
        return self.world.create(kind, namespace, body)

    def update(self, kind: Kind, namespace: str, body: Any) -> Any:
        if error := self.error(self.world.engine.elapsed_seconds):
            raise error
        self.writes += 1
        return self.world.update(kind, namespace, body)

    def poll(self, *machines: Any) -> Snapshot:
        return snapshot(*machines, at=self.world.now())

    def begin(self) -> RunState:
        return self.session.begin(self.poll())

    def keep(self, run_state: RunState, *machines: Any) -> RunState:
        poll = self.poll(*machines)
        seen = build_poll(run_state, poll, self.parameters)
        self.session.renew_and_store(seen)
        return seen.run_state

    def knowing(self, run_state: RunState, seen: Snapshot | None = None) -> Poll:
        return Poll(seen or self.poll(), run_state, self.parameters)

    @property
    def lines(self) -> list[str]:
        return [line for line in self.said.getvalue().splitlines() if "the Lease:" in line]


def first_pod(minutes: float = 10, **known: Any) -> tuple[Pod, RunState]:
    """Return a simulated pod that has supervised the rollout for `minutes`, and its run state.

    `known` overrides fields of the stored LeaseState.
    """
    pod = Pod()
    run_state = pod.keep(pod.begin(), down("w-1"))
    pod.world.advance(60 * minutes)
    run_state = pod.keep(run_state, down("w-1"))
    if known:
        pod.session.lock.write(replace(pod.session.lock.lease_state, **known))
    return pod, run_state


def outcome(pod: Pod, exit: int | None, run: str = UID) -> LastRun:
    return LastRun(run, RUN, {}, exit, "x", pod.world.now())


# begin


def test_new_run_starts_with_empty_run_state() -> None:
    pod = Pod()
    assert pod.session.not_held_reason == "the Lease is not held"
    assert pod.begin() == make_run_state(started_at=pod.world.now(), lacks_last_copies=True)  # there was no Lease
    assert pod.session.not_held_reason is None


def test_next_pod_resumes_persisted_run_state() -> None:
    pod, run_state = first_pod()
    assert Pod(pod.bench).begin() == extract_persisted_state(run_state)


def test_next_step_keeps_the_stored_run_state_but_starts_a_new_progress_timeout() -> None:
    pod, run_state = first_pod()
    pod.world.advance(60)
    taken = Pod(pod.bench, CONTROL_PLANE).begin()
    assert taken.failures.down_since == run_state.failures.down_since
    assert (
        taken.progress.last_progress_by_scope[CONTROL_PLANE].description,
        taken.progress.last_progress_by_scope[CONTROL_PLANE].at,
    ) == (
        "waiting for control-plane began",
        pod.world.now(),
    )
    assert taken.progress.last_progress_by_scope[WORKERS] == run_state.progress.last_progress_by_scope[WORKERS]


@pytest.mark.parametrize(
    ("run", "exit", "goes_on"),
    [(UID, None, True), (UID, 3, False), (UID, 0, False), ("uid-2", 3, True)],
    ids=["it did not say", "it was refused", "it was done", "another run's"],
)
def test_run_state_is_reset_when_a_run_that_had_already_ended_is_restarted_with_argo_retry(
    run: str, exit: int | None, goes_on: bool
) -> None:
    """Check that the run state is reset after `argo retry` of a step that had already ended."""
    pod, _ = first_pod()
    known = outcome(pod, exit, run)
    pod.session.lock.write(replace(pod.session.lock.lease_state, last_run=known))
    assert (Pod(pod.bench).begin() != RunState(started_at=pod.world.now())) is goes_on


def test_run_state_of_another_run_is_not_resumed() -> None:
    pod, _ = first_pod(saved_by_run_uid="uid-2")
    assert Pod(pod.bench).begin() == RunState(started_at=pod.world.now())


def test_new_pod_discards_the_run_state_saved_in_the_lease_if_the_lease_has_no_renew_time() -> None:
    pod, _ = first_pod()
    faults.edit_lease(pod.world, LEASE_NAME, renewTime=None)
    assert Pod(pod.bench).begin() == RunState(started_at=pod.world.now(), has_lost_state=True)


def test_later_pod_of_a_run_does_not_recreate_a_deleted_lease() -> None:
    bench = Bench()
    bench.again()
    later = Pod(bench)
    assert later.begin() == RunState(started_at=later.world.now())
    assert says(later.session.not_held_reason, LEASE_NAME, "deleted")
    assert later.world.find("Lease", LEASE_NAME) is None


def test_failed_lease_acquisition_is_explained_and_retried() -> None:
    pod = Pod(error=failing(Unreachable("connection reset"), 10, 0))
    run_state = pod.begin()
    assert says(pod.session.not_held_reason, "connection reset", "suspended")
    pod.world.advance(15)
    pod.keep(run_state)
    assert pod.session.not_held_reason is None


# keep


@pytest.mark.thorough
def test_lease_is_written_every_15_seconds_and_immediately_on_state_change() -> None:
    pod = Pod()
    run_state = pod.keep(pod.begin())
    written = pod.writes
    for _ in range(14):
        pod.world.advance(1)
        run_state = pod.keep(run_state)
    assert pod.writes == written, "nothing new"
    pod.world.advance(1)
    run_state = pod.keep(run_state)
    assert pod.writes == written + 1, "renewed"
    pod.world.advance(1)
    pod.keep(run_state, down("w-1"), machine("w-2"), machine("w-3"))
    assert pod.writes == written + 2, "a machine is down"


def test_renewing_the_lease_makes_no_api_request_for_the_workflow_object() -> None:
    """Check that renewing the Lease does not read the Workflow, which is needed only to tell whether a pod without the
    Lease is the run's first.
    """
    pod, run_state = first_pod()
    pod.asked.clear()
    pod.world.advance(15)
    pod.keep(run_state)
    assert WORKFLOW not in pod.asked


def test_lease_held_by_another_run_is_logged_once() -> None:
    bench = Bench()
    held_by_another(bench.simulation)
    pod = Pod(bench)
    run_state = pod.begin()
    for _ in range(5):
        pod.world.advance(20)
        run_state = pod.keep(run_state)
    (line,) = pod.lines
    assert says(line, "argo/other", "running", "suspended")
    assert "argo/other, which is running" in pod.session.not_held_reason
    assert OTHER in pod.world.get(LEASE, "default", LEASE_NAME)["spec"]["holderIdentity"]


@pytest.mark.thorough
def test_both_the_current_and_the_next_pod_log_that_the_run_state_was_too_large_for_the_lease() -> None:
    pod = Pod()
    run_state = with_values(pod.begin(), unavailable_uids=frozenset(f"uid-{n:08}" for n in range(9_000)))
    assert pod.session.store(pod.session.build_lease_state(pod.knowing(run_state)))
    assert "too large to persist" in pod.lines[0]
    later = Pod(pod.bench)
    assert later.begin().has_lost_state
    assert "too large" in later.lines[0]
    assert not first_pod()[0].lines, "what fits is not worth a word"


def test_summary_lists_only_remediation_actions_of_this_run() -> None:
    pod, _ = first_pod()
    assert pod.session.remediation_summary() == ""
    mine = RemediationRecord(Action.REBOOT, "w-1", "uid-w-1", pod.world.now(), UID, "p", 1, ActionState.PROVEN)
    acts = (
        mine,
        replace(mine, machine_name="w-2", machine_uid="uid-w-2", run_uid="uid-2"),
        replace(mine, action=Action.DELETE),
    )
    pod.session.lock.write(LeaseState(remediations=acts))
    assert pod.session.remediation_summary() == f"this run did: {mine}, {acts[2]}"


def test_remediation_record_is_dropped_only_after_its_machine_has_been_absent_for_three_polls() -> None:
    """Check that Lease renewals do not count towards the three polls over 30 s for which a machine must be absent
    before its remediation record is pruned.
    """
    pod, run_state = first_pod()
    old = pod.world.now() - timedelta(days=2)
    act = RemediationRecord(Action.REBOOT, "w-9", "uid-w-9", old, "run-0", "p", 0, ActionState.PROVEN)
    pod.session.lock.write(LeaseState(remediations=(act,)))
    pod.world.advance(15)
    for _ in range(2):
        poll = pod.poll()
        for _ in range(3):
            pod.session.renew_and_store(pod.knowing(run_state, poll))
        pod.world.advance(40)
    assert pod.session.build_lease_state(pod.knowing(run_state, poll)).remediations == (act,)
    poll = pod.poll()
    pod.session.renew_and_store(pod.knowing(run_state, poll))
    assert pod.session.build_lease_state(pod.knowing(run_state, poll)).remediations == ()


# the end of a step


def finished(pod: Pod, exit: Exit, *pools: Any) -> tuple[str, int | None, str]:
    """Finish the step, and return the status message suffix with the stored exit code and message."""
    run_state, poll = pod.begin(), pod.poll()
    poll = replace(poll, pools=pools or poll.pools)
    added = pod.session.finish(pod.knowing(run_state, poll), Result(exit, "as its step says"))
    kept = Pod(pod.bench).session.lock.read_without_acquiring()[0].last_run
    assert kept is not None
    return added, kept.exit, kept.message


SILENT = "it did not say how it ended"


@pytest.mark.parametrize(
    ("step", "exit", "pools", "stored"),
    [
        (WORKERS, Exit.DONE, (), (0, "as its step says")),
        (CONTROL_PLANE, Exit.DONE, (), (None, SILENT)),
        (CONTROL_PLANE, Exit.DONE, (pool(CONTROL_PLANE),), (0, "as its step says")),
        (CONTROL_PLANE, Exit.REFUSED, (), (3, "as its step says")),
        (WORKERS, Exit.TIMED_OUT, (), (4, "as its step says")),
    ],
    ids=["last step", "first of two", "there are no workers", "refused at once", "timed out"],
)
def test_step_that_ends_the_run_writes_the_runs_result_to_the_lease(
    step: Scope, exit: Exit, pools: tuple[Any, ...], stored: tuple[int | None, str]
) -> None:
    assert finished(Pod(step=step), exit, *pools) == ("", *stored)


def test_step_tries_again_to_acquire_the_lease_before_it_exits_so_that_it_can_save_its_result() -> None:
    pod = Pod(error=failing(Unreachable("reset"), 10, 0))
    run_state = pod.begin()
    pod.world.advance(11)
    assert pod.session.finish(pod.knowing(run_state), Result(Exit.REFUSED, "two machines are down")) == ""
    kept = Pod(pod.bench).session.lock.read_without_acquiring()[0].last_run
    assert kept is not None
    assert kept.exit == 3


def test_step_retries_storing_its_result_in_the_lease_for_two_minutes_and_then_reports_the_failure() -> None:
    pod, run_state = first_pod()
    began = pod.world.engine.elapsed_seconds
    pod.error = failing(Unreachable("reset"), 600, began)
    added = pod.session.finish(pod.knowing(run_state), Result(Exit.REFUSED, "two machines are down"))
    assert says(added, "Lease", "2m")
    assert pod.world.engine.elapsed_seconds - began == 120


def test_step_that_lost_the_lease_finishes_without_writing_its_result() -> None:
    pod, run_state = first_pod()
    faults.edit_lease(pod.world, LEASE_NAME, holderIdentity=OTHER)
    pod.world.advance(20)
    pod.keep(run_state)
    assert pod.session.finish(pod.knowing(run_state), Result(Exit.REFUSED, "two machines are down")) == ""
    assert pod.world.get(LEASE, "default", LEASE_NAME)["spec"]["holderIdentity"] == OTHER


def test_storing_a_steps_result_keeps_remediation_records_written_by_another_process() -> None:
    pod, run_state = first_pod()
    other = Pod(pod.bench)
    other.begin()
    act = RemediationRecord(Action.REBOOT, "w-1", "uid-w-1", pod.world.now(), UID, "p", 1, ActionState.SENT)
    other.session.lock.write(LeaseState(remediations=(act,)))
    assert pod.session.finish(pod.knowing(run_state), Result(Exit.REFUSED, "x")) == ""
    assert Pod(pod.bench).session.lock.read_without_acquiring()[0].remediations == (act,)


# the end of the run


def ended(pod: Pod, exit: Exit = Exit.REFUSED, sentence: str = "two machines are down") -> str:
    return release_lease(pod, pod.world, pod.parameters, Result(exit, sentence))  # type: ignore[arg-type]


def failing(error: KubeError, seconds: float, since: float) -> Callable[[float], KubeError | None]:
    return lambda now: error if now < since + seconds else None


@pytest.mark.parametrize("error", [Unreachable("reset"), Conflict("changed")], ids=["unreachable", "conflict"])
@pytest.mark.parametrize(("seconds", "stored"), [(0, True), (119, True), (121, False)])
@pytest.mark.thorough
def test_lease_release_is_retried_for_two_minutes(error: KubeError, seconds: float, stored: bool) -> None:
    pod, _ = first_pod()
    began = pod.world.engine.elapsed_seconds
    pod.error = failing(error, seconds, began)
    said = ended(pod)
    assert said == "" if stored else str(error) in said
    assert pod.world.engine.elapsed_seconds - began <= 120
    assert (pod.world.get(LEASE, "default", LEASE_NAME)["spec"]["holderIdentity"] == "") is stored


def test_lease_release_is_not_retried_on_permanent_error() -> None:
    pod, _ = first_pod()
    began = pod.world.engine.elapsed_seconds
    pod.error = failing(Malformed("spec is a list"), 10, began)
    assert says(ended(pod), "Lease", "spec is a list")
    assert pod.world.engine.elapsed_seconds == began


def test_report_step_silently_ignores_a_missing_permission_to_release_the_lease() -> None:
    pod, _ = first_pod()
    pod.error = failing(Forbidden("may not get leases"), 10, pod.world.engine.elapsed_seconds)
    assert ended(pod) == "", "the Cluster does not exist, say: what the run itself said is enough"


@pytest.mark.parametrize(("exit", "kept"), [(Exit.TIMED_OUT, 4), (Exit.BUG, None)])
def test_report_step_stores_the_runs_outcome_in_the_lease(exit: Exit, kept: int | None) -> None:
    pod, _ = first_pod()
    assert ended(pod, exit, "x" * 5_000) == ""
    found = Pod(pod.bench).session.lock.read_without_acquiring()[0].last_run
    assert found is not None
    assert found.exit == kept
    assert len(found.message.encode()) == (MAX_SENTENCE_BYTES if kept else len(SILENT))
    assert (found.run_uid, found.workflow_name) == (UID, RUN)


@pytest.mark.parametrize(("ill", "followed"), [((), {}), (("w-1", "w-2"), {"uid-control-plane": 1, "uid-workers": 2})])
def test_run_that_failed_only_because_replicas_changed_does_not_block_the_next_run(
    ill: tuple[str, ...], followed: dict[str, int]
) -> None:
    """Check that a run that failed because `replicas` changed records no pool generations, so the next run needs no
    acknowledgement, unless too many machines were down.
    """
    pod = Pod()
    run_state = pod.keep(pod.begin(), old("w-1"), old("w-2"), old("w-3"))
    pod.world.advance(10)
    pools = (pool(), pool(WORKERS, replicas=4, generation=2))
    machines = [down(name) if name in ill else old(name) for name in ("w-1", "w-2", "w-3")]
    poll = build_poll(run_state, replace(pod.poll(*machines), pools=pools), pod.parameters)
    pod.session.finish(poll, Result(Exit.REFUSED, "replicas changed"))
    ended = pod.session.lock.lease_state.last_run
    assert ended is not None
    assert ended.pool_generations == followed


def test_later_pod_of_a_run_does_not_recreate_the_lease_if_it_was_deleted() -> None:
    pod = Pod(first_pod()[0].bench)
    extra_faults.drop_lease(pod.world, LEASE_NAME)
    pod.session.reacquire()
    assert f"Lease {LEASE_NAME} was deleted" in pod.lines[0]
    assert pod.world.find("Lease", LEASE_NAME) is None


def test_lease_keeps_an_earlier_runs_failure_if_the_new_run_covers_different_pools() -> None:
    pod, run_state = first_pod()
    bad = replace(outcome(pod, 3, "uid-2"), pool_generations={"uid-of-another-pool": 1})
    pod.session.lock.write(LeaseState(last_run=bad))
    kept = pod.session.build_lease_state(pod.knowing(run_state)).last_run
    assert kept is not None
    assert kept.earlier_failed_run == bad


def test_replacement_duration_is_stored_in_lease() -> None:
    pod = Pod()
    new = (machine(f"w-{n}", created_at=pod.world.now() + timedelta(minutes=n)) for n in (1, 2, 3))
    pod.keep(pod.begin(), *new)
    assert [each.replacement_duration for each in pod.session.lock.lease_state.durations_by_pool.values()] == [
        timedelta(minutes=1)
    ]
