"""Read the timeout after which Cluster API stops draining a machine and continues its deletion."""

from datetime import timedelta

from guards.kube.capi.health_checks import go_duration
from guards.kube.fields import seconds, text
from guards.kube.ports import Object

PER_MACHINE = ("spec", "template", "spec")


def drain_timeout(item: Object, version: str, spec: tuple[str, ...] = PER_MACHINE) -> timedelta | None:
    """Return a Machine spec's node drain timeout, or None if it is absent or 0. Raises Malformed.

    `spec` is the path to the Machine spec within `item`. The default is the path in a MachineDeployment.
    """
    if version == "v1beta2":
        return seconds(item, *spec, "deletion", "nodeDrainTimeoutSeconds") or None
    path = (*spec, "nodeDrainTimeout")
    duration = text(item, *path)
    if not duration:
        return None
    return go_duration(item, duration, path) or None
