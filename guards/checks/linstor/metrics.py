"""Translate the LINSTOR controller's Prometheus metrics into the objects (rows) that its REST API would return.

With `apiTLS`, the API needs a client certificate, which the API server's proxy cannot present. `/metrics` stays on
plain HTTP. It has no flags, connections, snapshots or settings, so the settings are read from Kubernetes objects.

A resource is the storage behind one PersistentVolume. A `ResourceRow` is its replica on one node.

The metric names are documented by LINSTOR, except for `linstor_resource_definition_resource_count`. The numeric states
are explained in the HELP lines of the response. The label names are those of LINSTOR 1.26 to 1.33.
"""

import math
import re
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from guards.checks.linstor import controller, kubernetes_objects
from guards.checks.linstor.controller import DefinitionRow, GroupRow, Listing, NodeRow, PoolRow, ResourceRow
from guards.checks.linstor.storage_classes import StorageClass
from guards.kube.api.client import Client
from guards.kube.errors import Malformed

_METRICS_PATH = "/metrics?error_reports=false"  # counting those would wait up to ten seconds for a satellite
_NODE_STATE_ONLINE = 2
_DISKLESS_BY_DESIGN = 4
_DISK_STATES: Mapping[float, str] = {1: "UpToDate", 4: "Diskless", 5: "Inconsistent", 90: "Diskless"}
"""DRBD's disk state for each value of `linstor_volume_state`.

4 is a replica that is meant to have no disk, and 90 is one that has lost its disk. LINSTOR reports Outdated as unknown.
"""

_SAMPLE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")  # such as `linstor_node_state{node="w-1"} 2.0`
_LABEL = re.compile(r'(\w+)="([^"]*)"')

_Samples = Mapping[str, list[tuple[dict[str, str], float]]]  # the labels and the value of each sample, by metric


@dataclass(frozen=True, slots=True)
class _VolumeMetrics:
    """The metrics of one DRBD volume of a replica."""

    number: int
    pool_name: str
    state: float
    allocated_kib: int | None
    has_disk: bool


def read_listing(client: Client, namespace: str, class_names: Mapping[str, str]) -> Listing:
    """Return the controller's objects, as far as its metrics show them. Raises KubeError.

    `class_names` has the StorageClass of each resource that has a PersistentVolume.
    """
    class_by_name = kubernetes_objects.read_storage_classes(client)
    class_by_resource: dict[str, StorageClass] = defaultdict(StorageClass)
    for resource, name in class_names.items():
        class_by_resource[resource] = class_by_name.get(name, StorageClass())
    controller_properties = kubernetes_objects.read_controller_properties(client)

    body = controller.fetch(client, namespace, _METRICS_PATH)
    try:
        samples = _parse_samples(body.decode())
        pools = _build_pool_rows(samples)
        replicas = _build_replica_rows(samples, pools, class_by_resource)
        group_by_resource = _build_group_rows(samples, replicas, class_by_resource)
        definitions = []
        for name, group in group_by_resource.items():
            definitions.append(DefinitionRow(name=name, resource_group_name=group.name))
        return Listing(
            nodes=_build_node_rows(samples),
            pools=pools,
            resources=replicas,
            definitions=definitions,
            group_by_definition=group_by_resource,
            controller_properties=controller_properties,
        )
    except KeyError, ValueError:  # the error would quote the response
        request = controller.describe_request(namespace, _METRICS_PATH)
        raise Malformed(request, "the response does not match LINSTOR's metrics") from None


def _build_node_rows(samples: _Samples) -> list[NodeRow]:
    rows = []
    states = _values_by_labels(samples, "linstor_node_state", "node")
    for (name,), state in states.items():
        status = "ONLINE" if state == _NODE_STATE_ONLINE else ""
        rows.append(NodeRow.model_validate({"name": name, "connection_status": status}))
    return rows


def _build_pool_rows(samples: _Samples) -> list[PoolRow]:
    label_names = "node", "storage_pool", "driver"
    free_bytes = _values_by_labels(samples, "linstor_storage_pool_capacity_free_bytes", *label_names)
    error_counts = _values_by_labels(samples, "linstor_storage_pool_error_count", *label_names)
    total_bytes = _values_by_labels(samples, "linstor_storage_pool_capacity_total_bytes", *label_names)

    rows = []
    for labels, total in total_bytes.items():
        node, name, driver = labels
        has_errors = error_counts.get(labels)
        row = PoolRow(
            storage_pool_name=name,
            node_name=node,
            provider_kind=driver,
            total_capacity=None if has_errors else _bytes_to_kib(total),  # a pool without capacity is not usable
            free_capacity=_bytes_to_kib(free_bytes.get(labels)),
        )
        rows.append(row)
    return rows


def _build_replica_rows(
    samples: _Samples, pools: list[PoolRow], class_by_resource: Mapping[str, StorageClass]
) -> list[ResourceRow]:
    """Return a row for each replica, by grouping the volume samples by resource and node."""
    label_names = "resource", "node", "volume", "storage_pool"
    allocated = _values_by_labels(samples, "linstor_volume_allocated_size_bytes", *label_names)
    diskless_pools = {(pool.node_name, pool.storage_pool_name) for pool in pools if pool.provider_kind == "DISKLESS"}

    volumes_by_replica = defaultdict(list)
    for labels, state in _values_by_labels(samples, "linstor_volume_state", *label_names).items():
        resource, node, number, pool = labels
        volume = _VolumeMetrics(
            number=int(number),
            pool_name=pool,
            state=state,
            allocated_kib=_bytes_to_kib(allocated.get(labels)),
            # A node that is offline reports no state, so only the pool shows that its replica has no disk.
            has_disk=state != _DISKLESS_BY_DESIGN and (node, pool) not in diskless_pools,
        )
        volumes_by_replica[resource, node].append(volume)

    rows = []
    for (resource, node), volumes in volumes_by_replica.items():
        rows.append(_build_replica_row(resource, node, volumes, class_by_resource[resource]))
    return rows


def _build_replica_row(name: str, node: str, volumes: list[_VolumeMetrics], storage_class: StorageClass) -> ResourceRow:
    """Return one replica, from the JSON that `/v1/view/resources` would have for it."""
    volume_rows = []
    for volume in volumes:
        volume_row = {
            "volume_number": volume.number,
            "storage_pool_name": volume.pool_name,
            "allocated_size_kib": volume.allocated_kib,
            "state": {"disk_state": _DISK_STATES.get(volume.state)},
        }
        volume_rows.append(volume_row)
    row = {
        "name": name,
        "node_name": node,
        "flags": [] if any(volume.has_disk for volume in volumes) else ["DISKLESS"],
        "volumes": volume_rows,
        "layer_object": {"type": "DRBD" if storage_class.uses_drbd else "STORAGE"},
    }
    return ResourceRow.model_validate(row)


def _build_group_rows(
    samples: _Samples, replicas: list[ResourceRow], class_by_resource: Mapping[str, StorageClass]
) -> dict[str, GroupRow]:
    """Return the group of each resource, with the settings of its StorageClass."""
    group_names = {}
    for labels, _ in samples["linstor_resource_definition_resource_count"]:
        group_names[labels["name"]] = labels["resource_group"]

    group_by_resource = {}
    for replica in replicas:
        storage_class = class_by_resource[replica.name]
        row = {
            "name": group_names.get(replica.name, "GROUP"),  # a placeholder suffices for the suggested commands
            "props": storage_class.properties,
            "select_filter": {
                "place_count": storage_class.replica_count,
                "storage_pool_list": list(storage_class.pool_names),
            },
        }
        group_by_resource[replica.name] = GroupRow.model_validate(row)
    return group_by_resource


def _bytes_to_kib(size: float | None) -> int | None:
    if size is None or not math.isfinite(size):  # an unknown size is NaN
        return None
    return int(size) // 1024


def _parse_samples(body: str) -> _Samples:
    """Return the samples by metric; an absent metric has none. Raise ValueError for a malformed line."""
    samples: _Samples = defaultdict(list)
    for line in body.splitlines():
        if not line.startswith("linstor_"):  # a comment, or a metric of the JVM
            continue
        match = _SAMPLE.fullmatch(line)
        if match is None:
            raise ValueError("not a sample")
        metric, labels, value = match.groups("")
        samples[metric].append((dict(_LABEL.findall(labels)), float(value)))
    return samples


def _values_by_labels(samples: _Samples, metric: str, *label_names: str) -> dict[tuple[str, ...], float]:
    """Return a metric's values. Each is keyed by the values of the labels in `label_names`.

    With the label name "node", the sample `linstor_node_state{node="w-1"} 2.0` gives `{("w-1",): 2.0}`.
    """
    values = {}
    for labels, value in samples[metric]:
        key = tuple(labels[name] for name in label_names)
        values[key] = value
    return values
