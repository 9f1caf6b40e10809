"""Detect MachineHealthChecks with a startup timeout so short that machines are repeatedly deleted while booting."""

from collections.abc import Iterator
from datetime import timedelta

from guards.kube.access import CLUSTER, MACHINE_HEALTH_CHECK
from guards.kube.capi.health_checks import health_check_row
from guards.kube.errors import Malformed
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules import topology
from workflows.verify.tree import Tree

BOOT = timedelta(minutes=20)
"""The shortest MachineHealthCheck node startup timeout that `verify` accepts without a warning.

A slow server takes 20 to 30 minutes to be wiped, installed and restarted.
"""
FIELDS = {
    "v1beta2": ("spec", "checks", "nodeStartupTimeoutSeconds"),
    "v1beta1": ("spec", "nodeStartupTimeout"),
}


def health_checks(tree: Tree) -> Iterator[Finding]:
    """Check every MachineHealthCheck, including those that Cluster API creates from a Cluster's topology."""
    for applier, item in tree.judged:
        candidates = topology.health_checks(tree, applier, item) if item.is_a(CLUSTER) else (item,)
        for check in candidates:
            if check.is_a(MACHINE_HEALTH_CHECK) and check.version in FIELDS:
                yield from _check_timeout(check)


def _check_timeout(item: Object) -> Iterator[Finding]:
    field = FIELDS[item.version]
    try:
        timeout = health_check_row(item.plain, item.version).startup_timeout
    except Malformed as error:
        yield finding("malformed", item, item.place(*error.path), error.problem)
        return

    if timeout is not None and timeout < BOOT:
        verb = "is" if item.root.at(*field) else "is absent, which means"
        expectation = f"should be {_format_minutes(BOOT)} or more, or 0"
        consequence = "a machine that is still booting is deleted, and so is its replacement"
        text = f"{field[-1]} {verb} {_format_minutes(timeout)} min, {expectation}: {consequence}"
        yield warning("health-check", item, item.place(*field), text)


def _format_minutes(duration: timedelta) -> str:
    return f"{duration.total_seconds() / 60:g}"
