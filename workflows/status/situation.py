"""One look at everything a person asks about: the cluster, its Lease, and its latest run."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property

from guards.core.lasting import resumed
from guards.core.ledger import Ledger, is_under_way, with_history
from guards.core.look import Look, is_ready
from guards.core.memory import Memory
from guards.core.model import Pool, Snapshot
from guards.core.rollout.fold import advance
from guards.core.rollout.pins import pin
from guards.core.verdict import Wait
from guards.flags import BadInput, read_parameters
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.errors import Forbidden, Malformed, NotFound, NotServed
from guards.kube.fields import instant, text
from guards.kube.lease.ledger_annotations import ledger_of
from guards.kube.pace import FOR_A_PERSON, Pace
from guards.kube.ports import ManagementCluster
from guards.naming import lease_name
from guards.parameters import ASKED, SCOPES, Parameters, Scope
from guards.run import Poller
from workflows.status.mode import Liveness, Mode, Proof, prove
from workflows.status.pace import Paces, paces
from workflows.status.run import Run, read_run

PROOF_LASTS = timedelta(seconds=30)
"""`watch` probes a live gate no more often."""


def labels_of(parameters: Parameters) -> str:
    """What the runs of its Cluster are found by."""
    return f"capi-rollout/cluster={parameters.cluster_name},capi-rollout/namespace={parameters.cluster_namespace}"


@dataclass(frozen=True, slots=True)
class Watcher:
    """Who holds the Lease."""

    run: str
    """Namespace, name and UID of its Workflow."""
    looked_at: datetime | None
    """When it renewed the Lease last: every 15 s while it looks."""

    def is_run(self, run: Run) -> bool:
        return self.run.endswith(f"/{run.uid}")


@dataclass(frozen=True)  # without slots: cached properties
class Situation:
    """What one look has found."""

    look: Look
    ledger: Ledger
    watcher: Watcher | None
    run: Run | None
    """The latest one of this Cluster."""
    namespace: str
    """Of the runs."""
    unread: tuple[str, ...]
    """What could not be read, and why: nothing is known of it, which is not the same as nothing."""
    queued: tuple[Run, ...]
    """The runs that wait behind `run`."""
    mode: Mode = field(default_factory=Mode)
    proof: Proof | None = None
    """None in watch mode. A gate that is down is also `missing` in the snapshot, so that no rule relies on it."""

    @cached_property
    def in_run_scope(self) -> Look:
        """The poll with the active run's scope, which decides the pools that get permits."""
        if self.live is None or self.live.scope not in SCOPES:
            return self.look
        return replace(self.look, parameters=self.look.parameters.model_copy(update={"scope": Scope(self.live.scope)}))

    @property
    def live(self) -> Run | None:
        """The run that is under way, or queued."""
        return self.run if self.run is not None and self.run.live else None

    @property
    def is_supervised(self) -> bool:
        """Whether the active run has started a step that stores its progress."""
        return self.live is not None and is_under_way(self.ledger, self.live.uid)

    @cached_property
    def usual(self) -> Paces:
        """How long machines take here."""
        return paces(self.look.snapshot, self.ledger)


@dataclass
class Reader:
    """Looks again and again; what earlier looks have taught is kept, as a run keeps it. Raises guards.kube.errors."""

    cluster: ManagementCluster
    poller: Poller
    """Of the Cluster that is asked about. Budgets and timeouts are those of its latest run."""
    namespace: str
    """Of the Workflows."""
    name: str = ""
    """Of the run that is followed; "" = the latest."""
    limits: tuple[Pace, ...] = ()
    """What holds its reads back."""
    mode: Mode = field(default_factory=Mode)
    _live_at: datetime | None = None
    _memory: Memory | None = None
    _unread: dict[str, str] = field(default_factory=dict)

    @property
    def parameters(self) -> Parameters:
        return self.poller.observer.parameters

    def look(self) -> Situation:
        snapshot, proof = self._probed(self.poller.look())
        runs = self.poller.reachable(self._runs)
        run = foremost(runs)
        queued = tuple(other for other in runs if other.live and other is not run)
        ledger, watcher = self.poller.reachable(self.lease)
        if watcher and any(watcher.is_run(each) for each in runs if not each.live):
            watcher = None  # a run that is terminated leaves its Lease behind
        memory = self._memory or _memory(snapshot, ledger, watcher, run)
        parameters = _parameters(self.parameters, run).model_copy(update={"workflow_namespace": self.namespace})
        memory = _pinned_anew(memory, snapshot, parameters, first=self._memory is None)
        memory = _with_templates(memory, snapshot, ledger, run)
        look = advance(_with_suspend(_with_waits(memory, ledger, run), snapshot, run), snapshot, parameters)
        self._memory = look.memory
        if look.memory.progress != memory.progress:
            for limit in self.limits:
                limit.forgive()
        unread = tuple(self._unread.values())
        return Situation(look, ledger, watcher, run, self.namespace, unread, queued, self.mode, proof)

    def _probed(self, snapshot: Snapshot) -> tuple[Snapshot, Proof | None]:
        if snapshot.gate is None:
            return snapshot, None
        if snapshot.gate.missing:
            return snapshot, Proof(Liveness.DOWN, snapshot.gate.missing)
        if self._live_at and snapshot.taken_at - self._live_at < PROOF_LASTS:
            return snapshot, Proof(Liveness.LIVE)
        proof = prove(self.cluster, snapshot.cluster.namespace, snapshot.cluster.name)
        self._live_at = snapshot.taken_at if proof.state is Liveness.LIVE else None
        if proof.state is Liveness.DOWN:
            snapshot = replace(snapshot, gate=replace(snapshot.gate, missing=proof.reason))
        return snapshot, proof

    def watch(self) -> None:
        """From now on a change of a run ends a wait of the poller, as those of machines do."""
        for limit in self.limits:
            limit.allow(*FOR_A_PERSON)
        if WORKFLOW.name not in self._unread:
            self.cluster.watch([WORKFLOW], self.namespace, labels_of(self.parameters))

    def _runs(self) -> list[Run]:
        if self.name:
            return [read_run(self.cluster.get(WORKFLOW, self.namespace, self.name))]
        try:
            runs = self.cluster.list(WORKFLOW, self.namespace, labels_of(self.parameters), read_run)
        except (Forbidden, NotServed, Malformed) as error:
            self._unread[WORKFLOW.name] = f"the runs in namespace {self.namespace}: {error}"
            return []
        self._unread.pop(WORKFLOW.name, None)
        return runs

    def lease(self) -> tuple[Ledger, Watcher | None]:
        name = lease_name(self.parameters.cluster_name)
        try:
            lease = self.cluster.get(LEASE, self.parameters.cluster_namespace, name)
            holder = text(lease, "spec", "holderIdentity")
            found = ledger_of(lease), Watcher(holder, instant(lease, "spec", "renewTime")) if holder else None
        except NotFound:
            found = Ledger(), None
        except (Forbidden, Malformed) as error:
            self._unread[LEASE.name] = f"Lease {name}: {error}"
            return Ledger(), None
        self._unread.pop(LEASE.name, None)
        return found


def foremost(runs: Sequence[Run]) -> Run | None:
    """The one that is at work, else the next in the queue, else the latest."""
    live = [run for run in runs if run.live]
    if live:
        return min(live, key=lambda run: (run.phase == "Pending", run.created_at))
    return max(runs, key=lambda run: run.created_at, default=None)


def _memory(snapshot: Snapshot, ledger: Ledger, watcher: Watcher | None, run: Run | None) -> Memory:
    """What the run that is under way has learnt so far; without one everything begins with this look."""
    renewed = watcher.looked_at if watcher else None
    if run is None or ledger.progress is None or renewed is None or not is_under_way(ledger, run.uid):
        return with_history(Memory(started_at=snapshot.taken_at), ledger)
    memory = resumed(ledger.progress, renewed, snapshot.taken_at)
    # A step restarts all ages after a long gap. In a single poll, that would make every machine look unstable.
    return replace(memory, ages_since=ledger.progress.ages_since) if snapshot.gate else memory


def _pinned_anew(memory: Memory, snapshot: Snapshot, parameters: Parameters, *, first: bool) -> Memory:
    """Machines of a pool that is new, or has grown, may be down: until it is whole. A run ends then, a person looks on.

    At the `first` look no pool is new: the run, whose memory this may be, knows those of its own scope only.
    """
    if first:
        pins = advance(Memory(started_at=snapshot.taken_at), snapshot, parameters).memory.pinned
        return replace(memory, pinned={**pins, **memory.pinned})
    whole = {pool.uid: replace(pin(pool), idle=True) for pool in snapshot.pools if _is_whole(pool, snapshot)}
    return replace(memory, pinned={**memory.pinned, **whole})


def _with_templates(memory: Memory, snapshot: Snapshot, ledger: Ledger, run: Run | None) -> Memory:
    """Pin the templates that the active run began with. A run that has yet to begin pins the current ones."""
    if snapshot.gate is None:
        return memory
    templates = {pool.uid: pool.template for pool in snapshot.pools}
    if run and run.live and ledger.progress and is_under_way(ledger, run.uid):
        templates |= {uid: each.template for uid, each in ledger.progress.pinned.items()}
    pins = {uid: replace(each, template=templates.get(uid, "")) for uid, each in memory.pinned.items()}
    return replace(memory, pinned=pins)


def _with_waits(memory: Memory, ledger: Ledger, run: Run | None) -> Memory:
    """Take the deliberate waits from the active run: only its pods can evaluate all of them."""
    if run and run.live and (own := ledger.progress) and is_under_way(ledger, run.uid):
        if own.waited != memory.waited:
            memory = replace(memory, waited=own.waited, progress={**memory.progress, **own.progress})
        return replace(
            memory, observes=True, waits=own.waits, waiting_since=own.waiting_since, held_since=own.held_since
        )
    return replace(memory, observes=True, waits=(), waiting_since=None, held_since=None)


def _with_suspend(memory: Memory, snapshot: Snapshot, run: Run | None) -> Memory:
    """Take Argo's Suspend from the Workflow. The stored wait lags, and is missing while the run has no pod."""
    pools = snapshot.pools if snapshot.gate and run and run.suspended_in_argo else ()
    wait = Wait("suspended", "the Workflow is suspended in Argo", before="the next machine")
    others = (each for each in memory.waits if each.rule != wait.rule)
    return replace(memory, waits=(*(replace(wait, pool=str(pool)) for pool in pools), *others))


def _is_whole(pool: Pool, snapshot: Snapshot) -> bool:
    return sum(map(is_ready, snapshot.machines_in(pool))) == pool.replicas


def _parameters(asked: Parameters, run: Run | None) -> Parameters:
    """The budgets and timeouts of the run, for everything that is asked about; where it says none, the cluster's."""
    if run is None:
        return asked
    place = {"clusterName": asked.cluster_name, "clusterNamespace": asked.cluster_namespace, "scope": asked.scope.value}
    try:
        given = {knob.name: value for knob in ASKED if (value := run.parameters.get(knob.name))}
        own = {knob.field: getattr(asked, knob.field) for knob in ASKED if knob.name not in given}
        own |= {"enforce": asked.enforce, "worker_order": asked.worker_order}
        own |= {"control_plane_provider": asked.control_plane_provider, "sync_period": asked.sync_period}
        own |= {"canary": asked.canary, "checks": asked.checks, "exempt": asked.exempt}
        own |= {"preconditions": asked.preconditions, "waive": asked.waive}
        return read_parameters(given | place).model_copy(update=own)
    except BadInput:  # of another release
        return asked
