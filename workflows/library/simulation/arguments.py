"""Validate and convert the arguments of `simulate` and `evaluate_check`.

Each function raises RunError for an invalid value. `argument` is the name by which the message refers to that value.
"""

from collections.abc import Collection
from datetime import UTC, datetime, timedelta

from guards.parameters import Parameters
from guards.shared.check_specs import Check
from guards.shared.durations import parse_duration
from guards.shared.messages.text import did_you_mean, short_repr
from workflows.library.errors import RunError
from workflows.site import Cluster, Site


def require_known(noun: str, name: object, known: Collection[str]) -> None:
    """Raise RunError, with the valid choices, unless `name` is in `known`. `noun` says what it should name."""
    if not isinstance(name, str) or name not in known:
        hint = did_you_mean(str(name), known) or "."
        choices = ", ".join(known) or "none"
        raise RunError(f"there is no {noun} {name!r}{hint} The {noun}s: {choices}")


def require_name_list(argument: str, names: Collection[str]) -> list[str]:
    """Return the names as a list. Reject a single string, which a type checker accepts as a collection of letters."""
    if isinstance(names, str):
        raise RunError(f"{argument} is {names!r}, expected a list such as [{names!r}]")
    return list(names)


def require_duration(argument: str, value: str | timedelta) -> timedelta:
    """Return a timedelta that is not negative, or parse one from a string such as "10m"."""
    if isinstance(value, timedelta) and value >= timedelta(0):
        return value
    if not isinstance(value, str):
        raise RunError(f'{argument} is {short_repr(value)}, expected a duration such as "10m"')
    try:
        return parse_duration(value)
    except ValueError as error:
        raise RunError(f"{argument}: {error}") from error


def require_utc_time(argument: str, value: datetime) -> datetime:
    """Return the time in UTC. A time without a zone is rejected."""
    if not isinstance(value, datetime) or value.tzinfo is None:
        raise RunError(f"{argument} is {short_repr(value)}, expected a datetime with a time zone")
    return value.astimezone(UTC)


def find_cluster_entry(site: Site, parameters: Parameters) -> Cluster:
    """Return the config file's entry for the cluster that the run parameters select."""
    clusters = {f"{cluster.namespace}/{cluster.name}": cluster for cluster in site.clusters}
    key = f"{parameters.cluster_namespace}/{parameters.cluster_name}"
    require_known("cluster", key, clusters)
    return clusters[key]


def select_checks(name: str, checks: Collection[Check]) -> list[Check]:
    """Return the checks that `name` selects.

    It is the name of a check, the name of a `storage` entry for all its checks, or `NAME of workers/POOL` for the check
    of one pool.
    """
    matching = []
    for check in checks:
        storage_entry, _, _ = check.name.partition("/")
        if name in (check.key, check.name, storage_entry):
            matching.append(check)
    if not matching:
        require_known("check", name, [check.key for check in checks])
    return matching
