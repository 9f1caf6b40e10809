"""Predict what the validating webhooks of the kubeadm providers in Cluster API 1.14 reject.

A rejected manifest is never applied, so its commit blocks the sync instead of starting a rollout. Each function repeats
some of the webhooks' rules offline, and yields an `AdmissionViolation` for each violation.
"""

from collections.abc import Iterator
from typing import Any

from workflows.verify.edits import kubeadm
from workflows.verify.edits.effect import read_certificate_expiry_days
from workflows.verify.edits.kubeadm import CLUSTER_CONFIG, HEALTH_TIMEOUT_PATH, INIT_CONFIG, JOIN_CONFIG
from workflows.verify.edits.stored import stored_kubeadm_config
from workflows.verify.edits.values import FieldPath, list_at, value_at
from workflows.verify.edits.violations import AdmissionViolation, feature_gate_violation
from workflows.verify.objects import Object

_UNIQUE_KEYS = {
    (CLUSTER_CONFIG, "apiServer", "extraArgs"): "name",
    (CLUSTER_CONFIG, "controllerManager", "extraArgs"): "name",
    (CLUSTER_CONFIG, "scheduler", "extraArgs"): "name",
    (CLUSTER_CONFIG, "etcd", "local", "extraArgs"): "name",
    ("files",): "path",
    (INIT_CONFIG, "nodeRegistration", "kubeletExtraArgs"): "name",
    (JOIN_CONFIG, "nodeRegistration", "kubeletExtraArgs"): "name",
}
"""The lists of a kubeadm config, each with the key in which its items must differ."""
_DEFAULT_CA_DAYS = 3650


def check_kubeadm_config(manifest: Object, config: Any, root: FieldPath) -> Iterator[AdmissionViolation]:
    """Yield the violations in a KubeadmConfigSpec, which is at the path `root` of the object."""
    yield from _check_exclusive_fields(config, root)
    yield from _check_duplicates(config, root)
    yield from _check_partitions(manifest, config, root)

    if value_at(config, "format") == "ignition":
        yield feature_gate_violation((*root, "format"), "KubeadmBootstrapFormatIgnition")
    elif value_at(kubeadm.normalize_config(config), "ignition"):
        yield AdmissionViolation((*root, "ignition"), "needs format: ignition")

    if manifest.kind != "KubeadmConfigTemplate":
        yield from _check_control_plane_config(config, root)


def _check_control_plane_config(config: Any, root: FieldPath) -> Iterator[AdmissionViolation]:
    """Check the health timeouts and the certificate validity, which are restricted only in a control plane."""
    if value_at(config, INIT_CONFIG, *HEALTH_TIMEOUT_PATH) != value_at(config, JOIN_CONFIG, *HEALTH_TIMEOUT_PATH):
        yield AdmissionViolation((*root, JOIN_CONFIG, *HEALTH_TIMEOUT_PATH), f"must equal that of {INIT_CONFIG}")

    validity_days = value_at(config, CLUSTER_CONFIG, "certificateValidityPeriodDays")
    ca_validity_days = value_at(config, CLUSTER_CONFIG, "caCertificateValidityPeriodDays")
    if type(ca_validity_days) is not int:
        ca_validity_days = _DEFAULT_CA_DAYS
    if type(validity_days) is int and validity_days > ca_validity_days:
        yield AdmissionViolation(
            (*root, CLUSTER_CONFIG, "certificateValidityPeriodDays"), "must not exceed that of the CA"
        )


def _check_duplicates(config: Any, root: FieldPath) -> Iterator[AdmissionViolation]:
    for path, key in _UNIQUE_KEYS.items():
        values = [str(value_at(entry, key)) for entry in list_at(config, *path)]
        if len(set(values)) < len(values):
            yield AdmissionViolation((*root, *path), f"has two items with the same {key}")


def _check_partitions(manifest: Object, config: Any, root: FieldPath) -> Iterator[AdmissionViolation]:
    partitions = list_at(config, "diskSetup", "partitions")
    if manifest.version == "v1beta2":
        for index, partition in enumerate(partitions):
            has_layout = value_at(partition, "layout") is not None
            has_disk_layout = value_at(partition, "diskLayout") is not None
            if has_layout == has_disk_layout:
                yield AdmissionViolation(
                    (*root, "diskSetup", "partitions", index), "must have either layout or diskLayout"
                )

    for index, partition in enumerate(partitions):
        percentages = [value_at(part, "percentage") for part in list_at(partition, "diskLayout")]
        if sum(percentage for percentage in percentages if type(percentage) is int) > 100:
            yield AdmissionViolation(
                (*root, "diskSetup", "partitions", index, "diskLayout"), "must not exceed 100% in sum"
            )


def _check_exclusive_fields(config: Any, root: FieldPath) -> Iterator[AdmissionViolation]:
    """Reject each pair of mutually exclusive fields that are both set."""

    def item_paths(*path: str) -> list[FieldPath]:
        return [(*path, index) for index in range(len(list_at(config, *path)))]

    alternatives = (
        (item_paths("files"), "content", "contentFrom"),
        (item_paths("users"), "passwd", "passwdFrom"),
        ([(CLUSTER_CONFIG, "etcd")], "local", "external"),
        ([(JOIN_CONFIG, "discovery", "file", "kubeConfig", "user")], "authProvider", "exec"),
    )
    for paths, field, alternative in alternatives:
        for path in paths:
            if value_at(config, *path, field) and value_at(config, *path, alternative):
                yield AdmissionViolation((*root, *path), f"must not have both {field} and {alternative}")


def check_kubeadm_control_plane(control_plane: Object) -> Iterator[AdmissionViolation]:
    """Check a KubeadmControlPlane's replicas, maxSurge, certificate expiry and infrastructure reference."""
    assert control_plane.control_plane_adapter
    config = stored_kubeadm_config(control_plane)

    replicas = value_at(control_plane.plain_data, "spec", "replicas")
    runs_etcd = not value_at(config, CLUSTER_CONFIG, "etcd", "external")
    if type(replicas) is int:
        has_even_etcd_members = runs_etcd and replicas % 2 == 0
        if replicas < 1 or has_even_etcd_members:
            yield AdmissionViolation(("spec", "replicas"), "must be positive, and odd unless etcd is external")

    surge_path = (*control_plane.control_plane_adapter.strategy_path, "rollingUpdate", "maxSurge")
    max_surge = control_plane.root.text(*surge_path)
    if max_surge.isdecimal() and max_surge not in ("0", "1"):
        yield AdmissionViolation(surge_path, "must be 0 or 1")

    expiry_path, expiry_days = read_certificate_expiry_days(control_plane)
    validity_days = value_at(config, CLUSTER_CONFIG, "certificateValidityPeriodDays")
    if type(expiry_days) is int and type(validity_days) is int and expiry_days >= validity_days:
        yield AdmissionViolation(expiry_path, "must be less than certificateValidityPeriodDays")

    if control_plane.version == "v1beta1":  # in v1beta2, the schema already requires these fields
        yield from _check_reference(control_plane, control_plane.control_plane_adapter.infrastructure_path)


def _check_reference(control_plane: Object, path: tuple[str, ...]) -> Iterator[AdmissionViolation]:
    """Require an API group, a kind and a name in the v1beta1 reference at `path`."""
    group, _, _ = control_plane.root.text(*path, "apiVersion").rpartition("/")
    if not group:
        yield AdmissionViolation((*path, "apiVersion"), "is missing or incomplete")
    for key in ("kind", "name"):
        if not control_plane.root.text(*path, key):
            yield AdmissionViolation((*path, key), "is missing or incomplete")
