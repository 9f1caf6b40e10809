"""What the backstop announces about a stop: each commit that it holds, and the successors that no run watches."""

from guards.core.gate.conditions.workloads import inspect_or_revert_remedies
from guards.core.gate.replacements.baselines import (
    build_comparison,
    comparison_waits,
    latest_reading,
)
from guards.core.gate.replacements.hooks import find_successor
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Pool, Snapshot
from guards.core.notifications.backstop.machine_problems import Problems
from guards.core.poll import Poll, timestamp_age
from guards.core.replacements import Replacement
from guards.core.request_record import STOP_TOPIC_PREFIX, Ending, RequestRecord, fingerprint
from guards.core.requests.reminders import BackstopNotice
from guards.core.stops.lost_lease import LOSS_TEXT
from guards.core.stops.pools import stopped_pools_with_work
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.workloads import BaselineComparison
from guards.parameters import Scope
from guards.shared.messages.remedies import new_run_remedy

_LOST_LEASE_TOPIC = "lost-lease"
_SPEC_PART_LENGTH = 12  # topics are stored, so another length would look like a commit


def machine_spec(snapshot: Snapshot, pool: Pool) -> dict[str, str]:
    """Return what the pool's machines are to become, by part. Neither a restore nor a scaling changes that."""
    parts = pool.spec_parts or {"template": pool.template_fingerprint}
    spec = {"version": pool.version} | {name: value[:_SPEC_PART_LENGTH] for name, value in parts.items()}
    topology = snapshot.cluster.topology
    follows_topology = pool.pending_upgrade_message or pool.scope is Scope.CONTROL_PLANE
    if topology and follows_topology and pool.version != topology.version:
        spec["upgrade"] = topology.version  # which a ClusterClass is yet to give the pool
    return spec


def stop_topic(snapshot: Snapshot) -> str:
    """Return the topic of a stopped rollout. It changes with each commit to the machines, which is thus news."""
    parts = []
    for pool in snapshot.pools:
        # An autoscaler changes `replicas` often. Only a scale-down that has not happened can be held.
        is_shrinking = sum(not machine.deleting_since for machine in snapshot.machines_in_pool(pool)) > pool.replicas
        parts.append(f"{pool.reference} {sorted(machine_spec(snapshot, pool).items())} {is_shrinking}")
    return STOP_TOPIC_PREFIX + fingerprint(*sorted(parts))


def lost_lease_notice(poll: Poll, record: RequestRecord) -> BackstopNotice | None:
    """Return a notice if the Lease was lost. It pages nobody, because the stop holds nothing yet."""
    if not (record.stop.is_lease_lost and poll.parameters.enforce):
        return None
    text = f"{LOSS_TEXT}, so no run starts by itself and the next commit will be held"
    remedy = new_run_remedy(commands.submit(poll), text="end the stop")
    finding = Finding("stopped", text, remedies=(remedy,))
    return BackstopNotice(_LOST_LEASE_TOPIC, (finding,), is_deliberate=True, repeats_daily=True)


def workloads_cause(successor_name: str) -> str:
    return f"workloads {successor_name}"


def due_comparisons(poll: Poll, record: RequestRecord) -> tuple[BaselineComparison, ...]:
    """Return the comparisons of workloads that a stop has left out, and that should pass by now."""
    comparisons = (build_comparison(poll, replacement) for replacement in _unwatched_replacements(poll, record))
    return tuple(filter(None, comparisons))


def find_workload_problems(poll: Poll, record: RequestRecord) -> Problems:
    """Return the successors of a stopped rollout whose workloads are not known to work."""
    found = {}
    for replacement in _unwatched_replacements(poll, record):
        reading = latest_reading(poll, replacement)
        if reading is None or reading.error or reading.regressions:
            for wait in comparison_waits(poll, replacement):
                finding = Finding(wait.rule, wait.text, remedies=inspect_or_revert_remedies(poll, wait))
                found[workloads_cause(replacement.successor_name)] = finding
    return Problems(tuple(found), tuple(found.values()))


def _unwatched_replacements(poll: Poll, record: RequestRecord) -> list[Replacement]:
    """Return the replacements whose workloads have had `stuckAfter` to start, as a run would give them."""
    if record.run_ending is not Ending.STOPPED and not stopped_pools_with_work(poll, record):
        return []
    replacements = []
    for replacement in open_replacements(poll):
        successor = find_successor(poll, replacement)
        if successor is None or build_comparison(poll, replacement) is None:
            continue
        if timestamp_age(successor.ready_since or successor.created_at, poll) >= poll.parameters.stuck_after:
            replacements.append(replacement)
    return replacements
