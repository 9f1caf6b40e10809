"""What the run's own drain, the exported manifests and `connect` must agree on."""

from collections.abc import Collection

from guards.shared.preconditions import PER_MACHINE_PROBES, Probe
from guards.shared.workload_access import VOLUME_ACCESS, AccessRule

DRAIN_RULE = "undrained-node"
"""The rule of the drain's messages. Its waiver turns the drain off, as a whole or as `RULE/POOL`."""
DRAIN_LABEL = "cluster.x-k8s.io/drain"  # on a pod; the values `skip` and `wait-completed` are Cluster API's
UNDRAINING_PROVIDER = "talos"
"""The `controlPlaneProvider` that deletes a Node together with its Machine, before Cluster API can drain it."""

DRAIN_SECRET = "capi-rollout-drain"  # noqa: S105 - a name
"""The Secret with the drain's kubeconfigs, one for each cluster. Its account has the same name."""
DRAIN_ACCESS = (
    AccessRule("", ("nodes",), verbs=("list", "patch")),
    AccessRule("", ("pods/eviction",), verbs=("create",)),
)
DRAIN_READ_ACCESS = VOLUME_ACCESS
"""What the read-only account needs to see whether a Node has anything to move."""


def is_drain_enabled(probes: Collection[Probe], waivers: Collection[str]) -> bool:
    """Return whether a gated run drains. It does if it protects data at all, and so can read the pods."""
    return any(probe in probes for probe in PER_MACHINE_PROBES) and DRAIN_RULE not in waivers
