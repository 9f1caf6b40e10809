"""Detect MachineHealthChecks with a startup timeout so short that machines are repeatedly deleted while booting."""

from collections.abc import Iterator
from datetime import timedelta

from guards.kube.access import CLUSTER, MACHINE_HEALTH_CHECK
from guards.kube.capi.health_checks import parse_health_check
from guards.kube.errors import Malformed
from workflows.gitops.clusters import topology
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree

_MIN_STARTUP_TIMEOUT = timedelta(
    minutes=20
)  # a slow server takes 20 to 30 minutes to be wiped, installed and restarted
_STARTUP_TIMEOUT_PATHS = {
    "v1beta2": ("spec", "checks", "nodeStartupTimeoutSeconds"),
    "v1beta1": ("spec", "nodeStartupTimeout"),
}


def check_startup_timeouts(tree: Tree) -> Iterator[VerifyFinding]:
    """Check every MachineHealthCheck, including those that Cluster API creates from a Cluster's topology."""
    for applier, item in tree.readable_objects:
        if item.is_kind(CLUSTER):
            for check in topology.derive_health_checks(tree, applier, item):
                yield from _check_timeout(check)
        elif item.is_kind(MACHINE_HEALTH_CHECK):
            yield from _check_timeout(item)


def _check_timeout(item: Object) -> Iterator[VerifyFinding]:
    if item.version not in _STARTUP_TIMEOUT_PATHS:
        return
    field = _STARTUP_TIMEOUT_PATHS[item.version]
    try:
        timeout = parse_health_check(item.plain_data, item.version).startup_timeout
    except Malformed as error:
        yield make_error("malformed", item, item.place(*error.field_path), error.problem)
        return

    if timeout is not None and timeout < _MIN_STARTUP_TIMEOUT:
        verb = "is" if item.root.at(*field) else "is absent, which means"
        expectation = f"should be {_format_minutes(_MIN_STARTUP_TIMEOUT)} or more, or 0"
        consequence = "a machine that is still booting is deleted, and so is its replacement"
        text = f"{field[-1]} {verb} {_format_minutes(timeout)} min, {expectation}: {consequence}"
        yield make_warning("health-check", item, item.place(*field), text)


def _format_minutes(duration: timedelta) -> str:
    return f"{duration.total_seconds() / 60:g}"
