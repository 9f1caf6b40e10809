"""Parse and serialize the records of unfinished machine replacements in a RolloutPermit's status.

A replacement can outlast the run that began it, so its record is stored in the cluster:

    status.replacements    the open replacements, by name
    status.roster          each pool's known machines, from which a run sees that one has gone
    status.clusterUID      the Cluster to which these records belong

Within a record, a *departure* describes a removed machine for the hooks, and the *baseline* lists the workloads that
ran on its Node before the removal.
"""

from dataclasses import fields
from datetime import datetime

from pydantic.alias_generators import to_camel

from guards.core.replacements import Cause, Departure, Records, Replacement
from guards.core.workloads import Baseline, Workload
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


def parse_records(rollout_permit: Object) -> Records:
    """Parse the machine replacement records in a RolloutPermit's status. Raises Malformed."""
    entries = get_dict(rollout_permit, "status", "replacements")
    roster = get_dict(rollout_permit, "status", "roster")
    return Records(
        replacements=tuple(_parse_replacement(rollout_permit, name, get_dict(entries, name)) for name in entries),
        roster={pool: frozenset(get_str(roster, pool).split()) for pool in roster},
        cluster_uid=get_str(rollout_permit, "status", "clusterUID"),
    )


def _parse_replacement(rollout_permit: Object, name: str, entry: Object) -> Replacement:
    """Parse one entry of `status.replacements`. The RolloutPermit is only named in errors."""
    opened_at = get_time(entry, "openedAt")
    cause = get_str(entry, "cause")
    if opened_at is None:
        raise Malformed(f"{describe_object(rollout_permit)}: status.replacements.{name} has no openedAt")

    if cause not in set(Cause):  # a missing or unknown cause is treated like a removal that no run observed
        cause = Cause.INFERRED

    permitted = get_dict(entry, "permitted")
    return Replacement(
        name=name,
        pool=require_str(entry, "pool"),
        cause=Cause(cause),
        opened_at=opened_at,
        departed=get_str(entry, "departed"),
        departed_at=get_time(entry, "departedAt"),
        gone_at=get_time(entry, "goneAt"),
        successor=get_str(entry, "successor"),
        in_place=get_bool(entry, "inPlace"),
        scale_down=get_bool(entry, "scaleDown"),
        was_ready=get_bool(entry, "wasReady"),
        node_changed_at=get_time(entry, "nodeChangedAt"),
        available_at=get_time(entry, "availableAt"),
        permitted=_parse_departure(permitted) if permitted else None,
        pending=tuple(map(_parse_departure, get_list(entry, "pending"))),
        baseline=_parse_baseline(get_dict(entry, "baseline"), opened_at),
        checked=get_bool(entry, "checked"),
        waiting_for=get_str(entry, "waitingFor"),
    )


def _parse_baseline(entry: Object, opened_at: datetime) -> Baseline | None:
    if not entry:
        return None
    return Baseline(
        node=require_str(entry, "node"),
        hostname=get_str(entry, "hostname"),
        read_at=get_time(entry, "readAt") or opened_at,
        workloads=tuple(map(_parse_workload, get_list(entry, "workloads"))),
        omitted=get_int(entry, "omitted") or 0,
    )


def _parse_workload(entry: Object) -> Workload:
    return Workload(
        kind=require_str(entry, "kind"),
        namespace=require_str(entry, "namespace"),
        name=require_str(entry, "name"),
        ready=get_int(entry, "ready") or 0,
        broken=get_int(entry, "broken") or 0,
        labels=get_str_list(entry, "labels"),
        resources=get_str_list(entry, "resources"),
        template=get_str(entry, "template"),
        selector=get_str(entry, "selector"),
    )


def _parse_departure(entry: Object) -> Departure:
    prepared = get_dict(entry, "prepared")
    return Departure(
        machine=require_str(entry, "machine"),
        node=get_str(entry, "node"),
        addresses=get_str(entry, "addresses"),
        version=get_str(entry, "version"),
        prepared={hook: get_str(prepared, hook) for hook in prepared},
    )


def serialize_records(records: Records) -> Object:
    """Serialize the machine replacement records as RolloutPermit status fields.

    Replacements are stored in a map, so that a merge patch can remove one.
    """
    return {
        "replacements": {record.name: _serialize(record) for record in records.replacements},
        "roster": {str(pool): " ".join(sorted(machines)) for pool, machines in records.roster.items()},
        "clusterUID": records.cluster_uid,
    }


def _serialize(record: Replacement | Departure | Baseline | Workload) -> Object:
    """Convert a record to JSON with camelCase keys, omitting its empty fields."""
    values = {to_camel(field.name): getattr(record, field.name) for field in fields(record)}
    if isinstance(record, Replacement):
        del values["name"]  # it is the key of the entry
    return {key: _to_json(value) for key, value in values.items() if value}


def _to_json(value: object) -> object:
    if isinstance(value, tuple):
        return list(map(_to_json, value))
    if isinstance(value, Departure | Baseline | Workload):
        return _serialize(value)
    if isinstance(value, datetime):
        return format_timestamp(value)
    if isinstance(value, str):
        return str(value)  # it may be a StrEnum
    return value


def format_timestamp(at: datetime | None) -> str | None:
    """Format an instant as the API server does."""
    return f"{at:%Y-%m-%dT%H:%M:%SZ}" if at else None
