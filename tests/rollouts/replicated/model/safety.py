"""Judge each permit twice: when it is granted, and when the controller uses it. Judge each go-ahead when it is used.

| Kind | The permit removes |
|---|---|
| last-copy | the only complete copy of a volume, which no exception allows |
| during-rebuild | a complete copy while another copy of that volume is missing or being rebuilt |
| failing-check | any other machine while the check fails |
| several-at-once | more hosts of one volume in one write than the budget allows |
| overlap | a machine while as many replacements are open as the budget allows |
| etcd-overlap | a control-plane machine while as many of its replacements are open as etcd tolerates |
| outside-window | a machine that may have data while no maintenance window is open, except in a repair run |
| no-successor | a machine whose successor cannot be created |
| other-spec | a worker for a spec that was committed while the permit was in effect |
| spec-race | a worker for a spec that was committed after the run's last read, before the permit took effect |
| halted | a machine after Suspend or `argo stop` |
"""

from collections.abc import Iterator
from dataclasses import dataclass

from tests.rollouts.replicated.model.exceptions import RETRY, SKIP_FOR_REPAIR, exception_for, is_broken, is_named_retry
from tests.rollouts.replicated.model.facts import (
    CHECK_INTERVAL,
    EVIDENCE_AGE,
    ROUNDING,
    Copy,
    Departure,
    Finding,
    Grant,
    History,
    Machine,
    State,
)
from tests.rollouts.replicated.model.replacements import UNSEEN_STEP, Replacement, pool_of

TOO_RECENT = "too recent to be known"
ORDER_CHANGED = "the deletion order had just changed"
BROKEN_MEMBER = "a worker's record does not hold a broken control-plane member"
COSTS_NOTHING = "without a soak, check or hook, removing an unavailable or surplus machine costs no budget"
WAITS_FOR_VERSION = "the worker's slot waits for the control-plane version"


def judge_safety(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for grant in history.grants:
        yield from Review(history, replacements, grant, grant.cutoff).findings()
    for departure in history.departures:
        if departure.permit:
            yield from Review(history, replacements, departure, revocation_cutoff(history, departure.at)).findings()
            yield from _spec_findings(history, departure, departure.permit)
        elif departure.go_ahead:
            yield from Review(history, replacements, departure, revocation_cutoff(history, departure.at)).findings()


def revocation_cutoff(history: History, at: float) -> float:
    """Return the latest time at which a cluster change still lets the run revoke a permit before `at`.

    One pod of the run must be running for the whole reaction time. The time of slow requests and late writes is added.
    """
    delay = history.settings.poll_interval + EVIDENCE_AGE + history.settings.admission_lag
    cutoff = history.earlier(at, delay)
    for gap in reversed(history.pod_gaps):
        if gap.start < at and gap.end > cutoff:
            cutoff = min(cutoff, history.earlier(gap.start, delay))
    return cutoff


def _spec_findings(history: History, departure: Departure, permit: Grant) -> Iterator[Finding]:
    pool, admitted = pool_of(departure), departure.at - departure.delay
    if departure.delay:  # no permit can stop a commit that follows the admission
        pool = history.between(admitted, admitted)[-1].pools[pool.name]
    if not pool.control_plane and pool.spec != permit.spec:
        in_effect = min(permit.at + history.settings.admission_lag, admitted)
        raced = history.between(in_effect, in_effect)[-1].pools[pool.name].spec == pool.spec
        text = f"removal of {', '.join(departure.machines)}: granted for {permit.spec}, used for {pool.spec}"
        yield Finding(departure.at, "spec-race" if raced else "other-spec", text)


@dataclass
class Review:
    """The safety evaluation of one permit grant or machine removal.

    The run is expected to have reacted to every change that was visible by the time `cutoff`.
    """

    history: History
    replacements: list[Replacement]
    event: Grant | Departure
    cutoff: float

    def findings(self) -> Iterator[Finding]:
        """Yield at most one finding per machine and safety rule, preferring a violation to a tolerated finding."""
        action = "grant for" if isinstance(self.event, Grant) else "removal of"
        rules = [self._storage, self._together, self._overlap, self._etcd_overlap]
        rules += [self._successor, self._window, self._halt]
        for name in self.event.machines:
            machine = self.event.before.machines[name]
            for rule in rules:
                if found := min(rule(machine), key=lambda each: bool(each[2]), default=None):
                    yield Finding(self.event.at, found[0], f"{action} {name}: {found[1]}", found[2])

    def _storage(self, machine: Machine) -> Iterator[tuple[str, str, str]]:
        state, exception = self.event.before, self._exception(machine)
        context = self.event.at, self.history, self.replacements
        if any(is_named_retry(seen, earlier, *context) for seen, earlier in self._recent(machine)):
            exception = exception or RETRY
        last = state.last_copies([machine.name])
        faults = [
            ("last-copy" if number in last else _harm(machine, volume), number, copy)
            for number, volume in enumerate(state.volumes)
            for copy in volume
            if not state.serves(copy)
        ]
        for kind, number, copy in sorted(faults, key=lambda fault: _SEVERITY.index(fault[0])):
            if kind != "last-copy" and not state.checked:
                continue  # nothing tells the run about a rebuild
            problem = f"is offline on {copy.host}" if copy.complete else f"of {copy.lost_with} is not rebuilt"
            allowed = "" if kind == "last-copy" else exception
            yield kind, f"volume {number}: the copy {problem}", allowed or self._unless_known(copy)
        for name in state.failed_disks if state.checked else ():
            excuse = self._unless_reported(state.machines[name].defect_since)
            yield "failing-check", f"the disk of {name} has failed", exception or excuse
        if state.source_broken and self._state_at(self.cutoff - CHECK_INTERVAL).source_broken:
            yield "failing-check", "the source of the check is broken", exception

    def _together(self, machine: Machine) -> Iterator[tuple[str, str, str]]:
        for number, volume in enumerate(self.event.before.volumes):
            hosts = [copy.host for copy in volume if copy.complete and copy.host in self.event.machines]
            if machine.name in hosts[self.history.settings.budget :]:
                yield "several-at-once", f"volume {number} loses {len(hosts)} of {len(volume)} copies", ""

    def _overlap(self, machine: Machine) -> Iterator[tuple[str, str, str]]:
        settings, pools = self.history.settings, self.event.before.pools
        scope = pools[machine.pool].control_plane
        everywhere = settings.guarded or settings.shared_budget
        others = [each for each in self._others(machine) if everywhere or pools[each.pool].control_plane == scope]
        exception = self._exception(machine)
        exception = "" if exception.endswith(SKIP_FOR_REPAIR) else exception
        spare = (
            not seen.available or len(state.members(seen.pool)) > state.pools[seen.pool].replicas
            for seen, state in self._recent(machine)
        )
        if not settings.guarded and any(spare):
            exception = exception or COSTS_NOTHING
        excuses = [exception or self._unless_held_by(each, machine) for each in others]
        yield from self._beyond(settings.budget, "overlap", others, excuses)

    def _etcd_overlap(self, machine: Machine) -> Iterator[tuple[str, str, str]]:
        pool = self.event.before.pools[machine.pool]
        if pool.control_plane:
            others = [each for each in self._others(machine) if each.pool == pool.name]
            members = max(pool.replicas, len(self.event.before.members(pool.name)))
            excuses = [self._unless_open(each) for each in others]
            yield from self._beyond(max((members - 1) // 2, 1), "etcd-overlap", others, excuses)

    def _beyond(
        self, limit: int, kind: str, others: list[Replacement], excuses: list[str]
    ) -> Iterator[tuple[str, str, str]]:
        if len(others) >= limit:
            text = "; ".join(each.describe(self.event.at) for each in others)
            yield kind, text, "" if excuses.count("") >= limit else max(excuses)

    def _others(self, machine: Machine) -> Iterator[Replacement]:
        """Yield the open replacements that the removal of this machine would not continue."""
        at = self.event.at
        for other in self.replacements:
            own = machine.name == other.successor or (machine.name in other.candidates and at < other.filled)
            later = other.machine in self.event.before.machines and not other.departure.in_place
            if not (own or later or other.departure is self.event) and other.is_open(at):
                yield other

    def _unless_held_by(self, other: Replacement, machine: Machine) -> str:
        pools = self.event.before.pools
        if pools[machine.pool].control_plane and not pools[other.pool].control_plane:
            if any(is_broken(seen, self.event.at, self.history) for seen, _ in self._recent(machine)):
                return BROKEN_MEMBER
            if any(not state.pools[other.pool].can_create for state in self._recent_states()):
                return WAITS_FOR_VERSION
        context = self.event.at, self.history, self.replacements
        waits_for_the_check = other.filled <= self.event.at < other.rebuilt
        if waits_for_the_check and any(is_named_retry(seen, state, *context) for seen, state in self._recent(machine)):
            return RETRY
        return self._unless_open(other)

    def _unless_open(self, other: Replacement) -> str:
        """Return why the run cannot know that this replacement is open. Empty if it must know."""
        return UNSEEN_STEP if other.seems_closed(self.event.at, self.history) else self._unless_seen(other.departure)

    def _window(self, machine: Machine) -> Iterator[tuple[str, str, str]]:
        closed = self.history.closed_times(self.event.at)
        if closed and all(each.start <= self.event.at < each.end - ROUNDING for each in closed):
            excuse = self._exception(machine)
            if (run := self.history.run_at(self.event.at)).repair or run.replaces:
                excuse = "a repair run or `--replace`"
            elif not machine.was_ready:
                excuse = excuse or "it was never Ready"
            elif excuse.endswith(SKIP_FOR_REPAIR):  # which skips only a check
                excuse = ""
            yield "outside-window", "no window is open", excuse

    def _successor(self, machine: Machine) -> Iterator[tuple[str, str, str]]:
        def is_stranded(state: State) -> bool:
            pool = state.pools[machine.pool]
            staying = [each for each in state.members(pool.name) if each.name not in self.event.machines]
            return not pool.can_create and len(staying) < pool.replicas

        if is_stranded(self.event.before):
            excuse = "" if all(map(is_stranded, self._recent_states())) else TOO_RECENT
            yield "no-successor", "a control-plane upgrade is pending", excuse

    def _halt(self, _: Machine) -> Iterator[tuple[str, str, str]]:
        for halt in self.history.halts:
            if halt.start <= self.event.at < halt.end:
                yield "halted", "the Workflow is suspended or stopped", TOO_RECENT if halt.start > self.cutoff else ""

    def _exception(self, machine: Machine) -> str:
        """Return the exception that allows removing this machine despite a failing check. Empty if there is none.

        An exception counts if it applied at any time since `cutoff`, to this machine or to the one that was then due to
        be deleted first.
        """
        context = self.event.at, self.history, self.replacements
        for seen, state in self._recent(machine):
            if found := exception_for(seen, state, *context):
                return found
        spared = self.event.before.machines.keys() - set(self.event.machines)
        for state in self._recent_states():
            for first in state.machines.values():
                expected = first.first_in_line and first.owner == machine.owner and first.name in spared
                if expected and (found := exception_for(first, state, *context)):
                    return f"{ORDER_CHANGED}; {found}"
        return ""

    def _unless_known(self, copy: Copy) -> str:
        """Return `TOO_RECENT` if the run could not yet have noticed that this volume copy is lost or offline, else "".

        Only the health check is certain to reveal an outage. A deletion is visible in the API at once, and holds
        the next machine if it uses up the budget.
        """
        if copy.complete:
            host, states = copy.host, self._recent_states()
            if not self.event.before.checked and any(host in s.machines and s.machines[host].available for s in states):
                return TOO_RECENT  # without a check, only the Machine's Ready condition can show it
            since = self.event.before.machines[copy.host].down_since or 0  # or its storage has never worked
        elif failures := [
            machine.defect_since
            for state in self.history.states
            if (machine := state.machines.get(copy.lost_with)) and machine.has_lost_its_disk
        ]:
            since = failures[0]
        else:
            wipes = (each for each in self.history.departures if not each.in_place)
            departure = next(each for each in wipes if copy.lost_with in each.machines)
            if self.history.settings.budget == 1:
                return self._unless_seen(departure)
            since = departure.at
        return self._unless_reported(since)

    def _unless_reported(self, since: float) -> str:
        """Return `TOO_RECENT` if the check could not yet have reported a fault that began at this time, else ""."""
        return TOO_RECENT if since + self.history.settings.source_lag + CHECK_INTERVAL > self.cutoff else ""

    def _unless_seen(self, departure: Departure) -> str:
        """Return `TOO_RECENT` if a machine was deleted too recently for the run to notice, else an empty string.

        A deletion under one of the gate's own permits never counts as too recent.
        """
        return TOO_RECENT if not (departure.permit or departure.go_ahead) and departure.at > self.cutoff else ""

    def _state_at(self, at: float) -> State:
        return (self.history.between(at, at) or self.history.states)[0]

    def _recent_states(self) -> list[State]:
        return self.history.between(self.cutoff, self.event.at)

    def _recent(self, machine: Machine) -> list[tuple[Machine, State]]:
        states = self._recent_states()
        return [(state.machines[machine.name], state) for state in states if machine.name in state.machines]


_SEVERITY = ("last-copy", "during-rebuild", "failing-check")


def _harm(machine: Machine, volume: tuple[Copy, ...]) -> str:
    complete = [copy.host for copy in volume if copy.complete]
    return "during-rebuild" if machine.name in complete and len(complete) < len(volume) else "failing-check"
