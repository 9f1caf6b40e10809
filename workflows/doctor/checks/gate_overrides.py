"""Check that no override of the gate is open. An override admits removals without a run's permit."""

from collections.abc import Iterator

from guards.core.permits import Override
from guards.kube.access import MACHINE, MACHINE_SET, ROLLOUT_PERMIT
from guards.kube.fields import get_int, get_str
from guards.kube.permits import parse_gate
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import permit_name
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good
from workflows.site import Cluster

_SINGLE_USE_OVERRIDE_KINDS = {MACHINE.name: MACHINE, MACHINE_SET.name: MACHINE_SET}


def check_overrides(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Fail for each override from `gate open` that can still admit a removal."""
    close = cli_hint("gate close", cluster.name, cluster.namespace)
    rows = []
    permit = facts.get(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name)) or {}
    for override in parse_gate(permit).overrides:
        if _is_in_effect(facts, cluster, override):
            target = f"{override.kind} {override.name}"
            message = f"{target} was opened{override.expiry_suffix} by {override.created_by}: {override.reason}"
            rows.append(failure_row(message, close))
    yield from rows
    if not rows:
        yield good(f"{cluster.namespace}/{cluster.name}: none is open")


def _is_in_effect(facts: DoctorFacts, cluster: Cluster, override: Override) -> bool:
    """Return whether an operator's override of the gate is still in effect.

    An override for a single machine ends once that Machine is being deleted. If it names a MachineSet, it ends once the
    MachineSet's generation differs from the one recorded in the override. Any override ends at its expiry.
    """
    if override.expires_at and override.expires_at <= facts.now:
        return False

    kind = _SINGLE_USE_OVERRIDE_KINDS.get(override.kind)
    if kind is None:
        return True  # an override of a whole pool or Cluster is not used up by a removal
    for target in facts.list_objects(kind, cluster.namespace):
        if get_str(target, "metadata", "name") != override.name:
            continue
        if get_str(target, "metadata", "deletionTimestamp"):
            continue
        generation = get_int(target, "metadata", "generation")
        return override.generation is None or override.generation == generation
    return False
