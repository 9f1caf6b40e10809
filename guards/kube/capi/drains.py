"""Read the timeout after which Cluster API stops draining a machine and continues its deletion."""

from datetime import timedelta

from guards.kube.capi.health_checks import parse_go_duration
from guards.kube.fields import get_duration, get_str
from guards.kube.ports import Object

MACHINE_SPEC_PATH = ("spec", "template", "spec")


def read_drain_timeout(item: Object, version: str, spec: tuple[str, ...] = MACHINE_SPEC_PATH) -> timedelta | None:
    """Return a Machine spec's node drain timeout, or None if it is absent or 0. Raises Malformed.

    `spec` is the path to the Machine spec within `item`. The default is the path in a MachineDeployment.
    """
    if version == "v1beta2":
        return get_duration(item, *spec, "deletion", "nodeDrainTimeoutSeconds") or None
    path = (*spec, "nodeDrainTimeout")
    duration = get_str(item, *path)
    if not duration:
        return None
    return parse_go_duration(item, duration, path) or None
