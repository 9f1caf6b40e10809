"""Read snapshots of the cluster, and retry through outages of the management cluster's API.

A step's loop alternates between `Poller.poll`, which returns a snapshot, and `Poller.wait`, which sleeps until a watch
reports a change or the period is over. A snapshot is put together in this order:

1. The `observer` reads Cluster API's objects. It can reuse its lists of the kinds that have not changed.
2. The `prober`, if there is one, adds the results of the preconditions, such as "the new template exists". It reuses
   recent results too, unless `fresh` is set, as is needed before a permit.
3. The readings of the workloads, the host's boot, the heartbeats and any answers of etcd are added.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from guards.core.gate.machines.named import uses_permit
from guards.core.heartbeats import Heartbeats
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.workloads import WorkloadSource
from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError, Malformed, Unreachable
from guards.kube.migrations.newer import NewerFormat
from guards.kube.ports import Clock
from guards.output.journal import Journal
from guards.probes.prober import MAX_EVALUATION_TIME, SLOW_EVALUATION, Prober
from guards.shared.durations import format_duration
from guards.shared.values import Boot

if TYPE_CHECKING:
    from guards.runner.etcd_reader import EtcdReader

MANAGEMENT_OUTAGE_LIMIT = timedelta(minutes=15)
"""The longest outage of the management cluster's API that a step tolerates.

Outages are expected in a self-managed cluster, where the rollout also upgrades the API servers.
"""
_RETRY_AFTER = timedelta(seconds=5)  # between two attempts during an outage
_MIN_SLEEP = timedelta(milliseconds=1)  # a sleep ends once less than this is left


@dataclass
class Poller:
    """Reads snapshots. It retries during an API outage, and raises OutageTooLong if that lasts too long."""

    observer: Observer
    clock: Clock
    journal: Journal
    prober: Prober | None = None
    on_outage: Callable[[], bool] = lambda: True
    """A callback for when the management cluster's API cannot be read. With the gate, it revokes the run's permits.

    It is called after each failed attempt to read. Once it returns True, it is not called again during that outage.
    """
    get_heartbeats: Callable[[], Heartbeats | None] = lambda: None
    get_host_boot: Callable[[], Boot | None] = lambda: None  # to detect jumps of the clock
    workload_source: WorkloadSource | None = None
    etcd_reader: EtcdReader | None = None
    _changed_kinds: frozenset[Kind] = field(default_factory=frozenset)  # reported by a watch since the last poll
    _unreachable_since: datetime | None = None
    _outage_exit_codes: set[Exit] = field(default_factory=set)  # of the errors during the current outage

    def poll(self, *, full_read: bool = False, extra_kinds: frozenset[Kind] = frozenset()) -> Snapshot:
        """Read the cluster and return a snapshot, retrying during API outages.

        With `full_read`, list all kinds again, not only `extra_kinds` and those that a watch reported as changed.
        """
        self._changed_kinds |= extra_kinds
        if full_read:
            snapshot = self.call_with_retries(self.relist)
        else:
            snapshot = self.call_with_retries(lambda: self._read(self._changed_kinds))
        self._changed_kinds = frozenset()
        return snapshot

    def adopt_means(self, poll: Poll) -> bool:
        """Tell the probes how `--replace` removes its machine. Return True if they have examined the wrong spec."""
        if self.prober is None or self.prober.by_permit == uses_permit(poll):
            return False
        self.prober.by_permit = uses_permit(poll)
        return True

    def call_with_retries[T](self, request: Callable[[], T]) -> T:
        """Return the result of the read-only call `request`, retrying through outages."""
        is_outage_handled = False
        while True:
            try:
                answer = request()
            except NewerFormat:
                raise  # no retry can read it
            except (Unreachable, Malformed) as error:
                if not is_outage_handled:
                    is_outage_handled = self.on_outage()
                self._note_failure(error)
                self._sleep(self.observer.rate_limiter.seconds_until_allowed())
                self._changed_kinds |= self.clock.wait(_RETRY_AFTER.total_seconds())
            else:
                self._unreachable_since = None
                self._outage_exit_codes.clear()
                return answer

    def wait(self, period: timedelta) -> bool:
        """Sleep for `period`, or return True early once a watched object changes and the rate limit allows a poll."""
        self.call_with_retries(self.observer.watch)
        seconds = period.total_seconds()
        throttle = min(self.observer.rate_limiter.seconds_until_allowed(), seconds)
        self._sleep(throttle)
        if throttle == seconds:
            return False  # the rate limit has used up the whole period
        if not self._changed_kinds:
            self._changed_kinds = self.clock.wait(seconds - throttle)
        return bool(self._changed_kinds)

    def _sleep(self, seconds: float) -> None:
        """Sleep without waking early, and note which kinds change meanwhile, so that the next poll rereads them."""
        until = self.clock.now() + timedelta(seconds=seconds)
        while (time_left := until - self.clock.now()) >= _MIN_SLEEP:
            self._changed_kinds |= self.clock.wait(time_left.total_seconds())

    def relist(self) -> Snapshot:
        """Relist all kinds and return the snapshot. Raises KubeError without retrying."""
        return self._read(self.observer.polled_kinds, fresh=True)

    def read_without_probes(self) -> Snapshot:
        """Relist the Machines, and return a snapshot without preconditions. Raises KubeError without retrying."""
        return replace(self.observer.poll(), heartbeats=self.get_heartbeats())

    def _read(self, kinds: frozenset[Kind], *, fresh: bool = False) -> Snapshot:
        """Read one snapshot, with `kinds` listed again, and add the results of the probes and monitors."""
        if self.etcd_reader:
            self.etcd_reader.ask(fresh=fresh)
        if self.prober:
            snapshot = self._read_with_preconditions(self.prober, kinds, fresh=fresh)
        else:
            snapshot = self.observer.poll(kinds)
        if self.workload_source:
            snapshot = replace(snapshot, workload_readings=self.workload_source.readings())
        if boot := self.get_host_boot():
            snapshot = replace(snapshot, host_boot=boot)
        if heartbeats := self.get_heartbeats():
            snapshot = replace(snapshot, heartbeats=heartbeats)
        if self.etcd_reader:
            snapshot = self.etcd_reader.with_answers(snapshot)
        return snapshot

    def _read_with_preconditions(self, prober: Prober, kinds: frozenset[Kind], *, fresh: bool) -> Snapshot:
        """Read the cluster and probe its preconditions. After slow probes, read it again for current lists.

        Suppose that looking up an image takes 20 seconds. The list of Machines is then 20 seconds old, and a permit
        needs a recent one. So the objects are read a second time, and the probes' results are carried over to that
        snapshot. They count as current there only if no pool, machine or replacement has changed in between.
        """
        snapshot = self.observer.poll(kinds)
        began_at = self.clock.now()
        snapshot = prober.with_results(snapshot, fresh=fresh)
        probe_duration = self.clock.now() - began_at
        are_results_cached = snapshot.probe_results.evaluated_at != snapshot.taken_at
        if are_results_cached:
            return snapshot  # cached results must keep their age, even if this pod has stalled meanwhile

        prober.is_slow = probe_duration > SLOW_EVALUATION
        if probe_duration <= SLOW_EVALUATION:
            return snapshot
        if probe_duration > MAX_EVALUATION_TIME:
            return snapshot  # the results are too old, and the snapshot's age keeps a permit from being granted

        kinds_to_relist = self.observer.polled_kinds if snapshot.is_full_read else kinds
        fresh_snapshot = self.observer.poll(kinds_to_relist)
        # The first snapshot is discarded. If a successor was Ready in it or shortly afterwards, it may have received
        # data without any rule noticing. So a change of readiness is reported as a gap in the run's observations.
        has_readiness_changed = _ready_times_by_machine(fresh_snapshot) != _ready_times_by_machine(snapshot)
        has_gap = snapshot.follows_observation_gap or has_readiness_changed
        return prober.carry_results_over(snapshot, replace(fresh_snapshot, follows_observation_gap=has_gap))

    def _note_failure(self, error: KubeError) -> None:
        """Log the failed read, and raise OutageTooLong once the outage has reached its limit."""
        now = self.clock.now()
        if self._unreachable_since is None:
            self._unreachable_since = now
        self._outage_exit_codes.add(error.exit)
        limit = format_duration(MANAGEMENT_OUTAGE_LIMIT)
        self.journal.log_new_lines(now, f"poll failed: {error}; retrying for up to {limit}")
        if now - self._unreachable_since >= MANAGEMENT_OUTAGE_LIMIT:
            all_failed_alike = self._outage_exit_codes == {error.exit}
            exit_code = error.exit if all_failed_alike else Exit.UNREACHABLE
            raise OutageTooLong(f"no successful poll for {limit}: {error}", exit_code) from error


def _ready_times_by_machine(snapshot: Snapshot) -> dict[str, datetime | None]:
    return {machine.uid: machine.node_ready_since for machine in snapshot.machines if machine.node_name}


class OutageTooLong(KubeError):
    """Raised when reading the management cluster has kept failing for `MANAGEMENT_OUTAGE_LIMIT`.

    Retrying the step helps if the API was unreachable, but not if an object was malformed.
    """

    def __init__(self, text: str, exit: Exit) -> None:
        super().__init__(text)
        self.exit = exit
