"""The feature gates of Cluster API's controllers, and what in-place updates mean for storage."""

import re

from guards.kube.access import Kind
from guards.kube.fields import get_list, get_str_list
from guards.kube.ports import Object

DEPLOYMENT = Kind("Deployment", "apps", "deployments", ("v1",))
IN_PLACE_FEATURE = "InPlaceUpdates"
IN_PLACE_DRAIN_WARNING = (
    "An in-place update drains nothing, so PodDisruptionBudgets do not apply, and a database's primary stops without "
    "a switchover (docs/storage.md#in-place-updates)"
)


def has_feature_gate(deployment: Object, feature: str) -> bool:
    """Return whether the Deployment enables this feature gate. All gates of interest are off by default."""
    arguments: list[str] = []
    for container in get_list(deployment, "spec", "template", "spec", "containers"):
        arguments += get_str_list(container, "args")
    return re.search(rf"--feature-gates[= ]\S*\b{feature}=true", " ".join(arguments)) is not None
