"""Probes: no machine has a node-local volume that nothing looks after, or the last copy of some data."""

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from guards.checks.outcome import Unusable
from guards.checks.session import WorkloadCluster
from guards.core.gate.conditions.preconditions import pools_to_replace
from guards.core.gate.machines.order import living
from guards.core.model import Machine, Pool
from guards.core.outcomes import Outcome, Status
from guards.kube.access import MACHINE
from guards.kube.api.client import Client
from guards.kube.capi.drains import drain_timeout
from guards.kube.errors import KubeError
from guards.kube.fields import annotation
from guards.kube.fields import text as text_at
from guards.kube.ports import Object
from guards.probes.context import SECONDS, Context
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.remedies import in_workload_cluster, safe
from guards.shared.rules import RuleId
from guards.shared.storage import parse_storage
from guards.shared.text import printable
from guards.shared.workload_access import KUBECONFIGS
from guards.storage.copies import Copies, LastCopy, copies_of
from guards.storage.volumes import local_volumes as read_local_volumes

T = TypeVar("T")
_NOT_DRAINED = "machine.cluster.x-k8s.io/exclude-node-draining"


def local_volumes(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield an outcome for each bound node-local volume on the pool's machines that no `storage` entry covers."""
    return _outcomes(context, pool, "local-volume", context.once(_uncovered))


def last_copies(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield an outcome for each last copy, or obstacle, that a `storage` entry finds on the pool's machines."""
    found = context.once(systems)
    last = found if isinstance(found, str) else [each for system in found for each in system.last]
    yield from _outcomes(context, pool, "last-copy", last)
    for name, text in () if isinstance(found, str) else (each for system in found for each in system.unchecked):
        fix = safe("to have it checked, connect the cluster again", _connect(context))
        yield Outcome("storage-setup", Status.SKIPPED, pool.reference, name, text, remedies=(fix,))
    if not isinstance(found, str) and _reports_for_the_cluster(context, pool):
        for system in found:
            for name, text in system.warnings:
                yield Outcome("storage-setup", Status.SKIPPED, pool.reference, name, text, is_warning=True)


def systems(context: Context) -> list[Copies] | str:
    """Return what each storage system knows about its copies, or why that cannot be read."""
    if not (entries := parse_storage(context.parameters.storage)):
        return []
    return from_workload(context, KUBECONFIGS, lambda client: [copies_of(entry, client) for entry in entries])


def from_workload(context: Context, secret: str, read: Callable[[Client], T]) -> T | str:
    """Read the workload cluster. Return an error as text, because raising it would fail the whole poll."""
    new = WorkloadCluster(context.namespace, context.snapshot.cluster.name, context.tools.secrets)
    workload: WorkloadCluster = context.kept.setdefault("workload-cluster", new)
    try:
        with workload.session(secret, SECONDS) as client:
            return read(client)
    except (KubeError, OSError, Unusable, ValueError) as error:
        return str(error)


def drains_without_limit(context: Context, machine: Machine) -> bool:
    if (item := _object_of(context, machine)) is None:
        return False
    version = context.cluster.served_version(MACHINE)
    return annotation(item, _NOT_DRAINED) is None and drain_timeout(item, version, ("spec",)) is None


def _object_of(context: Context, machine: Machine) -> Object | None:
    listed = context.listed(MACHINE, context.namespace, f"{CLUSTER_LABEL}={context.snapshot.cluster.name}")
    return listed.get(machine.name)


def _applies(context: Context, machine: Machine, hold: LastCopy) -> bool:
    if hold.only_blocks_drain:
        return drains_without_limit(context, machine)
    if hold.only_on_sidero:
        return text_at(_object_of(context, machine) or {}, "spec", "infrastructureRef", "kind") == "MetalMachine"
    if hold.unless_annotated:
        return annotation(_object_of(context, machine) or {}, hold.unless_annotated) is None
    return True


def _reports_for_the_cluster(context: Context, pool: Pool) -> bool:
    """Return whether this is the first pool to be replaced, so that a warning about the cluster appears only once."""
    rolling = [other for other in pools_to_replace(context.snapshot) if context.parameters.covers(other.scope)]
    return not rolling or rolling[0] == pool


def _uncovered(context: Context) -> list[LastCopy] | str:
    """Return the node-local volumes that no entry covers. For all that is known, each is a last copy."""
    if isinstance(found := context.once(systems), str):
        return found
    if isinstance(volumes := from_workload(context, KUBECONFIGS, read_local_volumes), str):
        return volumes
    covered = {claim for system in found for claim in system.covered}
    fix = "move the data of {}, or add the entry for its storage system and connect again (docs/storage.md)"
    return [
        LastCopy(
            node,
            claim,
            f"claim {claim} is on a disk of Node {node}, and no storage entry covers it",
            (safe(fix.format(claim)),),
            "local-volume",
        )
        for node, claim in ((each.node, each.volume.claim) for each in volumes)
        if claim not in covered
    ]


def _outcomes(context: Context, pool: Pool, rule: RuleId, found: Iterable[LastCopy] | str) -> Iterator[Outcome]:
    if isinstance(found, str):
        text = f"the volumes cannot be read: {printable(found, 400)}"
        fix = safe("if access is missing, connect the cluster", _connect(context))
        yield Outcome(rule, Status.UNKNOWN, pool.reference, pool.name, text, remedies=(fix,))
        return
    for machine in living(context.snapshot.machines_in(pool)):
        for each in (each for each in found if each.node == machine.node):
            if not _applies(context, machine, each):
                continue
            remedies = tuple(in_workload_cluster(one) if one.commands else one for one in each.remedies)
            yield Outcome(
                each.rule, Status.FAILED, pool.reference, each.name, each.text, machine.name, remedies=remedies
            )


def _connect(context: Context) -> str:
    return cli_hint("connect", context.snapshot.cluster.name, context.namespace)
