"""Read the MachineHealthChecks that may delete this Cluster's Machines, and their timeouts.

A run permits such a deletion without waiting for `repairAfter`. So if the timeout is shorter than a bare-metal host
needs to install or to reboot, a machine goes that would have become Ready.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import timedelta

from guards.core.model import MachineHealthCheck
from guards.kube.fields import MAX_SECONDS, field_error, get_duration, get_list, get_selector, get_str, require_str
from guards.kube.ports import Object
from guards.shared.durations import parse_go_seconds
from guards.shared.labels import Selector

_DEFAULT_STARTUP_TIMEOUT = timedelta(minutes=10)  # Cluster API's, if the field is absent
_MAX_QUOTED_CHARS = 40
_READINESS_CONDITIONS = ("Ready", "NodeReady", "NodeHealthy")  # these cease to be True while a machine reboots


@dataclass(frozen=True, slots=True)
class ParsedHealthCheck:
    """A parsed MachineHealthCheck."""

    name: str
    cluster_name: str
    startup_timeout: timedelta | None  # how long a new Machine may lack a Node; None if there is no limit
    selector: Selector
    unhealthy_timeout: timedelta | None = None  # the shortest among the conditions that a reboot would trigger


def parse_health_check(health_check: Object, version: str) -> ParsedHealthCheck:
    return ParsedHealthCheck(
        name=require_str(health_check, "metadata", "name"),
        cluster_name=get_str(health_check, "spec", "clusterName"),
        startup_timeout=_startup_timeout(health_check, version),
        selector=get_selector(health_check, "spec", "selector"),
        unhealthy_timeout=min(_unhealthy_timeouts(health_check, version), default=None),
    )


def _unhealthy_timeouts(health_check: Object, version: str) -> Iterator[timedelta]:
    """Yield the timeout of each unhealthy Node or Machine condition that a reboot would trigger."""
    checks_path: tuple[str, ...]
    if version == "v1beta2":
        checks_path = ("spec", "checks")
        node_conditions = get_list(health_check, *checks_path, "unhealthyNodeConditions")
    else:
        checks_path = ("spec",)
        node_conditions = get_list(health_check, *checks_path, "unhealthyConditions")
    machine_conditions = get_list(health_check, *checks_path, "unhealthyMachineConditions")

    for entry in node_conditions + machine_conditions:
        if get_str(entry, "type") not in _READINESS_CONDITIONS or get_str(entry, "status") == "True":
            continue
        if duration := get_str(entry, "timeout"):  # v1beta1 has a string, and v1beta2 a number of seconds
            yield parse_go_duration(health_check, duration, (*checks_path, "timeout"))
        else:
            yield get_duration(entry, "timeoutSeconds") or timedelta(0)

    # Expressions are not evaluated here. If one mentions such a condition, assume that it matches without delay.
    for entry in get_list(health_check, *checks_path, "unhealthyExpressions"):
        if any(name in str(entry) for name in _READINESS_CONDITIONS):
            yield timedelta(0)


def _startup_timeout(health_check: Object, version: str) -> timedelta | None:
    """Return a MachineHealthCheck's node startup timeout, or None if it is disabled with 0."""
    if version == "v1beta2":
        timeout = get_duration(health_check, "spec", "checks", "nodeStartupTimeoutSeconds")
        if timeout is None:
            return _DEFAULT_STARTUP_TIMEOUT
        return timeout or None

    path = ("spec", "nodeStartupTimeout")
    duration = get_str(health_check, *path)
    if not duration:
        return _DEFAULT_STARTUP_TIMEOUT
    return parse_go_duration(health_check, duration, path) or None


def parse_go_duration(item: Object, duration: str, path: tuple[str, ...]) -> timedelta:
    """Parse a v1beta1 duration string that was read at `path`. Raise Malformed if it is invalid."""
    try:
        return timedelta(seconds=min(parse_go_seconds(duration), MAX_SECONDS))
    except ValueError:
        problem = f"{path[-1]} is {duration[:_MAX_QUOTED_CHARS]!r}, expected a duration like 10m0s"
        raise field_error(item, problem, path) from None


def selects_machine(check: ParsedHealthCheck, labels: Mapping[str, str]) -> bool:
    """Return whether the MachineHealthCheck selects a Machine with these labels.

    A selector expression with an unknown operator counts as matching.
    """
    return check.selector.matches(labels)


def match_health_checks(
    rows: Iterable[ParsedHealthCheck], cluster: str, machines: Iterable[tuple[str, Mapping[str, str]]]
) -> tuple[MachineHealthCheck, ...]:
    """Return this Cluster's MachineHealthChecks, each with those of the (name, labels) `machines` that it selects."""
    candidates = list(machines)
    checks = []
    for row in sorted(rows, key=lambda row: row.name):
        if row.cluster_name == cluster:
            selected = tuple(name for name, labels in candidates if selects_machine(row, labels))
            check = MachineHealthCheck(
                name=row.name,
                startup_timeout=row.startup_timeout,
                machine_names=selected,
                unhealthy_timeout=row.unhealthy_timeout,
            )
            checks.append(check)
    return tuple(checks)
