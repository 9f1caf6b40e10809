"""Tests of a step's main loop (poll, decide, store state, log, wait), with scripted decisions in place of the rules."""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.core.verdict import Result, Verdict
from guards.exits import Exit
from guards.parameters import Parameters, Scope
from guards.runner import loop as run
from tests.guards.runner.test_poller import BEGIN, Counting, poller
from tests.support.core.builders import machine, old, parameters, snapshot

WAITS = Verdict(None, "workers: w-1 is not Ready", max_poll_interval=timedelta(seconds=7))


@dataclass
class World(Counting):
    """A fake clock and observer that returns `machines` at each poll."""

    machines: list[Any] = field(default_factory=lambda: [old("w-1")])
    forgiven: list[float] = field(default_factory=list)
    parameters: Parameters = field(default_factory=parameters)

    @property
    def rate_limiter(self) -> Any:
        return SimpleNamespace(seconds_until_allowed=lambda: 0, reset=lambda: self.forgiven.append(self.second))

    def seen(self) -> Snapshot:
        return snapshot(*self.machines, at=self.now())

    def poll(self, changed: frozenset[Any]) -> Snapshot:
        super().poll(changed)
        return self.seen()


@dataclass
class Session:
    """A fake Lease session that records when state is stored."""

    stored: list[datetime] = field(default_factory=list)
    scope = Scope.WORKERS
    renew_every: timedelta = timedelta(seconds=60)
    argo_deadline = timedelta(0)

    def begin(self, first_snapshot: Snapshot) -> RunState:
        return RunState(started_at=first_snapshot.taken_at)

    def with_inherited_copies(self, run_state: RunState) -> RunState:
        return run_state

    def renew_and_store(self, poll: Poll) -> None:
        self.stored.append(poll.now)

    def remediation_summary(self) -> str:
        return "1 reboot"

    def with_start_advice(self, poll: Poll, result: Result) -> Result:
        return result

    def finish(self, poll: Poll, result: Result) -> str:
        return f"told at {poll.now:%T}: {result.sentence}"


def supervised(world: World, monkeypatch: pytest.MonkeyPatch, *verdicts: Verdict) -> tuple[Result, Session, list[str]]:
    """Run the step's main loop with one scripted verdict per poll. Return its result, Lease session and log lines."""
    left = list(verdicts)
    monkeypatch.setattr(run, "decide", lambda _look, scope: left.pop(0) if scope is Scope.WORKERS else None)
    polls, out = poller(world)
    session: Any = Session()
    return run.supervise(polls, world.seen(), session), session, out.getvalue().splitlines()


def test_step_keeps_polling_until_the_rules_decide_that_it_has_succeeded_or_failed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = World()
    ending, session, said = supervised(world, monkeypatch, WAITS, WAITS, Verdict(Exit.REFUSED, "two are down"))
    at = BEGIN + timedelta(seconds=14)
    text = "two are down; 1 reboot"
    assert ending == Result(Exit.REFUSED, f"{text}; told at 12:00:14: {text}.", seen_at=at)
    assert session.stored == [BEGIN, BEGIN, BEGIN + timedelta(seconds=7), BEGIN + timedelta(seconds=7), at]
    assert said == ["12:00:00   workers: w-1 is not Ready"], "the same is not said twice"


@pytest.mark.parametrize("relist", [True, False])
def test_next_poll_relists_every_kind_if_the_previous_decision_asks_for_it(
    relist: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World()
    supervised(world, monkeypatch, replace(WAITS, needs_relist=relist), Verdict(Exit.DONE, "done"))
    assert world.looks == [world.polled_kinds if relist else frozenset()]


def test_rate_limit_for_polls_is_reset_when_the_rollout_makes_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    """A rollout is polled often while machines are replaced, and rarely while it is stuck."""
    world = World()

    def replaced(_look: object, _scope: object) -> Verdict:
        if world.second == 14:
            world.machines = [machine("w-4")]
        return WAITS if world.second < 28 else Verdict(Exit.DONE, "done")

    monkeypatch.setattr(run, "decide", replaced)
    session: Any = Session()
    run.supervise(poller(world)[0], world.seen(), session)
    assert world.forgiven == [0, 21]
