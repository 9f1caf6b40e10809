"""The two probes that keep a rollout from wiping data. Both read the workload cluster.

- `check_last_copies` asks each system under `storage` in rollout.yaml which Nodes have the last copy of some data.
- `check_local_volumes` finds the volumes that rollout.yaml says nothing about. They are grouped into *questions*, each of
  which the user can answer with one line of that file (see `guards.storage.unguarded`).

A failed read of the workload cluster is returned as a string with the cause, and becomes an UNKNOWN outcome.

A probe evaluates a precondition for one pool at a time. The volumes belong to the whole cluster, so the helpers are
called through `context.read_once`, which shares one result among all pools. A FAILED outcome with a `machine` holds
that machine, and one without it holds the pool. A SKIPPED outcome holds nothing, and is how a warning is reported.

`check_local_volumes` reports, in this order:

1. each question, as a failure or a warning;
2. each remaining volume on a machine's own disk, as a `NodeHold`, which is a reason not to remove one Node;
3. a warning for each claim whose data may be lost, but whose pod may then be unable to start.

`check_last_copies` reports, in this order:

1. the `NodeHold`s, which come from the storage systems and from *contradictions*: mismatches between a `storage` entry
   and the way in which machines are really removed;
2. what the systems could not check;
3. the warnings about their setup, for the first pool only.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial

from guards.core.gate.conditions.preconditions import pools_to_replace
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Machine, Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import MACHINE
from guards.kube.capi.drains import read_drain_timeout
from guards.kube.fields import get_annotation
from guards.kube.ports import Object
from guards.probes.circumstances import deletes_nodes_at_once, read_removal_circumstances
from guards.probes.context import ProbeContext
from guards.probes.workload_reads import connect_command_hint, failed_read_remedies, read_workload_cluster
from guards.shared.naming import CLUSTER_LABEL, SKIP_DRAIN
from guards.shared.preconditions import is_waived
from guards.shared.remedies import in_workload_cluster, safe_remedy
from guards.shared.rules import RuleId
from guards.shared.storage import parse_storage
from guards.shared.text import printable
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.contradictions import Contradiction, find_contradictions
from guards.storage.copies import NodeHold, StorageReport, copies_of
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import (
    UNGUARDED_RULE,
    StorageQuestion,
    UnguardedVolumes,
    VolumePolicy,
    holds_rollout,
)
from guards.storage.unguarded.reading import read_unguarded

_MAX_CAUSE_LENGTH = 400


def check_local_volumes(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield an outcome for each question about the cluster's volumes, and each node-local volume left in the pool."""
    policy = VolumePolicy.from_parameters(context.parameters)
    volumes = context.read_once(_read_unguarded)
    if isinstance(volumes, str):
        rule = _rule_for_failed_read(context, pool, policy)
        yield _failed_read_outcome(context, pool, rule, cause=volumes)
        return

    context.process_cache[_was_held_key(pool)] = _is_held_by_question(context, pool, policy)
    yield from _question_outcomes(context, pool, policy)
    yield from _hold_outcomes(context, pool, context.read_once(_local_volume_holds))
    yield from _warn_of_stranded_claims(context, pool, volumes)


def _read_unguarded(context: ProbeContext) -> UnguardedVolumes | str:
    """Return the volumes that nothing accounts for, or why they cannot be read."""
    reports = context.read_once(read_storage_reports)
    if isinstance(reports, str):
        return reports
    covered = frozenset(volume for report in reports for volume in report.covered_claim_names)
    policy = VolumePolicy.from_parameters(context.parameters)
    return read_workload_cluster(context, KUBECONFIGS_SECRET, lambda client: read_unguarded(client, policy, covered))


def _cached_volumes(context: ProbeContext) -> UnguardedVolumes:
    volumes = context.read_once(_read_unguarded)
    assert not isinstance(volumes, str)  # `check_local_volumes` returns early after a failed read
    return volumes


def _rule_for_failed_read(context: ProbeContext, pool: Pool, policy: VolumePolicy) -> RuleId:
    """Return the rule under which to report that the volumes cannot be read.

    A waiver of `local-volume` would hide the failure. If other volumes must be checked too, their rule is used instead.

    For example, the user has waived `local-volume`, and a question about a replicated storage system holds the pool.
    Then one read times out. If that were reported as `local-volume`, it would be waived, and a machine could go.
    """
    was_held = context.process_cache.get(_was_held_key(pool))
    checks_other_volumes = policy.guards_all_volumes or was_held
    if checks_other_volumes and is_waived(policy.waivers, "local-volume", pool.name):
        return UNGUARDED_RULE
    return "local-volume"


def _was_held_key(pool: Pool) -> tuple[str, str]:
    """Return the cache key that remembers whether a question holds the pool, in case the next read fails."""
    return UNGUARDED_RULE, pool.uid


def _is_held_by_question(context: ProbeContext, pool: Pool, policy: VolumePolicy) -> bool:
    pool_keys = _pool_keys_to_check(context, pool)
    return any(
        holds_rollout(question, policy, pool_keys)
        and not is_waived(policy.waivers, UNGUARDED_RULE, question.waiver_name)
        for question in context.read_once(_relevant_questions)
    )


def _pool_keys_to_check(context: ProbeContext, pool: Pool) -> list[str]:
    # A question that would hold a later pool holds this pool too, so that the run waits before its first machine.
    pools = [pool, *context.read_once(_rolling_pools)]
    return list(map(pool_key_of, pools))


def _question_outcomes(context: ProbeContext, pool: Pool, policy: VolumePolicy) -> Iterator[PreconditionOutcome]:
    """Yield a failure for each question that holds the rollout, and a warning for each of the others."""
    pool_keys = _pool_keys_to_check(context, pool)
    for question in context.read_once(_relevant_questions):
        is_held = holds_rollout(question, policy, pool_keys)
        if is_held or _is_first_rolling_pool(context, pool):
            yield PreconditionOutcome(
                rule=UNGUARDED_RULE,
                status=Status.FAILED if is_held else Status.SKIPPED,
                pool_reference=pool.reference,
                object_name=question.waiver_name,
                message=advice.describe_question(question),
                is_warning=not is_held,
                remedies=advice.question_remedies(question, policy),
            )


def _relevant_questions(context: ProbeContext) -> list[StorageQuestion]:
    """Return the questions about volumes that concern this rollout.

    Node-local volumes on machines that stay are left out, or the user would have to give them up to continue.
    """
    all_questions = _cached_volumes(context).questions
    if context.evaluates_all_pools:
        return list(all_questions)

    outdated_nodes: set[str | None] = set()
    for pool in context.read_once(_rolling_pools):
        machines = exclude_deleting(context.snapshot.machines_in_pool(pool))
        outdated_nodes.update(machine.node_name for machine in machines if machine.outdated_reasons)

    def is_relevant(question: StorageQuestion) -> bool:
        if not question.is_node_local:
            return True
        return any(bound_volume.node_names & outdated_nodes for bound_volume in question.volumes)

    return [question for question in all_questions if is_relevant(question)]


def _local_volume_holds(context: ProbeContext) -> Mapping[str | None, list[NodeHold]]:
    """Return the node-local volumes for which no question holds the run. For all that is known, each is a last copy."""
    policy = VolumePolicy.from_parameters(context.parameters)
    volumes = _cached_volumes(context)
    questions = context.read_once(_relevant_questions)

    node_holds = []
    for bound_volume in volumes.local_volumes_outside(questions, policy):
        for node in sorted(bound_volume.node_names):
            text = advice.describe_local_volume(bound_volume, node)
            fixes = advice.local_volume_remedies(bound_volume, policy)
            node_holds.append(NodeHold(node, bound_volume.volume.claim_key, text, remedies=fixes, rule="local-volume"))
    return _group_by_node(node_holds)


def _warn_of_stranded_claims(
    context: ProbeContext, pool: Pool, volumes: UnguardedVolumes
) -> Iterator[PreconditionOutcome]:
    """Warn of each disposable claim that will stay bound to a volume on a replaced machine.

    `preconditions.workloads` would notice such a claim only if a pod uses it during the rollout.
    """
    machines = exclude_deleting(context.snapshot.machines_in_pool(pool))
    machine_by_node = {machine.node_name: machine.name for machine in machines}
    for bound_volume in volumes.disposable_volumes:
        claim = bound_volume.volume.claim_key
        for node in sorted(bound_volume.node_names & machine_by_node.keys()):
            text = f"claim {claim} stays bound to its disposable volume on Node {node}"
            text += ", so delete the claim if its pod does not start after the replacement"
            machine = machine_by_node[node]
            yield PreconditionOutcome(
                rule="local-volume",
                status=Status.SKIPPED,
                pool_reference=pool.reference,
                object_name=claim,
                message=text,
                machine_name=machine,
                is_warning=True,
            )


def check_last_copies(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield an outcome for each last copy, or obstacle, that a `storage` entry finds on the pool's machines."""
    reports = context.read_once(read_storage_reports)
    if isinstance(reports, str):
        yield _failed_read_outcome(context, pool, "last-copy", reports)
        return

    yield from _hold_outcomes(context, pool, context.read_once(_storage_system_holds))
    for report in reports:
        for name, text in report.unreadable_objects:
            fix = safe_remedy("to have it checked, connect the cluster again", connect_command_hint(context))
            yield PreconditionOutcome(
                rule="storage-setup",
                status=Status.SKIPPED,
                pool_reference=pool.reference,
                object_name=name,
                message=text,
                remedies=(fix,),
            )
    if _is_first_rolling_pool(context, pool):
        yield from _setup_warnings(context, pool, reports)


def read_storage_reports(context: ProbeContext) -> list[StorageReport] | str:
    """Return what each storage system knows about its copies, or why that cannot be read."""
    entries = parse_storage(context.parameters.storage)
    if not entries:
        return []
    return read_workload_cluster(
        context, KUBECONFIGS_SECRET, lambda client: [copies_of(entry, client) for entry in entries]
    )


def _cached_reports(context: ProbeContext) -> list[StorageReport]:
    reports = context.read_once(read_storage_reports)
    assert not isinstance(reports, str)  # `check_last_copies` returns early after a failed read
    return reports


def _storage_system_holds(context: ProbeContext) -> Mapping[str | None, list[NodeHold]]:
    """Return all holds of the storage systems, by the name of the Node that they hold."""
    reports = _cached_reports(context)

    node_holds = []
    # Contradictions come first: if an entry's `disks` setting is wrong, so is the advice of the other holds.
    for contradiction, nodes in context.read_once(_nodes_by_contradiction).items():
        if not contradiction.holds_machine:
            continue
        for node in nodes:
            text = f"Node {node} has data, and {contradiction.text}"
            hold = NodeHold(
                node, contradiction.waiver_name, text, remedies=contradiction.remedies, rule="storage-setup"
            )
            node_holds.append(hold)
    for report in reports:
        node_holds += report.node_holds
    return _group_by_node(node_holds)


def _setup_warnings(context: ProbeContext, pool: Pool, reports: list[StorageReport]) -> Iterator[PreconditionOutcome]:
    warning = partial(PreconditionOutcome, "storage-setup", Status.SKIPPED, pool.reference, is_warning=True)
    for report in reports:
        for name, text in report.warnings:
            yield warning(name, text)
    for contradiction in context.read_once(_nodes_by_contradiction):
        if not contradiction.holds_machine:
            yield warning(contradiction.waiver_name, contradiction.text, remedies=contradiction.remedies)


def _nodes_by_contradiction(context: ProbeContext) -> Mapping[Contradiction, set[str]]:
    """Return each mismatch between a `storage` entry and how machines are removed, with the Nodes that it affects."""
    reports = _cached_reports(context)
    entries = parse_storage(context.parameters.storage)

    affected_nodes: dict[Contradiction, set[str]] = {}
    for entry, report in zip(entries, reports, strict=True):
        for pool in context.snapshot.pools:
            for machine in exclude_deleting(context.snapshot.machines_in_pool(pool)):
                if machine.node_name not in report.data_node_names:
                    continue
                machine_object = _machine_object(context, machine) or {}
                circumstances = read_removal_circumstances(context, pool, machine, machine_object)
                for contradiction in find_contradictions(entry, circumstances):
                    affected_nodes.setdefault(contradiction, set()).add(machine.node_name)
    return affected_nodes


# helpers of both probes


def _failed_read_outcome(context: ProbeContext, pool: Pool, rule: RuleId, cause: str) -> PreconditionOutcome:
    text = f"the volumes cannot be read: {printable(cause, _MAX_CAUSE_LENGTH)}"
    fixes = failed_read_remedies(context, cause)
    return PreconditionOutcome(
        rule=rule,
        status=Status.UNKNOWN,
        pool_reference=pool.reference,
        object_name=pool.name,
        message=text,
        remedies=fixes,
    )


def _hold_outcomes(
    context: ProbeContext, pool: Pool, by_node: Mapping[str | None, list[NodeHold]]
) -> Iterator[PreconditionOutcome]:
    """Yield a failed outcome for each hold that applies to one of the pool's machines."""
    for machine in exclude_deleting(context.snapshot.machines_in_pool(pool)):
        for hold in by_node.get(machine.node_name, ()):
            if not _hold_applies(context, pool, machine, hold):
                continue
            remedies = []
            for remedy in hold.remedies:
                remedies.append(in_workload_cluster(remedy) if remedy.commands else remedy)
            yield PreconditionOutcome(
                rule=hold.rule,
                status=Status.FAILED,
                pool_reference=pool.reference,
                object_name=hold.waiver_name,
                message=hold.text,
                machine_name=machine.name,
                remedies=tuple(remedies),
            )


def _hold_applies(context: ProbeContext, pool: Pool, machine: Machine, hold: NodeHold) -> bool:
    """Return whether a hold applies to this machine. Some holds depend on how the machine would be removed."""
    if hold.only_blocks_drain:
        return drains_without_timeout(context, machine)
    if hold.only_if_node_deleted_early:
        return deletes_nodes_at_once(pool)
    if hold.exempting_annotation:
        machine_object = _machine_object(context, machine) or {}
        return get_annotation(machine_object, hold.exempting_annotation) is None
    return True


def drains_without_timeout(context: ProbeContext, machine: Machine) -> bool:
    """Return whether Cluster API drains this machine with no timeout, so that a blocked drain would never end."""
    machine_object = _machine_object(context, machine)
    if machine_object is None:
        return False
    version = context.cluster.served_version(MACHINE)
    if get_annotation(machine_object, SKIP_DRAIN) is not None:
        return False
    return read_drain_timeout(machine_object, version, ("spec",)) is None


def _machine_object(context: ProbeContext, machine: Machine) -> Object | None:
    selector = f"{CLUSTER_LABEL}={context.snapshot.cluster.name}"
    return context.list_by_name(MACHINE, context.namespace, selector).get(machine.name)


def _is_first_rolling_pool(context: ProbeContext, pool: Pool) -> bool:
    """Return whether this is the first pool to be replaced, so that a warning about the cluster appears only once."""
    rolling = context.read_once(_rolling_pools)
    return not rolling or rolling[0] == pool


def _rolling_pools(context: ProbeContext) -> list[Pool]:
    pools = pools_to_replace(context.snapshot)
    return [pool for pool in pools if context.parameters.covers(pool.scope) and not pool.is_paused]


def _group_by_node(node_holds: Iterable[NodeHold]) -> Mapping[str | None, list[NodeHold]]:
    by_node: dict[str | None, list[NodeHold]] = {}
    for hold in node_holds:
        by_node.setdefault(hold.node_name, []).append(hold)
    return by_node
