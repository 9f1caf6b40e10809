"""Find out which Nodes are alive now. The Ready condition lags, so this watches the kubelets renew their Leases."""

from datetime import datetime

from guards.kube.access import ANY_LABELS, LEASE
from guards.kube.fields import get_time, require_str
from guards.kube.ports import Object
from guards.storage.steps import StepContext

_POLL_SECONDS = 2
"""The pause between two reads of the Node Leases. A kubelet renews its Lease every 10 s."""
_MAX_POLLS = 8
"""Limits the wait for a dead Node, so that the step still has time to delete the instances of other Clusters."""


def await_heartbeats(context: StepContext, awaited_nodes: set[str]) -> set[str]:
    """Watch the Node Leases until all `awaited_nodes` have renewed theirs, and return the Nodes that did so in time.

    Timestamps are only compared for equality, so a Node with a wrong clock does not affect the result.
    """
    first_renewals = _read_renewals(context)
    renewed = set()
    for _ in range(_MAX_POLLS):
        context.sleep(_POLL_SECONDS)
        for node, renewed_at in _read_renewals(context).items():
            if renewed_at and renewed_at != first_renewals.get(node):
                renewed.add(node)
        if awaited_nodes <= renewed:
            break
    return renewed


def _read_renewals(context: StepContext) -> dict[str, datetime | None]:
    """Return when each Node last renewed its Lease, by the Node's name."""
    return dict(context.reader.list(LEASE, "kube-node-lease", ANY_LABELS, _parse_renewal))


def _parse_renewal(lease: Object) -> tuple[str, datetime | None]:
    return require_str(lease, "metadata", "name"), get_time(lease, "spec", "renewTime")
