"""Parse and serialize the records of unfinished machine replacements in a RolloutPermit's status.

A replacement can outlast the run that began it, so its record is stored in the cluster:

    status.replacements    the open replacements, by name
    status.passed          the closed replacements whose successors are still watched, by name
    status.roster          each pool's known machines, from which a run sees that one has gone
    status.clusterUID      the Cluster to which these records belong

Within a record, a *departure* describes a removed machine for the hooks, and the *baseline* lists the workloads that
ran on its Node before the removal.
"""

from dataclasses import fields
from datetime import datetime

from pydantic.alias_generators import to_camel

from guards.core.replacements import Cause, Departure, Replacement, ReplacementRecords
from guards.core.workloads import Workload, WorkloadBaseline
from guards.kube.errors import Malformed
from guards.kube.fields import (
    describe_object,
    get_bool,
    get_dict,
    get_int,
    get_list,
    get_str,
    get_str_list,
    get_time,
    require_str,
)
from guards.kube.ports import Object
from guards.shared.stored import stored_key


def parse_replacement_records(rollout_permit: Object) -> ReplacementRecords:
    """Parse the machine replacement records in a RolloutPermit's status. Raises Malformed."""
    roster = get_dict(rollout_permit, "status", "roster")
    return ReplacementRecords(
        replacements=_parse_replacements(rollout_permit, "replacements"),
        roster_by_pool={pool: frozenset(get_str(roster, pool).split()) for pool in roster},
        cluster_uid=get_str(rollout_permit, "status", "clusterUID"),
        passed=_parse_replacements(rollout_permit, "passed"),
    )


def _parse_replacements(rollout_permit: Object, key: str) -> tuple[Replacement, ...]:
    return tuple(_parse_replacement(rollout_permit, key, name) for name in get_dict(rollout_permit, "status", key))


def _parse_replacement(rollout_permit: Object, key: str, name: str) -> Replacement:
    entry = get_dict(rollout_permit, "status", key, name)
    opened_at = get_time(entry, "openedAt")
    cause = get_str(entry, "cause")
    if opened_at is None:
        raise Malformed(f"{describe_object(rollout_permit)}: status.{key}.{name} has no openedAt")

    if cause not in set(Cause):  # a missing or unknown cause is treated like a removal that no run observed
        cause = Cause.INFERRED

    permitted = get_dict(entry, "permitted")
    restarts = get_dict(entry, "restarts")
    return Replacement(
        name=name,
        pool_key=require_str(entry, "pool"),
        cause=Cause(cause),
        opened_at=opened_at,
        removed_machine_name=get_str(entry, "departed"),
        removal_started_at=get_time(entry, "departedAt"),
        gone_at=get_time(entry, "goneAt"),
        successor_name=get_str(entry, "successor"),
        is_in_place=get_bool(entry, "inPlace"),
        is_scale_down=get_bool(entry, "scaleDown"),
        successor_was_ready=get_bool(entry, "wasReady"),
        node_ready_transition_at=get_time(entry, "nodeChangedAt"),
        available_at=get_time(entry, "availableAt"),
        permitted_departure=_parse_departure(permitted) if permitted else None,
        departures_awaiting_hooks=tuple(map(_parse_departure, get_list(entry, "pending"))),
        workload_baseline=_parse_baseline(get_dict(entry, "baseline"), opened_at),
        has_passed_checks=get_bool(entry, "checked"),
        passed_at=get_time(entry, "passedAt"),
        restart_counts={container: get_int(restarts, container) or 0 for container in restarts},
        watched_until=get_time(entry, "watchedUntil"),
        wait_message=get_str(entry, "waitingFor"),
    )


def _parse_baseline(entry: Object, opened_at: datetime) -> WorkloadBaseline | None:
    if not entry:
        return None
    return WorkloadBaseline(
        node_name=require_str(entry, "node"),
        hostname=get_str(entry, "hostname"),
        read_at=get_time(entry, "readAt") or opened_at,
        workloads=tuple(map(_parse_workload, get_list(entry, "workloads"))),
        omitted_count=get_int(entry, "omitted") or 0,
    )


def _parse_workload(entry: Object) -> Workload:
    return Workload(
        kind=require_str(entry, "kind"),
        namespace=require_str(entry, "namespace"),
        name=require_str(entry, "name"),
        required_ready_count=get_int(entry, "ready") or 0,
        previously_broken_count=get_int(entry, "broken") or 0,
        required_node_labels=get_str_list(entry, "labels"),
        extended_resource_names=get_str_list(entry, "resources"),
        node_selection_hash=get_str(entry, "template"),
        pod_selector=get_str(entry, "selector"),
    )


def _parse_departure(entry: Object) -> Departure:
    prepared = get_dict(entry, "prepared")
    return Departure(
        machine_name=require_str(entry, "machine"),
        node_name=get_str(entry, "node"),
        addresses=get_str(entry, "addresses"),
        version=get_str(entry, "version"),
        before_hook_results={hook: get_str(prepared, hook) for hook in prepared},
    )


def serialize_replacement_records(records: ReplacementRecords) -> Object:
    """Serialize the machine replacement records as RolloutPermit status fields.

    Replacements are stored in a map, so that a merge patch can remove one.
    """
    return {
        "replacements": {record.name: _serialize(record) for record in records.replacements},
        "passed": {record.name: _serialize(record) for record in records.passed},
        "roster": {str(pool): " ".join(sorted(machines)) for pool, machines in records.roster_by_pool.items()},
        "clusterUID": records.cluster_uid,
    }


def _serialize(record: Replacement | Departure | WorkloadBaseline | Workload) -> Object:
    """Convert a record to JSON with camelCase keys, omitting its empty fields."""
    values = {to_camel(stored_key(field)): getattr(record, field.name) for field in fields(record)}
    if isinstance(record, Replacement):
        del values["name"]  # it is the key of the entry
    return {key: _to_json(value) for key, value in values.items() if value}


def _to_json(value: object) -> object:
    if isinstance(value, tuple):
        return list(map(_to_json, value))
    if isinstance(value, Departure | WorkloadBaseline | Workload):
        return _serialize(value)
    if isinstance(value, datetime):
        return format_timestamp(value)
    if isinstance(value, str):
        return str(value)  # it may be a StrEnum
    return value


def format_timestamp(at: datetime | None) -> str | None:
    """Format an instant as the API server does."""
    return f"{at:%Y-%m-%dT%H:%M:%SZ}" if at else None
