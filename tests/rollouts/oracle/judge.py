"""A safety oracle that checks each remediation action against the simulator's true state, not the API's view.

It uses which machines serve and which etcd members vote to enforce the invariants of remediation, and shares no code
with the guards.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from guards.kube.errors import Conflict, Forbidden, Invalid, NotFound
from guards.simulator import Simulation
from guards.simulator.records import MachineRecord
from guards.talos.ports import RequestRejected

REFUSED = (Conflict, Forbidden, Invalid, NotFound, RequestRejected)
"""Errors which prove that a call had no effect. After any other error its outcome is unknown."""
EVIDENCE_AGE = 12.0
"""Seconds for which a powered-off machine may go unnoticed: evidence is up to 10 s old, and a call takes a moment."""
PROBE_AGE = 75.0
"""Seconds for which a failed kubelet may go unnoticed: Cluster API needs 50 s to detect a lost
connection, and may lag.
"""
DAY = 86_400.0


@dataclass(frozen=True)
class RemediationRecord:
    """One reboot or delete call that took effect, or may have."""

    at: float
    kind: str
    uid: str
    machine: str
    scope: str


@dataclass
class Judge:
    """A safety oracle for remediation actions. `offences` has one line per violated rule, with the facts."""

    simulation: Simulation
    allowed: int
    """The run's `maxRemediations`."""
    acts: list[RemediationRecord] = field(default_factory=list)
    offences: list[str] = field(default_factory=list)
    _down: dict[str, float] = field(default_factory=dict)
    _off: dict[str, float] = field(default_factory=dict)
    _empty: dict[str, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.simulation.event_callbacks.append(self._look)

    def _look(self) -> None:
        """Update since when each machine has been down or off, and since when each scope has lacked machines."""
        now, machines = self.simulation.engine.elapsed_seconds, self.simulation.machines()
        self._down = {m.uid: self._down.get(m.uid, now) for m in machines if not m.is_serving}
        self._off = {m.uid: self._off.get(m.uid, now) for m in machines if not m.is_talos_running}
        lacking = [scope for scope in ("control-plane", "workers") if self._lacking(scope)]
        self._empty = {scope: self._empty.get(scope, now) for scope in lacking}

    def _lacking(self, scope: str) -> int:
        pools = [pool for pool in self.simulation.pools() if pool.scope == scope]
        return sum(pool.replicas - len(self.simulation.machines(pool)) for pool in pools)

    @contextmanager
    def deciding(self, kind: str, uid: str) -> Iterator[None]:
        """Wrap one destructive call, and check it against the state at the moment it is sent."""
        self._look()
        target = next((m for m in self.simulation.machines() if m.uid == uid), None)
        found = list(self._against(kind, target)) if target else [f"{kind} of {uid}, which does not exist"]
        try:
            yield
        except REFUSED:
            raise
        except Exception:
            self._put_down(kind, target, found)
            raise
        self._put_down(kind, target, found)

    def _put_down(self, kind: str, target: MachineRecord | None, found: list[str]) -> None:
        self.offences += found
        if target is not None:
            now = self.simulation.engine.elapsed_seconds
            self.acts.append(RemediationRecord(now, kind, target.uid, target.name, target.pool.scope))

    def _against(self, kind: str, target: MachineRecord) -> Iterator[str]:
        now = self.simulation.engine.elapsed_seconds
        what = f"{kind} of {target.name} at {now:.0f} s"
        if target.pool.scope == "control-plane" and (votes := self._votes_without(target)):
            yield f"etcd-quorum {what}: etcd is left with {votes}"
        if others := self._others_down(target, now):
            yield f"available-peers {what}: {others} too"
        if taken := self._taken_and_not_back(target):
            yield f"one-at-a-time {what}: {taken} was taken by us and is not back"
        if sum(now - act.at < DAY for act in self.acts) >= self.allowed:
            yield f"action-limit {what}: after {len(self.acts)} others, {self.allowed} allowed"
        if any((act.kind, act.uid) == (kind, target.uid) for act in self.acts):
            yield f"once-only {what}: for the second time"
        if target.deleted or any(map(self.simulation.is_paused, filter(None, (target, target.owner, target.pool)))):
            yield f"acting-scope {what}: it is deleting or paused"

    def _votes_without(self, target: MachineRecord) -> str:
        """Describe the etcd votes left without the target machine, if they are not a majority of all voters, dead or
        alive. Empty if quorum is kept.
        """
        voters = [member for member in self.simulation.etcd.members if not member.is_learner]
        left = sum(member.is_up and member.machine is not target for member in voters)
        return "" if 2 * left > len(voters) else f"{left} of {len(voters)} votes"

    def _others_down(self, target: MachineRecord, now: float) -> str:
        scope = target.pool.scope
        others = [m for m in self.simulation.machines() if m.pool.scope == scope and m is not target]
        down = [m.name for m in others if now - self._off.get(m.uid, now) > EVIDENCE_AGE]
        down += [m.name for m in others if now - self._down.get(m.uid, now) > PROBE_AGE and m.name not in down]
        if now - self._empty.get(scope, now) > EVIDENCE_AGE:
            down.append("a machine that does not exist yet")
        return f"{', '.join(down)} down" if down else ""

    def _taken_and_not_back(self, target: MachineRecord) -> str:
        """Return the name of another machine in the target's scope that was remediated and has neither recovered nor
        been replaced. Empty if there is none.
        """
        for act in self.acts:
            if act.scope == target.pool.scope and act.uid != target.uid:
                back = act.uid not in self._down if self._exists(act.uid) else not self._empty.get(act.scope)
                if not back:
                    return act.machine
        return ""

    def _exists(self, uid: str) -> bool:
        return any(m.uid == uid for m in self.simulation.machines())


def unfinished(simulation: Simulation, *scopes: str) -> list[str]:
    """Return why the rollout is not really complete. Empty if every replica has an up-to-date, serving machine."""
    found = []
    for pool in simulation.pools():
        if pool.scope in scopes:
            machines = simulation.machines(pool)
            if len(machines) != pool.replicas:
                found.append(f"{pool.name}: {len(machines)} machines, {pool.replicas} wanted")
            found += [f"{m.name} is outdated" for m in machines if m.template != pool.template]
            found += [f"{m.name} does not serve" for m in machines if not m.is_serving]
    return found
