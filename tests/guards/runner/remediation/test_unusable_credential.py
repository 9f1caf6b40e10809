"""A Talos credential that must not be used disables remediation and nothing else."""

from collections.abc import Callable, Iterable
from datetime import timedelta

import pytest

from guards.core.evidence import TalosAnswers, TalosTarget
from guards.exits import Exit
from guards.simulator import SimulatedTalos
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.talos.ports import BadCredential
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth
from tests.support.rollouts.harness import Cluster

pytestmark = pytest.mark.thorough

NEW = f"{WORKERS}-4"
SPOIL: dict[str, Callable[[Bench], None]] = {
    "expired": lambda bench: setattr(bench.talos, "not_after", bench.simulation.now()),
    "expiring": lambda bench: setattr(bench.talos, "not_after", bench.simulation.now() + timedelta(minutes=9)),
    "unreadable": lambda bench: setattr(bench.talos, "credential_error", BadCredential("not PEM")),
    "admin": lambda bench: setattr(bench.talos, "roles", ("os:admin",)),
    "reader": lambda bench: setattr(bench.talos, "roles", ("os:reader",)),
}


def test_run_with_expired_talos_credential_still_succeeds() -> None:
    bench = Bench().roll()
    SPOIL["expired"](bench)
    result = bench.run()
    assert result.exit is Exit.DONE
    assert "expired" in bench.text.splitlines()[0]
    assert "[credential]" in result.sentence


@pytest.mark.parametrize(
    ("how", "minute"),
    [
        *((how, 10) for how in SPOIL),
        ("admin", 0),
        *(pytest.param(how, 0, marks=pytest.mark.deep) for how in SPOIL if how != "admin"),
    ],
)
def test_no_talos_request_is_sent_with_unusable_credential(
    how: str, minute: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = Bench(parameters={"stuckAfter": "15m", "workersTimeout": "20m"}).roll()
    hang_at_birth(bench, NEW, heals=True)
    used, ask = [], bench.talos.ask

    def recorded(targets: Iterable[TalosTarget]) -> TalosAnswers:
        used.append(bench.simulation.engine.elapsed_seconds)
        return ask(targets)

    monkeypatch.setattr(bench.talos, "ask", recorded)
    if minute:
        bench.simulation.at(minute * MINUTE, lambda: SPOIL[how](bench))
    else:
        SPOIL[how](bench)
    result = bench.run()
    assert (result.exit, bench.reboots, bench.deletes) == (Exit.TIMED_OUT, 0, 0), bench.text
    assert [second for second in used if second >= minute * MINUTE + 1] == []
    assert bool(used) is bool(minute)
    assert result.commands
    assert "[credential]" in result.sentence


def test_a_renewed_credential_enables_remediation_again() -> None:
    bench = Bench().roll()
    hang_at_birth(bench, NEW, heals=True)
    SPOIL["unreadable"](bench)
    bench.simulation.at(20 * MINUTE, lambda: setattr(bench.talos, "credential_error", None))
    result = bench.run()
    assert (result.exit, bench.reboots) == (Exit.DONE, 1), bench.text
    assert "[credential]" not in result.sentence


def test_permits_are_granted_despite_expired_talos_credential(monkeypatch: pytest.MonkeyPatch) -> None:
    def expired(_: SimulatedTalos) -> None:
        raise BadCredential("expired")

    monkeypatch.setattr(SimulatedTalos, "credential", expired)
    run = Cluster("w", remediator=True).run(scope="workers", maxRemediations="2", stuckAfter="4m")
    run.succeeded()
    assert run.logged("credential")
