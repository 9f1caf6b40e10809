"""Helpers that simulate polls during an outage of the workload cluster's API, and pod restarts within it."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.core.checkpoint import extract_persisted_state, restore_run_state
from guards.core.model import Machine, Snapshot
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.run_state import RunState
from guards.core.verdict import Verdict
from guards.parameters import Parameters, Scope
from guards.shared.values import Ready
from tests.support.core.builders import CLUSTER, CP, after, machine, old, parameters, snapshot

NAMES = ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3")
NO_PROBE = replace(CLUSTER, remote_connection_status=Ready.FALSE, remote_connection_message="connection refused")
DARK = {
    "ready_status": Ready.UNKNOWN,
    "ready_reason": "ConnectionDown",
    "is_status_stale": True,
    "is_connection_down": True,
}


def cluster() -> tuple[Machine, ...]:
    """Return the machines of a healthy cluster in mid-rollout, with one outdated machine in each scope."""
    return tuple(old(name) if name in ("cp-1", "w-1") else machine(name) for name in NAMES)


def make_poll(
    second: float,
    dark: Collection[str] = (),
    *,
    probe: bool = True,
    machines: Iterable[Machine] | None = None,
    **changed: dict[str, object],
) -> Snapshot:
    """Return a snapshot in which the machines in `dark` are unreachable and `changed` (w_1={…}) overrides fields."""
    seen = []
    for one in machines or cluster():
        facts = {**(DARK if one.name in dark else {}), **changed.get(one.name.replace("-", "_"), {})}
        seen.append(replace(one, **facts))  # type: ignore[arg-type]
    return snapshot(*seen, at=after(second), cluster=CLUSTER if probe else NO_PROBE)


@dataclass
class Step:
    """A simulated step that evaluates snapshots one by one and can be restarted between them."""

    parameters: Parameters = field(default_factory=parameters)
    scope: Scope = CP
    run_state: RunState | None = None
    verdicts: list[Verdict] = field(default_factory=list)

    def see(self, *looks: Snapshot) -> Step:
        for seen in looks:
            found = build_poll(self.run_state or RunState(started_at=seen.taken_at), seen, self.parameters)
            self.run_state = found.run_state
            self.verdicts.append(decide(found, self.scope))
        return self

    def restart(self, second: float, renewed: float | None = None) -> Step:
        """Simulate a new pod that resumes at `second` from the state in the Lease, last renewed at `renewed`."""
        assert self.run_state is not None
        at: datetime = after(second)
        last = after(second) - timedelta(seconds=5) if renewed is None else after(renewed)
        self.run_state = restore_run_state(extract_persisted_state(self.run_state), last, at)
        return self

    @property
    def last(self) -> Verdict:
        return self.verdicts[-1]

    @property
    def exits(self) -> list[int | None]:
        return [None if verdict.exit is None else int(verdict.exit) for verdict in self.verdicts]
