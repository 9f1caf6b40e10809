"""Predict what the schemas and validating webhooks of Cluster API 1.14 and the Talos providers reject.

A rejected manifest is never applied, so its commit blocks the sync instead of starting a rollout. The new manifest
is checked first on its own, and then against the rules about what an update may change. A value that is filled in
later, such as `${VERSION}`, is not checked.
"""

from collections.abc import Iterator
from typing import Any

from workflows.verify.edits import schema
from workflows.verify.edits.deployment_webhooks import check_dropped_labels, check_machine_deployment
from workflows.verify.edits.kubeadm_updates import check_kubeadm_update
from workflows.verify.edits.kubeadm_webhooks import check_kubeadm_config, check_kubeadm_control_plane
from workflows.verify.edits.schema_validation import check_null_fields, validate_spec
from workflows.verify.edits.stored import (
    KUBEADM_CONFIG_PATHS,
    defaulted_spec,
    is_cluster_api_object,
    stored_kubeadm_config,
)
from workflows.verify.edits.string_formats import check_labels, check_string_formats
from workflows.verify.edits.values import value_at
from workflows.verify.edits.violations import AdmissionViolation, feature_gate_violation
from workflows.verify.objects import Object


def find_admission_violations(manifest: Object, old: Object | None) -> list[AdmissionViolation]:
    """Return why the API server rejects `manifest` when it is applied over `old`. Omit problems that `old` had."""
    has_rules = schema.get_spec_schema(manifest.kind, manifest.version) or manifest.is_machine_template
    if not is_cluster_api_object(manifest) or not has_rules:
        return []
    if old and old.plain_data == manifest.plain_data:
        return []

    old_violations = set(_check_object(old)) if old else set()
    violations = [violation for violation in _check_object(manifest, old) if violation not in old_violations]
    if old and manifest.kind == "KubeadmControlPlane":
        violations += check_kubeadm_update(manifest, old)
    elif old and manifest.kind == "MachineDeployment":
        violations += check_dropped_labels(manifest, old)
    return violations


def _check_object(manifest: Object, old: Object | None = None) -> Iterator[AdmissionViolation]:
    """Yield the violations in the object's content.

    `old` is not checked. It supplies the stored kubeadm values that survive a conversion between API versions.
    """
    spec = defaulted_spec(manifest)
    if manifest.is_machine_template:
        # The infrastructure provider's schema is unknown. Only `template.metadata` is defined by Cluster API.
        if manifest.version == "v1beta2" and value_at(spec, "template", "metadata") == {}:
            yield AdmissionViolation(
                ("spec", "template", "metadata"), "must not be empty; leave it out", is_certain=False
            )
        return

    yield from validate_spec(manifest.kind, manifest.version, spec)
    yield from check_string_formats(spec, ("spec",))
    yield from check_labels(spec)
    if manifest.kind != "MachineDeployment":  # a MachineDeployment's webhook drops null fields
        spec_schema = schema.get_spec_schema(manifest.kind, manifest.version)
        yield from check_null_fields(spec_schema, value_at(manifest.plain_data, "spec"), ("spec",))

    if manifest.kind in KUBEADM_CONFIG_PATHS:
        config_path = ("spec", *KUBEADM_CONFIG_PATHS[manifest.kind])
        yield from check_kubeadm_config(manifest, stored_kubeadm_config(manifest, old), config_path)
    if manifest.kind == "KubeadmControlPlane":
        yield from check_kubeadm_control_plane(manifest)
    elif manifest.kind == "MachineDeployment":
        yield from check_machine_deployment(manifest)
    elif manifest.kind == "TalosControlPlane":
        yield from _check_talos_control_plane(spec)
    yield from _check_taints(spec)


def _check_taints(spec: Any) -> Iterator[AdmissionViolation]:
    """Report that Machine taints need a feature gate. Their path depends on the kind and the API version."""
    for parent in (("machineTemplate",), ("template", "spec"), ("template", "spec", "machineTemplate")):
        for path in ((*parent, "taints"), (*parent, "spec", "taints")):
            if value_at(spec, *path):
                gate = "MachineTaintPropagation, which is off by default before 1.15"
                yield feature_gate_violation(("spec", *path), gate)


def _check_talos_control_plane(spec: Any) -> Iterator[AdmissionViolation]:
    if value_at(spec, "rolloutStrategy", "type") not in (None, "", "RollingUpdate", "OnDelete"):
        yield AdmissionViolation(("spec", "rolloutStrategy", "type"), "must be RollingUpdate or OnDelete")
