"""Publish since when a run has been waiting for an operator, so that an alert can fire."""

from dataclasses import dataclass
from datetime import datetime

from guards.kube.errors import Forbidden, KubeError
from guards.kube.lease.attention import publish_needs_attention
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters


@dataclass
class AttentionPublisher:
    """Publishes the time for one pod, and skips the writes that would change nothing."""

    cluster: ManagementCluster
    parameters: Parameters
    _has_published: bool = False
    _published_since: datetime | None = None

    def publish(self, since: datetime | None) -> None:
        """Publish since when the run has needed an operator, unless this pod has already published that value."""
        if self._has_published and self._published_since == since:
            return
        if try_publish_attention(self.cluster, self.parameters, since):
            self._has_published = True
            self._published_since = since


def try_publish_attention(cluster: ManagementCluster, parameters: Parameters, since: datetime | None) -> bool:
    """Publish the time at which the run began to wait for an operator. Return False if the write should be retried.

    The time goes into a dedicated Lease, which the CapiRolloutNeedsAttention alert monitors. API errors are not raised,
    because a failed write must not block the rollout.
    """
    try:
        publish_needs_attention(cluster, parameters, since)
    except KubeError as error:
        return isinstance(error, Forbidden)  # a retry would be forbidden too
    return True
