"""Keep a mark in the RolloutPermit that the Cluster's Lease has had a request record, so that its loss is noticed.

The mark is set only after the record exists, and is never removed. It says nothing about what the record holds. A Lease
that somebody has created anew has no record, and so it is as lost as a missing one.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from guards.core.request_record import RequestRecord
from guards.core.stops.lost_lease import LOST_RECORD
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Forbidden, NotFound, NotServed
from guards.kube.fields import get_annotation, get_bool, get_dict
from guards.kube.lease.annotations import REQUEST_KEY
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import permit_name

_MARK = "hadLease"


def has_request_record(lease: Object) -> bool:
    return get_annotation(lease, REQUEST_KEY) is not None


def record_in_place_of_none(cluster: ManagementCluster, parameters: Parameters) -> RequestRecord:
    """Return what a missing record stands for: a lost one if there is a mark, else an empty one. Raises KubeError."""
    rollout_permit = _read_rollout_permit(cluster, parameters)
    return LOST_RECORD if rollout_permit and is_marked(rollout_permit) else RequestRecord()


def is_marked(rollout_permit: Mapping[str, Any]) -> bool:
    return get_bool(dict(rollout_permit), "status", _MARK)


def write_mark(cluster: ManagementCluster, parameters: Parameters) -> None:
    """Set the mark, unless it is set or there is no RolloutPermit. Raises KubeError, such as Conflict."""
    rollout_permit = _read_rollout_permit(cluster, parameters)
    if rollout_permit and not is_marked(rollout_permit):
        status = get_dict(rollout_permit, "status") | {_MARK: True}
        cluster.update_status(ROLLOUT_PERMIT, parameters.cluster_namespace, rollout_permit | {"status": status})


def _read_rollout_permit(cluster: ManagementCluster, parameters: Parameters) -> Object | None:
    """Watch mode has no right to read it. The attempt is made all the same, because not every caller knows the mode."""
    signs_of_no_gate = (NotFound, NotServed) if parameters.enforce else (NotFound, NotServed, Forbidden)
    with suppress(*signs_of_no_gate):
        return cluster.get(ROLLOUT_PERMIT, parameters.cluster_namespace, permit_name(parameters.cluster_name))
    return None
