"""The two probes that keep a rollout from wiping data. Both read the workload cluster.

- `last_copies` asks each system under `storage` in rollout.yaml which Nodes have the last copy of some data.
- `local_volumes` finds the volumes that rollout.yaml says nothing about. They are grouped into *questions*, each of
  which the user can answer with one line of that file (see `guards.storage.unguarded`).

A failed read of the workload cluster is returned as a string with the cause, and becomes an UNKNOWN outcome.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import TypeVar

from guards.checks.outcome import Unusable
from guards.checks.session import WorkloadCluster
from guards.core.gate.conditions.preconditions import pools_to_replace
from guards.core.gate.machines.order import living
from guards.core.gate.machines.roster import key_of
from guards.core.model import Machine, Pool
from guards.core.outcomes import Outcome, Status
from guards.kube.access import MACHINE
from guards.kube.api.client import Client
from guards.kube.api.transport import TIMEOUT, ConnectionFailed
from guards.kube.capi.drains import drain_timeout
from guards.kube.errors import KubeError
from guards.kube.fields import annotation
from guards.kube.ports import Object
from guards.probes.circumstances import circumstances, deletes_nodes_at_once
from guards.probes.context import Context
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.preconditions import is_waived
from guards.shared.remedies import Remedy, in_workload_cluster, safe
from guards.shared.rules import RuleId
from guards.shared.storage import parse_storage
from guards.shared.text import printable
from guards.shared.workload_access import KUBECONFIGS
from guards.storage.contradictions import Contradiction, contradictions
from guards.storage.copies import Copies, LastCopy, copies_of
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import RULE, Policy, Question, Unguarded, holds
from guards.storage.unguarded.reading import read_unguarded

T = TypeVar("T")
_NOT_DRAINED = "machine.cluster.x-k8s.io/exclude-node-draining"
SECONDS = 40.0
"""The time for all reads of the workload cluster in one evaluation. The step cannot renew its Lease meanwhile."""


class TimedOut(str):
    """Why a read failed, if it ran out of time. Renewing the access would not help."""


def local_volumes(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield an outcome for each question about the cluster's volumes, and each node-local volume left in the pool."""
    policy = Policy.of(context.parameters)
    result = context.once(_read_unguarded)
    if isinstance(result, str):
        # A waiver of `local-volume` would hide the failed read. If other volumes must be checked too, report the
        # failure under their rule instead.
        needs_a_read = policy.all_volumes or context.kept.get((RULE, pool.uid))
        only_others = needs_a_read and is_waived(policy.waivers, "local-volume", pool.name)
        yield from _outcomes(context, pool, RULE if only_others else "local-volume", result)
        return
    # What would hold a later pool holds this one too, so that the run waits before its first machine.
    pools = [key_of(other) for other in (pool, *context.once(_rolling_pools))]
    context.kept[RULE, pool.uid] = False
    for question in context.once(_questions):
        is_held = holds(question, policy, pools)
        if is_held and not is_waived(policy.waivers, RULE, question.name):
            context.kept[RULE, pool.uid] = True  # so that a read that fails later does not end the hold
        if is_held or _reports_for_the_cluster(context, pool):
            yield Outcome(
                RULE,
                Status.FAILED if is_held else Status.SKIPPED,
                pool.reference,
                question.name,
                advice.cause(question),
                is_warning=not is_held,
                remedies=advice.answers(question, policy),
            )
    yield from _outcomes(context, pool, "local-volume", context.once(_single_claims))
    yield from _claims_to_be_stranded(context, pool, result)


def _claims_to_be_stranded(context: Context, pool: Pool, volumes: Unguarded) -> Iterator[Outcome]:
    """Warn of each disposable claim that will stay bound to a volume on a replaced machine.

    `preconditions.workloads` would notice such a claim only if a pod uses it during the rollout.
    """
    machine_of = {machine.node: machine.name for machine in living(context.snapshot.machines_in(pool))}
    for bound in volumes.disposable:
        claim = bound.volume.claim
        for node in sorted(bound.nodes & machine_of.keys()):
            text = f"claim {claim} stays bound to its disposable volume on Node {node}"
            text += ", so delete the claim if its pod does not start after the replacement"
            machine = machine_of[node]
            yield Outcome("local-volume", Status.SKIPPED, pool.reference, claim, text, machine, is_warning=True)


def last_copies(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield an outcome for each last copy, or obstacle, that a `storage` entry finds on the pool's machines."""
    copies = context.once(systems)
    if isinstance(copies, str):
        yield from _outcomes(context, pool, "last-copy", copies)
        return
    yield from _outcomes(context, pool, "last-copy", context.once(_last_copies_by_node))
    for system in copies:
        for name, text in system.unchecked:
            fix = safe("to have it checked, connect the cluster again", _connect_command(context))
            yield Outcome("storage-setup", Status.SKIPPED, pool.reference, name, text, remedies=(fix,))
    if _reports_for_the_cluster(context, pool):
        yield from _warnings(context, pool, copies)


def _warnings(context: Context, pool: Pool, copies: list[Copies]) -> Iterator[Outcome]:
    warning = partial(Outcome, "storage-setup", Status.SKIPPED, pool.reference, is_warning=True)
    for system in copies:
        for name, text in system.warnings:
            yield warning(name, text)
    for contradiction in context.once(_contradictions):
        if not contradiction.holds:
            yield warning(contradiction.name, contradiction.text, remedies=contradiction.remedies)


def _contradictions(context: Context) -> Mapping[Contradiction, set[str]]:
    """Return the Nodes with data on which an entry has each contradiction."""
    copies = context.once(systems)
    assert not isinstance(copies, str)
    nodes_of: dict[Contradiction, set[str]] = {}
    for entry, system in zip(parse_storage(context.parameters.storage), copies, strict=True):
        for pool in context.snapshot.pools:
            for machine in living(context.snapshot.machines_in(pool)):
                if machine.node not in system.data_nodes:
                    continue
                removal = circumstances(context, pool, machine, _object_of(context, machine) or {})
                for contradiction in contradictions(entry, removal):
                    nodes_of.setdefault(contradiction, set()).add(machine.node)
    return nodes_of


def systems(context: Context) -> list[Copies] | str:
    """Return what each storage system knows about its copies, or why that cannot be read."""
    if not (entries := parse_storage(context.parameters.storage)):
        return []
    return from_workload(context, KUBECONFIGS, lambda client: [copies_of(entry, client) for entry in entries])


def from_workload(context: Context, secret: str, read: Callable[[Client], T]) -> T | str:
    """Read the workload cluster. Return an error as text, because raising it would fail the whole poll."""
    new = WorkloadCluster(context.namespace, context.snapshot.cluster.name, context.tools.secrets)
    workload: WorkloadCluster = context.kept.setdefault("workload-cluster", new)
    ends_at = context.shared("workload-deadline", lambda: time.monotonic() + SECONDS)
    try:
        with workload.session(secret, max(0.0, ends_at - time.monotonic())) as client:
            return read(client)
    except (KubeError, OSError, Unusable, ValueError) as error:
        if time.monotonic() >= ends_at:
            return TimedOut(f"the workload cluster gave no result within {SECONDS:.0f}s")
        if isinstance(error, ConnectionFailed) and error.kind == TIMEOUT:
            return TimedOut(error)
        return str(error)


def timeout_remedies(cause: str) -> tuple[Remedy, ...]:
    """Return the remedy if this cause from `from_workload` is a timeout."""
    if not isinstance(cause, TimedOut):
        return ()
    suspects = "the load of the workload cluster's API server, the network to it, and the CPU of the run's pod"
    return (safe(f"check {suspects}; a run repeats the read by itself"),)


def failed_read_remedies(context: Context, cause: str) -> tuple[Remedy, ...]:
    return timeout_remedies(cause) or (safe("if access is missing, connect the cluster", _connect_command(context)),)


def drains_without_limit(context: Context, machine: Machine) -> bool:
    """Return whether Cluster API drains this machine with no timeout, so that a blocked drain would never end."""
    if (item := _object_of(context, machine)) is None:
        return False
    version = context.cluster.served_version(MACHINE)
    return annotation(item, _NOT_DRAINED) is None and drain_timeout(item, version, ("spec",)) is None


def _object_of(context: Context, machine: Machine) -> Object | None:
    listed = context.listed(MACHINE, context.namespace, f"{CLUSTER_LABEL}={context.snapshot.cluster.name}")
    return listed.get(machine.name)


def _applies(context: Context, pool: Pool, machine: Machine, hold: LastCopy) -> bool:
    if hold.only_blocks_drain:
        return drains_without_limit(context, machine)
    if hold.only_if_node_goes_at_once:
        return deletes_nodes_at_once(pool)
    if hold.unless_annotated:
        return annotation(_object_of(context, machine) or {}, hold.unless_annotated) is None
    return True


def _reports_for_the_cluster(context: Context, pool: Pool) -> bool:
    """Return whether this is the first pool to be replaced, so that a warning about the cluster appears only once."""
    rolling = context.once(_rolling_pools)
    return not rolling or rolling[0] == pool


def _rolling_pools(context: Context) -> list[Pool]:
    pools = pools_to_replace(context.snapshot)
    return [pool for pool in pools if context.parameters.covers(pool.scope) and not pool.is_paused]


def _read_unguarded(context: Context) -> Unguarded | str:
    """Return the volumes that nothing accounts for, or why they cannot be read."""
    if isinstance(copies := context.once(systems), str):
        return copies
    covered = frozenset[str]().union(*(system.covered for system in copies))
    policy = Policy.of(context.parameters)
    return from_workload(context, KUBECONFIGS, lambda client: read_unguarded(client, policy, covered))


def _questions(context: Context) -> list[Question]:
    """Return the questions about volumes that concern this rollout.

    Node-local volumes on machines that stay are left out, or the user would have to give them up to continue.
    """
    result = context.once(_read_unguarded)
    assert not isinstance(result, str)
    if context.every_pool:
        return list(result.questions)
    reached: set[str | None] = set()
    for pool in context.once(_rolling_pools):
        reached.update(machine.node for machine in living(context.snapshot.machines_in(pool)) if machine.outdated)
    questions = []
    for question in result.questions:
        if not question.is_node_local or any(bound.nodes & reached for bound in question.volumes):
            questions.append(question)
    return questions


def _single_claims(context: Context) -> Mapping[str | None, list[LastCopy]]:
    """Return the node-local volumes for which no question holds the run. For all that is known, each is a last copy."""
    policy = Policy.of(context.parameters)
    result = context.once(_read_unguarded)
    assert not isinstance(result, str)
    last = []
    for bound in result.local_outside(context.once(_questions), policy):
        for node in sorted(bound.nodes):
            text = advice.local_cause(bound, node)
            fixes = advice.local_answers(bound, policy)
            last.append(LastCopy(node, bound.volume.claim, text, fixes, "local-volume"))
    return _by_node(last)


def _last_copies_by_node(context: Context) -> Mapping[str | None, list[LastCopy]]:
    copies = context.once(systems)
    assert not isinstance(copies, str)
    last = []
    # These come first, because a wrong `disks` leads to wrong advice in the others.
    for contradiction, nodes in context.once(_contradictions).items():
        if not contradiction.holds:
            continue
        for node in nodes:
            text = f"Node {node} has data, and {contradiction.text}"
            last.append(LastCopy(node, contradiction.name, text, contradiction.remedies, "storage-setup"))
    for system in copies:
        last += system.last
    return _by_node(last)


def _by_node(last: Iterable[LastCopy]) -> Mapping[str | None, list[LastCopy]]:
    by_node: dict[str | None, list[LastCopy]] = {}
    for hold in last:
        by_node.setdefault(hold.node, []).append(hold)
    return by_node


def _outcomes(
    context: Context, pool: Pool, rule: RuleId, by_node: Mapping[str | None, list[LastCopy]] | str
) -> Iterator[Outcome]:
    if isinstance(by_node, str):
        text = f"the volumes cannot be read: {printable(by_node, 400)}"
        fixes = failed_read_remedies(context, by_node)
        yield Outcome(rule, Status.UNKNOWN, pool.reference, pool.name, text, remedies=fixes)
        return
    for machine in living(context.snapshot.machines_in(pool)):
        for hold in by_node.get(machine.node, ()):
            if not _applies(context, pool, machine, hold):
                continue
            remedies = tuple(in_workload_cluster(remedy) if remedy.commands else remedy for remedy in hold.remedies)
            yield Outcome(
                hold.rule, Status.FAILED, pool.reference, hold.name, hold.text, machine.name, remedies=remedies
            )


def _connect_command(context: Context) -> str:
    return cli_hint("connect", context.snapshot.cluster.name, context.namespace)
