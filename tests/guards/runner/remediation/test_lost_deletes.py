"""A delete that is rejected or gets no response is verified by UID, counted once, and never sent again."""

import pytest

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import MACHINE, Kind
from guards.kube.errors import Conflict, Forbidden, KubeError, Unreachable
from guards.steps import Environment, run_step
from tests.guards.runner.remediation.interposed import Counter, Interposed
from tests.guards.runner.remediation.test_crashes import bench_of
from tests.support.remediation.bench import Bench


class Lossy(Interposed):
    """A client proxy that fails every delete with `error`, after performing it if `done` is set."""

    def __init__(self, bench: Bench, error: KubeError, *, done: bool) -> None:
        super().__init__(bench.simulation, Counter())
        self._error, self._done = error, done
        self.asked: list[str] = []

    def delete(self, *arguments: str) -> None:
        self.asked.append(arguments[3])
        if self._done:
            self._door.delete(*arguments)
        raise self._error


def hanging() -> Bench:
    """Return a bench with a stuck worker that a reboot does not fix, so a delete follows."""
    return bench_of("workers", heals=False)


def run(bench: Bench, door: Lossy) -> Result:
    world = bench.world()
    return run_step("workers", Environment(door, door, world.journal, world.talos), bench.settings())


@pytest.mark.thorough
def test_machine_delete_is_not_sent_again_if_it_succeeded_but_its_response_was_lost() -> None:
    """Check that a delete whose connection is reset after it was applied is confirmed by the
    Machine's absence.
    """
    bench = hanging()
    door = Lossy(bench, Unreachable("whether it was done is unknown: reset"), done=True)
    ending = run(bench, door)
    assert ending.exit is Exit.DONE, bench.text
    assert (len(door.asked), bench.deletes) == (1, 1)
    assert "(proven)" in ending.sentence


@pytest.mark.thorough
def test_a_delete_that_never_arrived_is_not_sent_again() -> None:
    """Check that a delete with unknown outcome is not repeated when the Machine stays, so an operator must decide."""
    bench = hanging()
    door = Lossy(bench, Unreachable("whether it was done is unknown: HTTP 500: failed calling webhook"), done=False)
    ending = run(bench, door)
    assert ending.exit in (Exit.REFUSED, Exit.TIMED_OUT), bench.text
    assert (len(door.asked), bench.deletes) == (1, 0)
    assert "(unproven): it is not repeated" in ending.sentence


@pytest.mark.thorough
def test_machine_delete_that_the_api_server_refused_is_not_sent_again() -> None:
    """Check that a delete, once sent, counts as the machine's only one, even if the API server refuses it."""
    bench = hanging()
    door = Lossy(bench, Conflict("the resourceVersion in the precondition"), done=False)
    ending = run(bench, door)
    assert (ending.exit, len(door.asked), bench.deletes) == (Exit.REFUSED, 1, 0), bench.text
    assert "(refused): it is not repeated" in ending.sentence


@pytest.mark.thorough
def test_remediation_is_postponed_and_performed_later_if_the_machine_changed_since_the_last_poll() -> None:
    """Check that a Machine change noticed just before the call defers the remediation action, which is evaluated again
    and then performed.
    """
    bench = hanging()
    world, touched = bench.simulation, []

    class Moving(Interposed):
        def get(self, kind: Kind, namespace: str, name: str) -> object:
            if kind is MACHINE and not touched:
                touched.append(name)
                world.touch(world.machine(name))  # type: ignore[arg-type]
            return self._door.get(kind, namespace, name)

    door, doors = Moving(world, Counter()), bench.world()
    ending = run_step("workers", Environment(door, door, doors.journal, doors.talos), bench.settings())
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.DONE, 1, 1), bench.text
    assert "has changed since the last poll [R-withheld]" in bench.text


@pytest.mark.thorough
def test_forbidden_delete_ends_run_immediately() -> None:
    """Check that a forbidden delete is not retried, and that the status message names the missing permission."""
    bench = hanging()
    door = Lossy(bench, Forbidden("machines is forbidden"), done=False)
    ending = run(bench, door)
    assert ending.exit is Exit.FORBIDDEN, bench.text
    assert (len(door.asked), bench.deletes) == (1, 0)
    assert "not permitted: machines is forbidden" in ending.sentence
