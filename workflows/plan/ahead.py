"""One look at a cluster and at what is around it, and what a run that began now would decide."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from guards.core.gate.accounting import gate_of
from guards.core.gate.order import living
from guards.core.ledger import with_history
from guards.core.look import Look
from guards.core.memory import Memory
from guards.core.model import ClusterFacts, Snapshot
from guards.core.rollout.done import is_outdated
from guards.core.rollout.fold import advance
from guards.core.rollout.preflight import preflight, refusals, without_gate
from guards.core.rollout.strategy import resolve
from guards.core.verdict import Decision, Finding, Result
from guards.durations import parse_duration
from guards.kube.access import WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.errors import Forbidden, Malformed, NotFound, NotServed
from guards.kube.fields import annotation, seconds
from guards.kube.lease.fence import Fence
from guards.kube.ports import ManagementCluster, Object
from guards.naming import CLUSTER_LABEL, RUN_DEADLINE, WORKFLOW_TEMPLATE
from guards.parameters import Parameters, Scope
from guards.talos.certificate import from_pem
from workflows.manifests.pinning import UNLIMITED
from workflows.plan.commit import Change, Removal, applied
from workflows.plan.preconditions import probed
from workflows.status.gate import exempt_deployments
from workflows.status.insight import Insight
from workflows.status.situation import Reader, Situation

if TYPE_CHECKING:
    from workflows.plan.changes import Place
    from workflows.plan.files import Files

T = TypeVar("T")

NODE = Kind("Node", "", "nodes", ("v1",))
NAMESPACE_OF_CLUSTER = "cluster.x-k8s.io/cluster-namespace"
"""Beside CLUSTER_LABEL an annotation that Cluster API puts on the Nodes of its Clusters."""
_DEFAULT_DEADLINE = parse_duration(RUN_DEADLINE)


@dataclass(frozen=True, slots=True)
class Ahead:
    """What a plan is made of."""

    now: Situation
    """Its look is at the cluster as it is, or as it would be after a commit."""
    result: Result
    """What preflight says to that."""
    refusals: tuple[Finding, ...]
    manages_itself: bool | None
    """Whether its machines are those of the management cluster; None = that cannot be read."""
    commits: str = ""
    """Which ones are taken as applied; "" = none."""
    written: tuple[Insight, ...] = ()
    """What their files say against it."""
    elsewhere: tuple[str, ...] = ()
    """Pools that they change and that are not in this Cluster."""
    credential_ends: datetime | None = None
    """Of the caller's client certificate."""
    removals: tuple[Removal, ...] = ()
    """Pools that lose machines without a replacement, now or after the commits."""
    unread: tuple[str, ...] = ()
    """What may replace machines of this Cluster and could not be evaluated."""
    deadline: timedelta = _DEFAULT_DEADLINE
    """How long a run may last."""
    exempt: tuple[Change, ...] = ()
    """The changes of exempt MachineDeployments, which are not in the poll."""

    @property
    def look(self) -> Look:
        return self.now.look


def look_ahead(
    reader: Reader, parameters: Parameters, files: "Files | None" = None, deadline: str = RUN_DEADLINE
) -> Ahead:
    """`reader` reads all pools; `parameters`: of the run that would begin; `files`: what is taken as applied.

    `deadline` is used if the applied WorkflowTemplate gives none. Raises KubeError, Unreadable.
    """
    now = reader.look()
    snapshot, of_runs = now.look.snapshot, now.mode.applied_to(parameters)
    committed = tuple(_here(files.exempt, snapshot.cluster)) if files else ()
    preview = {"canary": parameters.canary or of_runs.canary, "exempt": (*of_runs.exempt, *committed)}
    preview |= {"waive": (*of_runs.waive, *parameters.waive)} if files else {}
    parameters = of_runs.model_copy(update={"workflow_namespace": now.namespace, **preview})
    exempt: tuple[Change, ...] = ()
    if files:
        names = exempt_deployments(parameters)
        changes: Iterator[Change] = _here(files.rolled, snapshot.cluster)
        exempt = tuple(each for each in changes if each.pool.scope is Scope.WORKERS and each.pool.name in names)
        files = replace(files, rolled={at: [c for c in each if c not in exempt] for at, each in files.rolled.items()})
        snapshot = applied(snapshot, _here(files.rolled, snapshot.cluster))
    else:  # the probes read live objects, which a commit has yet to change
        snapshot = probed(reader.cluster, parameters, snapshot, applied=now.mode.from_template)
    ledger, holder = Fence(reader.cluster, reader.poller.clock, parameters).peek()
    look = advance(with_history(Memory(started_at=snapshot.taken_at), ledger), snapshot, parameters)
    holder = None if now.live else holder  # the new run would wait for the lock, and find the Lease free
    result = preflight(look, ledger, None, holder)
    refused = refusals(look, ledger, holder) if result.decision is Decision.REFUSED else ()
    if (why := gate_of(snapshot).missing) and result.decision in (Decision.ROLL, Decision.REFUSED):
        result, refused = without_gate(look, why), ()
    return Ahead(
        now=replace(now, look=look),
        result=result,
        refusals=tuple(refused),
        manages_itself=_manages_itself(reader.cluster, parameters),
        commits=files.commits if files else "",
        written=_objections(files, snapshot) if files else (),
        elsewhere=tuple(_elsewhere(files, snapshot)) if files else (),
        removals=tuple(_removals(snapshot, [*_here(files.removed, snapshot.cluster)] if files else [])),
        unread=tuple(dict.fromkeys((*_unreadable(look), *(_unread(files, snapshot) if files else ())))),
        deadline=_deadline(reader.cluster, now.namespace, deadline),
        exempt=exempt,
    )


def _objections(files: "Files", snapshot: Snapshot) -> tuple[Insight, ...]:
    from workflows.plan import protection  # it imports the readers of git trees, which a plain `plan` does not need

    return protection.of_snapshot(snapshot, _here(files.removed, snapshot.cluster), files.objections)


def _deadline(cluster: ManagementCluster, namespace: str, configured: str) -> timedelta:
    try:
        applied = seconds(
            cluster.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE), "spec", "activeDeadlineSeconds"
        )
    except (Forbidden, NotFound, NotServed, Malformed):
        applied = None
    return applied if applied and applied < UNLIMITED else parse_duration(configured)  # unlimited: the steps keep it


def _removals(snapshot: Snapshot, written: list[Removal]) -> Iterator[Removal]:
    """Count the machines that exist. A pool that the snapshot lacks, of another kind for example, is as written."""
    left = {(each.kind, each.name): each for each in written}
    for pool in snapshot.pools:
        machines = len(living(snapshot.machines_in(pool)))
        if is_outdated(snapshot, pool) and resolve(pool.strategy.max_surge, pool.replicas, 1, up=True):
            machines = min(machines, pool.replicas)  # the rest are replacements that were created first
        wanted, why = (0, "it is being deleted") if pool.deleting else (pool.replicas, f"replicas is {pool.replicas}")
        found = left.pop((pool.kind, pool.name), Removal(pool.kind, pool.name, pool.scope, machines, wanted, why))
        if found.remaining is None or found.remaining < machines:
            yield replace(found, machines=machines)
    yield from left.values()


def _unreadable(look: Look) -> Iterator[str]:
    """Name a control plane of another kind, and pools whose machines cannot be compared with their templates."""
    reference = look.snapshot.cluster.control_plane_ref
    if reference and Scope.CONTROL_PLANE in look.scopes and not look.snapshot.pools_of(Scope.CONTROL_PLANE):
        yield str(reference)
    yield from (str(pool) for pool in look.pools if pool.unknown)


def _unread(files: "Files", snapshot: Snapshot) -> Iterator[str]:
    """Includes changed pools that match no live one: those of a ClusterClass have generated names."""
    yield from _here(files.unread, snapshot.cluster)
    names = {(pool.kind, pool.name) for pool in snapshot.pools}
    changes: Iterator[Change] = _here(files.rolled, snapshot.cluster)
    yield from (str(each.pool) for each in changes if (each.pool.kind, each.pool.name) not in names)


def _here(by_place: "Mapping[Place, Sequence[T]]", cluster: ClusterFacts) -> Iterator[T]:
    """Those of this Cluster; a file need not say which one it is for."""
    for place, changes in by_place.items():
        if place.cluster in ("", cluster.name) and place.namespace in ("", cluster.namespace):
            yield from changes


def _elsewhere(files: "Files", snapshot: Snapshot) -> Iterator[str]:
    names = {(pool.kind, pool.name) for pool in snapshot.pools}
    here = [change for change in _here(files.rolled, snapshot.cluster) if (change.pool.kind, change.pool.name) in names]
    for place, changes in files.rolled.items():
        yield from (f"{change.pool} of {place.cluster}" for change in changes if change not in here)


def _manages_itself(cluster: ManagementCluster, parameters: Parameters) -> bool | None:
    wanted = parameters.cluster_name, parameters.cluster_namespace
    try:
        return wanted in cluster.list(NODE, "", "", cluster_of)
    except Forbidden:
        return None


def cluster_of(node: Object) -> tuple[str | None, str | None]:
    return annotation(node, CLUSTER_LABEL), annotation(node, NAMESPACE_OF_CLUSTER)


def certificate_ends(path: str | None) -> datetime | None:
    """When a client certificate is over; None = there is none, or nothing tells."""
    try:
        return from_pem(Path(path).read_bytes()).end if path else None
    except (OSError, ValueError):
        return None
