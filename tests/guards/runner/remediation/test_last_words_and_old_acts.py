"""Writing the run's outcome is retried, and a remediation record survives a brief absence of its machine."""

import copy
import json
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import LEASE
from guards.kube.errors import Unreachable
from guards.output.journal import Journal
from guards.parameters import Scope
from guards.runner.session import LeaseSession, NoOpLeaseSession
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import Simulation
from guards.steps import Environment, run_step
from tests.guards.runner.remediation.interposed import Counter, Interposed
from tests.support.core.builders import NOON, after, machine, parameters, pool, snapshot
from tests.support.core.builders import WORKERS as WORKER_SCOPE
from tests.support.remediation.bench import LEASE_NAME, MINUTE, RUN, UID, Bench, next_run
from tests.support.remediation.leases import put_lease, stored
from tests.support.simulator import extra_faults

FAILS_AT = 10 * MINUTE
"""The time at which a second worker goes down, causing an immediate budget violation."""


class Flaky(Interposed):
    """A client proxy whose Lease writes fail for `seconds`, starting just before the budget violation."""

    seconds = 0.0

    def __getattr__(self, name: str) -> Any:
        found = super().__getattr__(name)
        return self._failing(found) if name == "update" else found

    def _failing(self, update: Callable[..., Any]) -> Callable[..., Any]:
        def updated(kind: Any, namespace: str, body: Any) -> Any:
            since = self._door.engine.elapsed_seconds - FAILS_AT
            if kind is LEASE and -1 <= since <= self.seconds:
                raise Unreachable("the management API did not answer: connection reset")
            return update(kind, namespace, body)

        return updated


def breached(seconds: float) -> tuple[Bench, Result]:
    bench = Bench(parameters={"maxRemediations": "0"}).roll()
    world = bench.simulation
    world.at(FAILS_AT, lambda: [faults.not_ready(world, f"{WORKERS}-{n}") for n in (3, 4)])
    door = type("FlakyFor", (Flaky,), {"seconds": seconds})(world, Counter())
    bench.world = lambda: Environment(door, door, Journal(bench.said), bench.talos)  # type: ignore[method-assign]
    return bench, bench.run()


def outcome(world: Simulation) -> dict[str, Any]:
    return dict(json.loads(stored(world).get("capi-rollout/outcome", "{}")))


@pytest.mark.thorough
@pytest.mark.parametrize("seconds", [0, 30, 100])
def test_writing_the_runs_result_to_the_lease_is_retried_until_it_succeeds(seconds: float) -> None:
    bench, ending = breached(seconds)
    assert ending.exit is Exit.REFUSED
    assert "[G2]" in ending.sentence
    kept = outcome(bench.simulation)
    assert (kept["exit"], kept["run"]) == (3, UID)
    assert bench.simulation.engine.elapsed_seconds <= FAILS_AT + seconds + 60


@pytest.mark.thorough
def test_report_step_writes_the_run_result_to_the_lease_if_the_rollout_step_could_not() -> None:
    bench, ending = breached(600)
    world = bench.simulation
    assert ending.exit is Exit.REFUSED, "the verdict stays what it was"
    assert "[G2]" in ending.sentence
    assert 110 <= world.engine.elapsed_seconds - FAILS_AT <= 200
    assert outcome(world).get("exit") != 3
    assert "Lease" in ending.sentence
    world.advance(700)
    reported(bench)
    assert outcome(world)["exit"] == 3
    again = next_run(bench, "another-run")
    assert again.run().exit is Exit.REFUSED
    assert "[last-run]" in again.text


def reported(bench: Bench) -> Result:
    """Mark the step as failed with exit code 3, and run the exit hook."""
    times = {"startedAt": "2026-01-05T00:00:00Z"}
    message = "main: Error (exit code 3): 2 machines are not Ready [G2]"
    rows = {
        "retry": {"type": "Retry", "templateName": "workers", "phase": "Failed", "name": "r.workers", **times},
        "pod": {"type": "Pod", "templateName": "workers", "phase": "Failed", "message": message,
                "name": "r.workers(0)", **times},
    }  # fmt: skip
    bench.simulation.put_workflow(RUN, UID, nodes=rows)
    return run_step("report", bench.world(), bench.settings())


@pytest.mark.thorough
def test_report_step_does_not_write_to_a_lease_held_by_another_run() -> None:
    bench, _ = breached(600)
    world = bench.simulation
    world.advance(700)
    world.put_workflow("other", "uid-2")
    faults.edit_lease(world, LEASE_NAME, holderIdentity="argo/other/uid-2")
    reported(bench)
    assert world.get(LEASE, "default", LEASE_NAME)["spec"]["holderIdentity"] == "argo/other/uid-2"
    assert outcome(world).get("exit") != 3


# old remediation records

OLD = RemediationRecord(
    Action.REBOOT, "w-1", "uid-w-1", NOON - timedelta(days=2), "run-0", "uid-workers", 0, ActionState.PROVEN
)
THERE = (machine("w-1"), machine("w-2"), machine("w-3"))


def kept(act: RemediationRecord, seen: dict[float, bool], *, generation: int = 1) -> bool:
    """Return whether the remediation record survives polls at these seconds, with its machine present or absent."""
    world = Simulation(remediator=True, seed=1)
    put_lease(world, LeaseState(remediations=(act,)))
    bench = Bench(simulation=world)
    looks = [
        replace(
            snapshot(*(THERE if there else THERE[1:]), at=after(second)),
            pools=(pool(), pool(WORKER_SCOPE, generation=generation)),
        )
        for second, there in seen.items()
    ]
    session = LeaseSession(world, world, Journal(bench.said), bench.settings(), Scope.WORKERS)
    run_state = session.begin(looks[0])
    for poll in looks:
        seen_now = build_poll(run_state, poll, bench.settings())
        session.renew_and_store(seen_now)
        run_state = seen_now.run_state
    rows = stored(world)
    in_lease = "uid-w-1" in rows.get("capi-rollout/budget", "") + rows.get("capi-rollout/intent", "")
    in_ledger = bool(session.build_lease_state(seen_now).remediations)
    assert in_lease or not in_ledger
    return in_ledger


AWAY = {0: True, 10: False, 25: False, 40: False, 50: False}


def test_old_remediation_record_is_pruned_once_machine_is_gone() -> None:
    assert not kept(OLD, AWAY)


@pytest.mark.parametrize(
    "seen",
    [
        {0: True, 10: False},
        {0: True, 10: False, 20: False},
        {0: True, 10: False, 20: False, 30: False},
        {0: True, 10: False, 90: False},
        {0: True, 10: False, 20: False, 30: True, 40: False, 50: False},
        {0: False},
        {0: True, 10: True, 60: True},
    ],
    ids=["one-look", "two-looks", "three-in-20-s", "two-in-80-s", "seen-in-between", "first-look", "there"],
)
def test_record_of_a_reboot_or_delete_is_kept_if_the_machine_disappears_only_briefly(
    seen: dict[float, bool],
) -> None:
    """Check that a remediation record is kept if its machine is missing for fewer than 3 polls or under 30 s, as when
    its cluster-name label is edited and restored.
    """
    assert kept(OLD, seen)


@pytest.mark.parametrize(
    "act",
    [
        replace(OLD, recorded_at=NOON - timedelta(hours=23, minutes=50)),
        replace(OLD, pool_generation=1),
        replace(OLD, state=ActionState.UNKNOWN),
        replace(OLD, state=ActionState.INTENDED),
        replace(OLD, state=ActionState.SENT),
    ],
    ids=["younger-than-a-day", "of-the-live-generation", "unknown", "intended", "sent"],
)
def test_record_of_a_recent_or_unconfirmed_reboot_or_delete_is_kept_after_its_machine_is_gone(
    act: RemediationRecord,
) -> None:
    assert kept(act, AWAY)


@pytest.mark.thorough
def test_machine_that_was_missing_from_one_poll_is_not_rebooted_a_second_time() -> None:
    """Check that a machine rebooted two days ago is not rebooted again when it hangs after being
    missing from one poll.
    """
    bench = Bench().roll()
    world = bench.simulation
    name = f"{WORKERS}-2"
    uid = faults.get_machine(world, name).uid
    hidden: list[bool] = [False]
    inner = world.list

    def listed(kind: Any, namespace: str, labels: str, read: Callable[[Any], Any]) -> list[Any]:
        found = [copy.deepcopy(item) for item in inner(kind, namespace, labels, lambda item: item)]
        return [read(item) for item in found if not (hidden[0] and item["metadata"]["uid"] == uid)]

    world.list = listed  # type: ignore[method-assign]
    old = replace(OLD, machine_name=name, machine_uid=uid, recorded_at=world.now() - timedelta(days=2))
    put_lease(world, LeaseState(remediations=(old,)))
    for second, value in ((400, True), (402, False)):
        world.at(
            second, lambda value=value: (hidden.__setitem__(0, value), world.touch(faults.get_machine(world, name)))
        )
    world.at(420, lambda: extra_faults.hang(world, name))
    bench.run()
    assert uid in stored(world)["capi-rollout/budget"]
    assert uid not in world.reboot_times_by_uid or not world.reboot_times_by_uid[uid]


def test_run_without_a_lease_adds_no_remediation_summary_or_warning_to_its_status_message() -> None:
    session, poll = NoOpLeaseSession(Scope.WORKERS), Poll(snapshot(), RunState(started_at=NOON), parameters())
    assert session.remediation_summary() == session.finish(poll, Result(Exit.DONE, "done")) == ""
