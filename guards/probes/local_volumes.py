"""The probe that keeps a rollout from wiping volumes that rollout.yaml says nothing about.

Similar volumes, such as those of one StorageClass, form a `StorageQuestion`, which the user answers with one line of
rollout.yaml. An open question either holds the whole pool or is only a warning (see `guards.storage.unguarded`). Any
other volume on a machine's own disk holds just that machine, and so does an application's `hostPath`.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.roster import pool_key_of
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.api.client import Client
from guards.probes.context import ProbeContext
from guards.probes.last_copies import read_storage_reports
from guards.probes.node_holds import (
    HoldsByNode,
    failed_read_outcome,
    group_by_node,
    hold_outcomes,
    is_first_rolling_pool,
    rolling_pools,
)
from guards.probes.workload_reads import FailedRead, read_workload_cluster
from guards.shared.messages.rules import RuleId
from guards.shared.preconditions import is_waived
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.copies import NodeHold
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import holds_rollout
from guards.storage.unguarded.host_paths import Evidence, HostPathData, HostPathInventory
from guards.storage.unguarded.model import StorageQuestion, UnguardedVolumes
from guards.storage.unguarded.policy import UNGUARDED_RULE, VolumePolicy
from guards.storage.unguarded.reading import read_host_paths, read_unguarded


def check_local_volumes(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield an outcome for each question about the cluster's volumes, and each node-local volume left in the pool."""
    policy = VolumePolicy.from_parameters(context.parameters)
    reading = context.read_once(_read_unguarded)
    if isinstance(reading, FailedRead):
        yield failed_read_outcome(context, pool, _rule_for_failed_read(context, pool, policy), reading)
        return

    volumes, host_paths = reading
    questions = context.cached("volume-questions", lambda: _relevant_questions(context, volumes))
    outcomes = list(_question_outcomes(context, pool, questions, policy))
    context.process_cache[_was_held_key(pool)] = _has_unwaived_failure(outcomes, policy)
    yield from outcomes

    holds = context.cached("volume-holds", lambda: _local_volume_holds(volumes, questions, policy))
    yield from hold_outcomes(context, pool, holds)
    yield from _warn_of_stranded_claims(context, pool, volumes)
    yield from hold_outcomes(context, pool, context.cached("path-holds", lambda: _host_path_holds(context, host_paths)))


def _host_path_holds(context: ProbeContext, inventory: HostPathInventory) -> HoldsByNode:
    """Return the holds for the data in a `hostPath` that nothing accounts for.

    The process remembers where it has seen a pod, by the Machine's UID, because a successor can get the Node's name.
    """
    machines = exclude_deleting(context.snapshot.machines)
    uid_by_node = {machine.node_name: machine.uid for machine in machines}
    seen: dict[tuple[str, str, str], HostPathData] = context.process_cache.setdefault("host-paths", {})
    found = {}
    for data in inventory.locate([name for name in uid_by_node if name]):
        if uid := uid_by_node.get(data.node_name):
            found[uid, data.workload, data.path] = data
            if data.evidence is Evidence.POD:
                seen[uid, data.workload, data.path] = replace(data, evidence=Evidence.LEFT)
    for key, data in seen.items():
        if uid_by_node.get(data.node_name) == key[0] and not inventory.has_given_up(data):
            found.setdefault(key, data)

    policy = VolumePolicy.from_parameters(context.parameters)
    return group_by_node(advice.host_path_hold(data) for data in found.values() if not data.is_accounted_for(policy))


def _read_unguarded(context: ProbeContext) -> tuple[UnguardedVolumes, HostPathInventory] | FailedRead:
    """Return the volumes that nothing accounts for and the `hostPath`s, or why they cannot be read."""
    reports = context.read_once(read_storage_reports)
    if isinstance(reports, FailedRead):
        return reports
    covered_claims: set[str] = set()
    for report in reports:
        covered_claims.update(report.covered_claim_names)
    policy = VolumePolicy.from_parameters(context.parameters)

    def read(client: Client) -> tuple[UnguardedVolumes, HostPathInventory]:
        host_paths = read_host_paths(client)
        return read_unguarded(client, policy, covered_claims, host_paths.claim_mounts), host_paths

    return read_workload_cluster(context, KUBECONFIGS_SECRET, read)


def _relevant_questions(context: ProbeContext, volumes: UnguardedVolumes) -> list[StorageQuestion]:
    """Return the questions about volumes that concern this rollout.

    Node-local volumes on machines that stay are left out, or the user would have to give them up to continue.
    """
    if context.evaluates_all_pools:
        return list(volumes.questions)

    outdated_nodes: set[str] = set()
    for pool in context.read_once(rolling_pools):
        machines = exclude_deleting(context.snapshot.machines_in_pool(pool))
        outdated_nodes.update(machine.node_name for machine in machines if machine.outdated_reasons)

    questions = []
    for question in volumes.questions:
        if not question.is_node_local or any(volume.node_names & outdated_nodes for volume in question.volumes):
            questions.append(question)
    return questions


def _question_outcomes(
    context: ProbeContext, pool: Pool, questions: list[StorageQuestion], policy: VolumePolicy
) -> Iterator[PreconditionOutcome]:
    """Yield a failure for each question that holds the rollout, and a warning for each of the others."""
    # A question that would hold a later pool holds this pool too, so that the run waits before its first machine.
    pools = [pool, *context.read_once(rolling_pools)]
    pool_keys = list(map(pool_key_of, pools))
    for question in questions:
        is_held = holds_rollout(question, policy, pool_keys)
        if is_held or is_first_rolling_pool(context, pool):  # warn once, not for every pool
            yield PreconditionOutcome(
                rule=UNGUARDED_RULE,
                status=Status.FAILED if is_held else Status.SKIPPED,
                pool_reference=pool.reference,
                object_name=question.waiver_name,
                message=advice.describe_question(question),
                is_warning=not is_held,
                remedies=advice.question_remedies(question, policy),
            )


def _local_volume_holds(
    volumes: UnguardedVolumes, questions: list[StorageQuestion], policy: VolumePolicy
) -> HoldsByNode:
    """Return the node-local volumes for which no question holds the run. For all that is known, each is a last copy."""
    node_holds = []
    for bound_volume in volumes.local_volumes_outside(questions, policy):
        for node_name in sorted(bound_volume.node_names):
            message = advice.describe_local_volume(bound_volume, node_name)
            remedies = advice.local_volume_remedies(bound_volume, policy)
            node_holds.append(NodeHold(node_name, bound_volume.key, message, remedies=remedies, rule="local-volume"))
    return group_by_node(node_holds)


def _warn_of_stranded_claims(
    context: ProbeContext, pool: Pool, volumes: UnguardedVolumes
) -> Iterator[PreconditionOutcome]:
    """Warn of each disposable claim that will stay bound to a volume on a replaced machine.

    `preconditions.workloads` would notice such a claim only if a pod uses it during the rollout.
    """
    machines = exclude_deleting(context.snapshot.machines_in_pool(pool))
    machine_by_node = {machine.node_name: machine.name for machine in machines}
    for bound_volume in volumes.disposable_volumes:
        claim_key = bound_volume.volume.claim_key
        for node_name in sorted(bound_volume.node_names & machine_by_node.keys()):
            message = (
                f"claim {claim_key} stays bound to its disposable volume on Node {node_name}, "
                "so delete the claim if its pod does not start after the replacement"
            )
            yield PreconditionOutcome(
                rule="local-volume",
                status=Status.SKIPPED,
                pool_reference=pool.reference,
                object_name=claim_key,
                message=message,
                machine_name=machine_by_node[node_name],
                is_warning=True,
            )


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


def _has_unwaived_failure(outcomes: list[PreconditionOutcome], policy: VolumePolicy) -> bool:
    return any(outcome.status is Status.FAILED and not outcome.is_waived(policy.waivers) for outcome in outcomes)
