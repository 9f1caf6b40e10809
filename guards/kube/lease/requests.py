"""Read and change the RequestRecord, an annotation of the Cluster's Lease.

The record says what the last run was asked to do, and whether an operator has stopped it.

The Lease's other annotations are written only by its holder. This one is also written by the `preflight` step, the
`stop` command and the periodic backstop job, and the holder keeps it. The only other change that is made without
holding the Lease is to the last copies, by `preflight` and the backstop.
"""

import json
from collections.abc import Callable
from contextlib import suppress

from guards.core.request_record import RequestRecord
from guards.core.stops.lost_lease import LOST_RECORD
from guards.kube.access import LEASE
from guards.kube.errors import Conflict, Malformed, NotFound
from guards.kube.fields import get_dict
from guards.kube.lease.annotations import LAST_COPIES_KEY, load_annotation, parse_request_record, request_annotation
from guards.kube.lease.lock import UnreadableLease
from guards.kube.lease.mark import has_request_record, record_in_place_of_none, write_mark
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import lease_name

MAX_ATTEMPTS = 8  # a write can conflict with any other writer, such as the holder renewing the Lease

RecordUpdate = Callable[[RequestRecord], RequestRecord]


def read_request_record(cluster: ManagementCluster, parameters: Parameters) -> RequestRecord:
    """Return the record, or what stands for a missing one (`mark`). Raises KubeError and `UnreadableLease`."""
    return _read_lease_and_record(cluster, parameters)[1]


def update_request_record(cluster: ManagementCluster, parameters: Parameters, change: RecordUpdate) -> RequestRecord:
    """Apply `change` to the stored record, and return the result. If the write conflicts, reread and try again."""

    def update() -> RequestRecord:
        lease, old_record = _read_lease_and_record(cluster, parameters)
        new_record = change(old_record)
        if new_record != old_record:
            _annotate(cluster, parameters, lease, request_annotation(new_record))
        return new_record

    return _retry_conflicts(update)


def mark_request_record(cluster: ManagementCluster, parameters: Parameters) -> None:
    """Note in the RolloutPermit that the Lease has a record, if it has."""
    if parameters.enforce and has_request_record(_stored_or_new_lease(cluster, parameters)):
        _retry_conflicts(lambda: write_mark(cluster, parameters))


def add_last_copies(cluster: ManagementCluster, parameters: Parameters, names: frozenset[str]) -> None:
    """Add machines to those that may hold the last copy of some data."""

    def add() -> None:
        lease = _stored_or_new_lease(cluster, parameters)
        stored = load_annotation(lease, LAST_COPIES_KEY, list[str]) or []
        if not names.issubset(stored):
            _annotate(cluster, parameters, lease, {LAST_COPIES_KEY: json.dumps(sorted(names.union(stored)))})

    _retry_conflicts(add)


def replace_last_copies(
    cluster: ManagementCluster, parameters: Parameters, before: frozenset[str], after: frozenset[str]
) -> None:
    """Change the last copies from `before` to `after`, and keep any that somebody has added in between."""

    def change() -> None:
        lease = _stored_or_new_lease(cluster, parameters)
        stored = frozenset(load_annotation(lease, LAST_COPIES_KEY, list[str]) or ())
        _annotate(cluster, parameters, lease, {LAST_COPIES_KEY: json.dumps(sorted((stored - before) | after))})

    _retry_conflicts(change)


def _retry_conflicts[T](write: Callable[[], T]) -> T:
    for _ in range(MAX_ATTEMPTS - 1):
        with suppress(Conflict):
            return write()
    return write()  # the last attempt lets a Conflict propagate


def _annotate(cluster: ManagementCluster, parameters: Parameters, lease: Object, changed: Object) -> None:
    """Write annotations, creating the Lease if necessary. Raise Conflict after a concurrent write."""
    annotations = get_dict(lease, "metadata", "annotations") | changed
    metadata = lease["metadata"] | {"annotations": annotations}
    body = lease | {"metadata": metadata}

    lease_exists = "resourceVersion" in lease["metadata"]
    if lease_exists:
        cluster.update(LEASE, parameters.cluster_namespace, body)
    else:
        cluster.create(LEASE, parameters.cluster_namespace, body)


def _stored_or_new_lease(cluster: ManagementCluster, parameters: Parameters) -> Object:
    """Return the stored Lease, or else a new one without a holder."""
    namespace = parameters.cluster_namespace
    name = lease_name(parameters.cluster_name)
    try:
        return cluster.get(LEASE, namespace, name)
    except NotFound:
        return {
            "apiVersion": f"{LEASE.group}/{LEASE.versions[0]}",
            "kind": LEASE.name,
            "metadata": {"name": name, "namespace": namespace},
            "spec": {"holderIdentity": ""},
        }


def _read_lease_and_record(cluster: ManagementCluster, parameters: Parameters) -> tuple[Object, RequestRecord]:
    lease = _stored_or_new_lease(cluster, parameters)
    record = _parse_record(lease)
    if not has_request_record(lease):
        record = record_in_place_of_none(cluster, parameters)
    if record == LOST_RECORD:  # another pod may have written the first record and the mark between the two reads
        lease = _stored_or_new_lease(cluster, parameters)
        record = _parse_record(lease) if has_request_record(lease) else record
    return lease, record


def _parse_record(lease: Object) -> RequestRecord:
    try:
        return parse_request_record(lease)
    except Malformed as error:
        raise UnreadableLease(str(error)) from error
