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
from guards.kube.fields import describe, flag, instant, items, mapping, required, text, texts, whole
from guards.kube.ports import Object


def parse_records(item: Object) -> Records:
    """Parse the machine replacement records in a RolloutPermit's status. Raises Malformed."""
    entries = mapping(item, "status", "replacements")
    roster = mapping(item, "status", "roster")
    return Records(
        replacements=tuple(_parse_replacement(item, name, mapping(entries, name)) for name in entries),
        roster={pool: frozenset(text(roster, pool).split()) for pool in roster},
        cluster_uid=text(item, "status", "clusterUID"),
    )


def _parse_replacement(item: Object, name: str, entry: Object) -> Replacement:
    """Parse one entry of `status.replacements`. `item` is the RolloutPermit, which an error message names."""
    opened_at = instant(entry, "openedAt")
    cause = text(entry, "cause")
    if opened_at is None:
        raise Malformed(f"{describe(item)}: status.replacements.{name} has no openedAt")

    permitted = mapping(entry, "permitted")
    return Replacement(
        name=name,
        pool=required(entry, "pool"),
        cause=Cause(cause) if cause in set(Cause) else Cause.INFERRED,
        opened_at=opened_at,
        departed=text(entry, "departed"),
        departed_at=instant(entry, "departedAt"),
        gone_at=instant(entry, "goneAt"),
        successor=text(entry, "successor"),
        in_place=flag(entry, "inPlace"),
        scale_down=flag(entry, "scaleDown"),
        was_ready=flag(entry, "wasReady"),
        node_changed_at=instant(entry, "nodeChangedAt"),
        available_at=instant(entry, "availableAt"),
        permitted=_parse_departure(permitted) if permitted else None,
        pending=tuple(map(_parse_departure, items(entry, "pending"))),
        baseline=_parse_baseline(mapping(entry, "baseline"), opened_at),
        checked=flag(entry, "checked"),
        waiting_for=text(entry, "waitingFor"),
    )


def _parse_baseline(entry: Object, opened_at: datetime) -> Baseline | None:
    if not entry:
        return None
    return Baseline(
        node=required(entry, "node"),
        hostname=text(entry, "hostname"),
        read_at=instant(entry, "readAt") or opened_at,
        workloads=tuple(map(_parse_workload, items(entry, "workloads"))),
        omitted=whole(entry, "omitted") or 0,
    )


def _parse_workload(entry: Object) -> Workload:
    return Workload(
        kind=required(entry, "kind"),
        namespace=required(entry, "namespace"),
        name=required(entry, "name"),
        ready=whole(entry, "ready") or 0,
        broken=whole(entry, "broken") or 0,
        labels=texts(entry, "labels"),
        resources=texts(entry, "resources"),
        template=text(entry, "template"),
        selector=text(entry, "selector"),
    )


def _parse_departure(entry: Object) -> Departure:
    prepared = mapping(entry, "prepared")
    return Departure(
        machine=required(entry, "machine"),
        node=text(entry, "node"),
        addresses=text(entry, "addresses"),
        version=text(entry, "version"),
        prepared={hook: text(prepared, hook) for hook in prepared},
    )


def record_fields(records: Records) -> Object:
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
        return timestamp(value)
    if isinstance(value, str):
        return str(value)  # it may be a StrEnum
    return value


def timestamp(at: datetime | None) -> str | None:
    """Format an instant as the API server does."""
    return f"{at:%Y-%m-%dT%H:%M:%SZ}" if at else None
