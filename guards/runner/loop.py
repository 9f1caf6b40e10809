"""The main loop of a step: poll, decide, log and wait until a verdict ends the step."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, TypeVar

from guards.core.explain.certificates import expiry_note
from guards.core.gate.queries import workload_queries
from guards.core.heartbeats import Heartbeats
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.advance import advance
from guards.core.rollout.agenda import needs_current_preconditions, with_rounds, without_rounds
from guards.core.rollout.decide import decide
from guards.core.rollout.messages import log_lines
from guards.core.rollout.messages.machine_events import Observed, changes, observe
from guards.core.rollout.messages.notifications import waiting
from guards.core.rollout.rules.waiting import with_waits
from guards.core.verdict import Result, Verdict
from guards.core.workloads import WorkloadSource
from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.capi.events import announce_wait
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError, Malformed, Unreachable
from guards.kube.ports import Clock
from guards.output.journal import Journal
from guards.probes.prober import LONGEST, SLOW, Prober
from guards.runner.forecaster import Forecaster
from guards.runner.gatekeeper import Gatekeeper
from guards.runner.host_keeper import HostKeeper
from guards.runner.notifier import Notifier
from guards.runner.session import LeaseSession, Session
from guards.shared.durations import format_duration
from guards.shared.values import Boot

if TYPE_CHECKING:
    from guards.runner.remediator import Remediator

OUTAGE_LIMIT = timedelta(minutes=15)
"""The longest outage of the management cluster's API that a step tolerates.

Outages are expected in a self-managed cluster, where the rollout also upgrades the API servers.
"""
RETRY_AFTER = timedelta(seconds=5)
SHORTEST_WAIT = timedelta(milliseconds=1)

T = TypeVar("T")


@dataclass
class Poller:
    """A poller that retries through management API outages, and raises OutageTooLong after OUTAGE_LIMIT."""

    observer: Observer
    clock: Clock
    journal: Journal
    prober: Prober | None = None
    on_outage: Callable[[], bool] = lambda: True
    """A callback for when the management cluster's API cannot be read. In enforce mode it revokes the run's permits.

    It is called after each failed attempt to read. Once it returns True, it is not called again during that outage.
    """
    heartbeats: Callable[[], Heartbeats | None] = lambda: None
    boot: Callable[[], Boot | None] = lambda: None
    workloads: WorkloadSource | None = None
    _changed: frozenset[Kind] = field(default_factory=frozenset)
    _unreachable_since: datetime | None = None
    _errors: set[Exit] = field(default_factory=set)
    """Exit codes of the errors seen during the current outage."""

    def poll(self, *, whole: bool = False, also: frozenset[Kind] = frozenset()) -> Snapshot:
        """Read the cluster and return a snapshot, retrying during API outages.

        With `whole`, list all Kubernetes kinds again, not only `also` and those that a watch reported as changed.
        """
        self._changed |= also
        snapshot = self.reachable(self.relist if whole else lambda: self._read(self._changed))
        self._changed = frozenset()
        return snapshot

    def reachable(self, ask: Callable[[], T]) -> T:
        """Return the result of the read-only call `ask`, retrying through outages."""
        handled = False
        while True:
            try:
                answer = ask()
            except (Unreachable, Malformed) as error:
                handled = handled or self.on_outage()
                self._could_not(error)
                self._rest(self.observer.pace.owed())
                self._changed |= self.clock.wait(RETRY_AFTER.total_seconds())
            else:
                self._unreachable_since = None
                self._errors.clear()
                return answer

    def wait(self, period: timedelta) -> bool:
        """Sleep for `period`, or return True early once a watched object changes and the rate limit allows a poll."""
        self.reachable(self.observer.watch)
        seconds = period.total_seconds()
        still = min(self.observer.pace.owed(), seconds)
        self._rest(still)
        if still == seconds:
            return False
        self._changed = self._changed or self.clock.wait(seconds - still)
        return bool(self._changed)

    def _rest(self, seconds: float) -> None:
        """Sleep for `seconds` without waking early.

        Record which Kubernetes kinds change meanwhile, so that the next poll rereads them.
        """
        until = self.clock.now() + timedelta(seconds=seconds)
        while (left := until - self.clock.now()) >= SHORTEST_WAIT:
            self._changed |= self.clock.wait(left.total_seconds())

    def relist(self) -> Snapshot:
        """Relist all kinds and return the snapshot. Raises KubeError without retrying."""
        return self._read(self.observer.kinds, fresh=True)

    def glance(self) -> Snapshot:
        """Relist the Machines, and return a snapshot without preconditions. Raises KubeError without retrying."""
        return replace(self.observer.poll(), heartbeats=self.heartbeats())

    def _read(self, kinds: frozenset[Kind], *, fresh: bool = False) -> Snapshot:
        snapshot = self._probed(self.prober, kinds, fresh=fresh) if self.prober else self.observer.poll(kinds)
        if self.workloads:
            snapshot = replace(snapshot, workloads=self.workloads.readings())
        snapshot = replace(snapshot, boot=boot) if (boot := self.boot()) else snapshot
        return replace(snapshot, heartbeats=found) if (found := self.heartbeats()) else snapshot

    def _probed(self, prober: Prober, kinds: frozenset[Kind], *, fresh: bool) -> Snapshot:
        snapshot = self.observer.poll(kinds)
        began = self.clock.now()
        snapshot = prober.with_results(snapshot, fresh=fresh)
        took = self.clock.now() - began
        if snapshot.probed.at != snapshot.taken_at:
            return snapshot  # cached results must keep their age, even if this pod has stalled meanwhile
        prober.is_slow = took > SLOW
        if took <= SLOW:
            return snapshot
        if took > LONGEST:
            return snapshot  # its age withholds any permit
        later = self.observer.poll(self.observer.kinds if snapshot.whole else kinds)
        # No rule sees the first lists, and a successor that was Ready in or after them may hold data.
        has_gap = snapshot.after_failure or _node_transitions(later) != _node_transitions(snapshot)
        return prober.carried_over(snapshot, replace(later, after_failure=has_gap))

    def _could_not(self, error: KubeError) -> None:
        now = self.clock.now()
        self._unreachable_since = self._unreachable_since or now
        self._errors.add(error.exit)
        self.journal.say(now, f"poll failed: {error}; retrying for up to {format_duration(OUTAGE_LIMIT)}")
        if now - self._unreachable_since >= OUTAGE_LIMIT:
            end = error.exit if self._errors == {error.exit} else Exit.UNREACHABLE
            raise OutageTooLong(f"no successful poll for {format_duration(OUTAGE_LIMIT)}: {error}", end) from error


def _node_transitions(snapshot: Snapshot) -> dict[str, datetime | None]:
    return {machine.uid: machine.node_ready_since for machine in snapshot.machines if machine.node}


class OutageTooLong(KubeError):
    """Raised when reading the management cluster has kept failing for OUTAGE_LIMIT.

    Retrying the step helps if the API was unreachable, but not if an object was malformed.
    """

    def __init__(self, text: str, exit: Exit) -> None:
        super().__init__(text)
        self.exit = exit


def supervise(
    poller: Poller,
    first: Snapshot,
    session: Session,
    remediator: "Remediator | None" = None,
    notifier: Notifier | None = None,
) -> Result:
    """Monitor the step's control plane or workers until the rollout completes or a safety rule ends the step.

    `first` is the step's initial snapshot.
    """
    run_state = session.begin(first)
    snapshot = first
    scope = session.step
    announced: set[str] = set()
    forecaster = Forecaster(poller.journal, session, notifier)
    recorded: dict[str, Observed] | None = None
    gatekeeper, host_keeper = _keepers(poller, session)
    while True:
        poll = forecaster.announce(advance(session.caught_up(run_state), snapshot, poller.observer.parameters))
        if poll.run_state.progress != run_state.progress:
            poller.observer.pace.forgive()
        if gatekeeper is not None:
            poll = gatekeeper.with_workflow(poll)
            if poller.prober and needs_current_preconditions(poll, scope):
                run_state = poll.run_state
                snapshot = poller.poll(whole=True)
                continue
            poll = with_rounds(poll, scope)
        if host_keeper is not None:
            poll = host_keeper.before_decision(poll)
        poll = with_waits(poll, scope)
        before = recorded
        recorded = observe(poll)
        poller.journal.record(
            changes(poll.now, before, recorded), poll.run_state.replaced, poll.run_state.updated_machines
        )
        verdict = decide(poll, scope)
        poll, verdict = _after_decision(poll, verdict, gatekeeper, host_keeper, remediator)
        ending = without_rounds(poll, verdict.sentence) if verdict.exit is not None else None
        session.renew_and_store(ending or poll)  # persist this poll's state before acting on its verdict
        poller.journal.say(poll.now, *log_lines.lines(verdict))
        poller.journal.progress(*log_lines.weighted_progress(poll))
        if ending is not None:
            return end_step(verdict, session, ending, notifier)
        for message in waiting(poll, verdict, scope):
            if message.id not in announced:
                announce_wait(poller.observer.cluster, poller.clock, poll, message)
                announced.add(message.id)
        if notifier is not None:
            poll = forecaster.repeat(notifier.after_poll(poll, verdict))
        rest(poller, session, poll, verdict.poll_within)
        also = gatekeeper.renewal.to_relist() if gatekeeper else frozenset()
        run_state = poll.run_state
        snapshot = poller.poll(whole=verdict.relist, also=also)


def _keepers(poller: Poller, session: Session) -> tuple[Gatekeeper | None, HostKeeper | None]:
    """Return what manages the permits and the hosts. Only a run that holds the Lease in enforce mode has them."""
    if not isinstance(session, LeaseSession) or not session.parameters.enforce:
        return None, None
    gatekeeper = Gatekeeper(poller.observer.cluster, poller.clock, poller.journal, session)
    hosts = HostKeeper(poller.observer.cluster, poller.clock, poller.journal, session, poller.prober, poller.glance)
    return gatekeeper, hosts


def _after_decision(
    poll: Poll,
    verdict: Verdict,
    gatekeeper: Gatekeeper | None,
    host_keeper: HostKeeper | None,
    remediator: "Remediator | None",
) -> tuple[Poll, Verdict]:
    """Let the keepers and the remediator act, and return the poll and the verdict as they have amended them."""
    if gatekeeper is not None:
        verdict = gatekeeper.after_poll(poll, verdict)
    if host_keeper is not None:
        poll, verdict = host_keeper.after_decision(poll, verdict)
    if remediator is not None:
        poll, verdict = remediator.after_poll(poll, verdict)
    if gatekeeper is not None and verdict.exit is not None:  # last, because an amended verdict can end the step
        verdict = gatekeeper.finish(poll, verdict)
    return poll, verdict


def end_step(verdict: Verdict, session: Session, poll: Poll, notifier: Notifier | None) -> Result:
    """Store the verdict that ends a step, notify, and return its result."""
    code = Exit(verdict.exit or Exit.DONE)
    result = Result(code, verdict.sentence, seen_at=poll.now, commands=verdict.commands, causes=verdict.causes)
    result = result.noting(session.summary_of_acts())
    if wait := verdict.suspension:
        poll = notifier.before_suspension(poll, verdict) if notifier else poll
        session.suspend(poll, wait)
        left = wait.until - poll.snapshot.server_time if wait.until else None
        return replace(result, suspension=wait, resume_in=left)
    result = result.noting(expiry_note(poll))
    result = result.noting(session.finish(poll, result))
    if notifier is not None:
        notifier.end(poll, result)
    return result


def rest(poller: Poller, session: Session, poll: Poll, period: timedelta, changed: Callable[[], bool] = bool) -> None:
    """Sleep for `period`, or until a watched Kubernetes object changes, and keep renewing the Lease meanwhile.

    Also return early if `changed()` is true after a renewal. The workloads that the next poll needs are read meanwhile.
    """
    if poller.workloads:
        poller.workloads.ask(workload_queries(poll))
    while period > timedelta(0):
        part = min(period, session.renew_every)
        if poller.wait(part):
            return
        period -= part
        session.renew_and_store(poll)
        if period and changed():
            return
