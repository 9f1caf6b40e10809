"""Predict which updates of an existing KubeadmControlPlane the webhook of Cluster API 1.14 rejects.

For example, a new control plane may use local or external etcd, but an existing one cannot switch.
"""

from collections.abc import Iterator
from typing import Any

from guards.core.gate.machines.versions import parse_version_numbers
from workflows.verify.edits import kubeadm
from workflows.verify.edits.kubeadm import CLUSTER_CONFIG, INIT_CONFIG, JOIN_CONFIG
from workflows.verify.edits.stored import stored_kubeadm_config
from workflows.verify.edits.values import has_placeholder, value_at
from workflows.verify.edits.violations import AdmissionViolation
from workflows.verify.objects import Object

_CONFIG_PATH = ("spec", "kubeadmConfigSpec")
_IMMUTABLE_CLUSTER_FIELDS = ("controlPlaneEndpoint", "certificatesDir", "caCertificateValidityPeriodDays")
"""The fields of clusterConfiguration that the webhook's list of editable paths leaves out."""
_NEWEST_COREDNS = [1, 14, 7]
"""The newest CoreDNS to which the provider can migrate a Corefile."""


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


def _check_coredns_update(config: Any, old_config: Any) -> Iterator[AdmissionViolation]:
    path = (CLUSTER_CONFIG, "dns", "imageTag")
    version = parse_version_numbers(str(value_at(config, *path) or ""))
    old_version = parse_version_numbers(str(value_at(old_config, *path) or ""))
    if not version or not old_version or version == old_version:
        return

    if version < old_version:
        yield AdmissionViolation((*_CONFIG_PATH, *path), "must not go back to an older CoreDNS", rule="immutable")
    elif version[:3] > _NEWEST_COREDNS:
        yield AdmissionViolation((*_CONFIG_PATH, *path), "may be too new for the provider to migrate", is_certain=False)
