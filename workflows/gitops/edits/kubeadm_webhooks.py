"""Predict what the validating webhooks of the kubeadm providers in Cluster API 1.14 reject.

Each function repeats some of the webhooks' rules offline. An update has further rules: for example, a new control plane
may use local or external etcd, but an existing one cannot switch.
"""

from collections.abc import Iterator

from guards.shared.versions import Version, scan_version
from workflows.gitops.edits import kubeadm
from workflows.gitops.edits.effect import read_certificate_expiry_days
from workflows.gitops.edits.kubeadm import (
    CLUSTER_CONFIG,
    HEALTH_TIMEOUT_PATH,
    INIT_CONFIG,
    JOIN_CONFIG,
    KubeadmConfigSpec,
)
from workflows.gitops.edits.stored import stored_kubeadm_config
from workflows.gitops.edits.values import FieldPath, has_placeholder, list_at, value_at
from workflows.gitops.edits.violations import AdmissionViolation, feature_gate_violation
from workflows.gitops.objects import Object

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

_CONFIG_PATH = ("spec", "kubeadmConfigSpec")
_IMMUTABLE_CLUSTER_FIELDS = ("controlPlaneEndpoint", "certificatesDir", "caCertificateValidityPeriodDays")
"""The fields of clusterConfiguration that the webhook's list of editable paths leaves out."""
_NEWEST_COREDNS = Version(1, 14, 7)  # the newest CoreDNS to which the provider can migrate a Corefile


def check_kubeadm_config(manifest: Object, config: KubeadmConfigSpec, root: FieldPath) -> Iterator[AdmissionViolation]:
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


def _check_control_plane_config(config: KubeadmConfigSpec, root: FieldPath) -> Iterator[AdmissionViolation]:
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


def _check_duplicates(config: KubeadmConfigSpec, root: FieldPath) -> Iterator[AdmissionViolation]:
    for path, key in _UNIQUE_KEYS.items():
        values = [str(value_at(entry, key)) for entry in list_at(config, *path)]
        if len(set(values)) < len(values):
            yield AdmissionViolation((*root, *path), f"has two items with the same {key}")


def _check_partitions(manifest: Object, config: KubeadmConfigSpec, root: FieldPath) -> Iterator[AdmissionViolation]:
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


def _check_exclusive_fields(config: KubeadmConfigSpec, root: FieldPath) -> Iterator[AdmissionViolation]:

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


def needs_odd_replicas(pool: Object) -> bool:
    """Return whether the pool is a kubeadm control plane that runs its own etcd."""
    if pool.kind != "KubeadmControlPlane" or not pool.control_plane_adapter:
        return False
    return not value_at(stored_kubeadm_config(pool), CLUSTER_CONFIG, "etcd", "external")


def check_kubeadm_control_plane(control_plane: Object) -> Iterator[AdmissionViolation]:
    assert control_plane.control_plane_adapter
    config = stored_kubeadm_config(control_plane)

    replicas = value_at(control_plane.plain_data, "spec", "replicas")
    if type(replicas) is int:
        has_even_etcd_members = needs_odd_replicas(control_plane) and replicas % 2 == 0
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


def check_kubeadm_update(new: Object, old: Object) -> Iterator[AdmissionViolation]:
    """Reject the edits that are forbidden once a KubeadmControlPlane exists."""
    config = kubeadm.drop_empty_fields(stored_kubeadm_config(new, old))
    old_config = kubeadm.drop_empty_fields(stored_kubeadm_config(old))

    for section in (CLUSTER_CONFIG, INIT_CONFIG, JOIN_CONFIG):
        if value_at(old_config, section) and not value_at(config, section):
            problem = "must keep at least one field in a control plane that exists"
            yield AdmissionViolation((*_CONFIG_PATH, section), problem, rule="immutable")

    for field in _IMMUTABLE_CLUSTER_FIELDS:
        value = value_at(config, CLUSTER_CONFIG, field)
        old_value = value_at(old_config, CLUSTER_CONFIG, field)
        if value != old_value:
            # A variable such as ${ENDPOINT} may stand for the same value.
            is_certain = not has_placeholder(value) and not has_placeholder(old_value)
            problem = "must not change in a control plane that exists"
            yield AdmissionViolation(
                (*_CONFIG_PATH, CLUSTER_CONFIG, field), problem, is_certain=is_certain, rule="immutable"
            )

    has_external_etcd = bool(value_at(config, CLUSTER_CONFIG, "etcd", "external"))
    had_external_etcd = bool(value_at(old_config, CLUSTER_CONFIG, "etcd", "external"))
    if has_external_etcd != had_external_etcd:
        yield AdmissionViolation(
            (*_CONFIG_PATH, CLUSTER_CONFIG, "etcd"), "must not change between local and external", rule="immutable"
        )
    if not new.annotation_node("controlplane.cluster.x-k8s.io/skip-coredns"):
        yield from _check_coredns_update(config, old_config)


def _check_coredns_update(config: KubeadmConfigSpec, old_config: KubeadmConfigSpec) -> Iterator[AdmissionViolation]:
    path = (CLUSTER_CONFIG, "dns", "imageTag")
    version = scan_version(str(value_at(config, *path) or ""))
    old_version = scan_version(str(value_at(old_config, *path) or ""))
    if not version or not old_version or version == old_version:
        return

    if version < old_version:
        yield AdmissionViolation((*_CONFIG_PATH, *path), "must not go back to an older CoreDNS", rule="immutable")
    elif version.release > _NEWEST_COREDNS:
        yield AdmissionViolation((*_CONFIG_PATH, *path), "may be too new for the provider to migrate", is_certain=False)
