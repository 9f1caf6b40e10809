"""What the validating webhooks of Cluster API 1.14 and of the Talos providers reject, beyond the schemas.

A rejected manifest is never applied, so its commit blocks the sync instead of starting a rollout. Each `_check_`
function repeats some of the webhooks' rules offline, and yields an `AdmissionViolation` for each violation. A value that is
filled in later, such as `${VERSION}`, is not checked.

`find_admission_violations` first checks the new manifest on its own (`_check_object`), and then the rules about what an update
may change. An objection has `is_certain=False` if the rejection depends on something that git does not show, such as
the release of the installed provider.
"""

from collections.abc import Iterator
from typing import Any

from guards.kube.capi.paths import deployment_strategy_path
from guards.shared.labels import meets_expression
from guards.shared.naming import CLUSTER_LABEL, SKIP_CHECKS
from workflows.verify.edits import schema
from workflows.verify.edits.kubeadm_webhooks import (
    check_kubeadm_config,
    check_kubeadm_control_plane,
    check_kubeadm_update,
)
from workflows.verify.edits.schema import AdmissionViolation, feature_gate_violation
from workflows.verify.edits.stored import (
    KUBEADM_CONFIG_PATHS,
    defaulted_spec,
    is_cluster_api_object,
    stored_kubeadm_config,
)
from workflows.verify.edits.string_formats import check_labels, check_string_formats
from workflows.verify.edits.values import dict_at, has_placeholder, list_at, value_at
from workflows.verify.objects import Object

DEPLOYMENT_LABEL = "cluster.x-k8s.io/deployment-name"
_SKIP_CHECKS_PATH = ("metadata", "annotations", SKIP_CHECKS)
_PREFLIGHT_CHECKS = {
    "All",
    "KubeadmVersionSkew",
    "KubernetesVersionSkew",
    "ControlPlaneIsStable",
    "ControlPlaneVersionSkew",
}
_LABELS_PATH = ("spec", "template", "metadata", "labels")


def find_admission_violations(manifest: Object, old: Object | None) -> list[AdmissionViolation]:
    """Return why the API server rejects `manifest` when it is applied over `old`. Omit problems that `old` had."""
    has_rules = schema.get_spec_schema(manifest.kind, manifest.version) or manifest.is_machine_template
    if not is_cluster_api_object(manifest) or not has_rules:
        return []
    if old and old.plain_data == manifest.plain_data:
        return []

    old_objections = set(_check_object(old)) if old else set()
    objections = [objection for objection in _check_object(manifest, old) if objection not in old_objections]
    if old and manifest.kind == "KubeadmControlPlane":
        objections += check_kubeadm_update(manifest, old)
    elif old and manifest.kind == "MachineDeployment":
        objections += _check_dropped_labels(manifest, old)
    return objections


def _check_object(manifest: Object, old: Object | None = None) -> Iterator[AdmissionViolation]:
    """Yield the objections to the object's content. `old` only supplies the values that a conversion keeps."""
    spec = defaulted_spec(manifest)
    if manifest.is_machine_template:  # of a provider's schema, only Cluster API's own part is known
        if manifest.version == "v1beta2" and value_at(spec, "template", "metadata") == {}:
            yield AdmissionViolation(
                ("spec", "template", "metadata"), "must not be empty; leave it out", is_certain=False
            )
        return

    yield from schema.validate_spec(manifest.kind, manifest.version, spec)
    yield from check_string_formats(spec, ("spec",))
    yield from check_labels(spec)
    if manifest.kind != "MachineDeployment":  # its webhook rewrites the object, which drops null fields
        spec_schema = schema.get_spec_schema(manifest.kind, manifest.version)
        yield from schema.check_null_fields(spec_schema, value_at(manifest.plain_data, "spec"), ("spec",))

    if manifest.kind in KUBEADM_CONFIG_PATHS:
        config_path = ("spec", *KUBEADM_CONFIG_PATHS[manifest.kind])
        yield from check_kubeadm_config(manifest, stored_kubeadm_config(manifest, old), config_path)
    if manifest.kind == "KubeadmControlPlane":
        yield from check_kubeadm_control_plane(manifest)
    elif manifest.kind == "MachineDeployment":
        yield from _check_machine_deployment(manifest)
    elif manifest.kind == "TalosControlPlane":
        yield from _check_talos_control_plane(spec)
    yield from _check_taints(spec)


def _check_taints(spec: Any) -> Iterator[AdmissionViolation]:
    """Object to Machine taints, whose path depends on the kind and the API version."""
    for parent in (("machineTemplate",), ("template", "spec"), ("template", "spec", "machineTemplate")):
        for path in ((*parent, "taints"), (*parent, "spec", "taints")):
            if value_at(spec, *path):
                gate = "MachineTaintPropagation, which is off by default before 1.15"
                yield feature_gate_violation(("spec", *path), gate)


def _check_machine_deployment(deployment: Object) -> Iterator[AdmissionViolation]:
    template = ("spec", "template", "spec")
    if deployment.root.text("spec", "clusterName") != deployment.root.text(*template, "clusterName"):
        yield AdmissionViolation((*template, "clusterName"), "must equal spec.clusterName")
    if not any(dict_at(deployment.plain_data, *template, "bootstrap").values()):
        yield AdmissionViolation((*template, "bootstrap"), "must have configRef or dataSecretName")

    skipped = deployment.root.text(*_SKIP_CHECKS_PATH).replace(" ", "").split(",")
    unknown_checks = [name for name in skipped if name and name not in _PREFLIGHT_CHECKS]
    if any(not has_placeholder(name) for name in unknown_checks):
        yield AdmissionViolation(_SKIP_CHECKS_PATH, f"must name only {', '.join(sorted(_PREFLIGHT_CHECKS))}")

    update_path = (*deployment_strategy_path(deployment.version), "rollingUpdate")
    max_surge = value_at(deployment.plain_data, *update_path, "maxSurge")
    max_unavailable = value_at(deployment.plain_data, *update_path, "maxUnavailable")
    if max_surge == 0 and not max_unavailable:
        yield AdmissionViolation(
            update_path, "must not have both maxSurge and maxUnavailable at 0, the latter's default"
        )
    yield from _check_selector(deployment)


def _check_selector(deployment: Object) -> Iterator[AdmissionViolation]:
    """Check that a MachineDeployment's selector is valid, and matches the labels of its own Machine template."""
    spec = defaulted_spec(deployment)
    # The webhook adds the labels that name the MachineDeployment and its cluster.
    labels = dict_at(spec, "template", "metadata", "labels") | {DEPLOYMENT_LABEL: deployment.name}
    match_labels = dict_at(spec, "selector", "matchLabels")
    matches = [
        labels.get(key) == value or has_placeholder(value)
        for key, value in match_labels.items()
        if key != CLUSTER_LABEL
    ]

    for number, expression in enumerate(list_at(spec, "selector", "matchExpressions")):
        key = str(value_at(expression, "key"))
        operator = value_at(expression, "operator")
        values = list_at(expression, "values")
        fitting_operators = ("In", "NotIn") if values else ("Exists", "DoesNotExist")
        if operator not in fitting_operators:
            path = ("spec", "selector", "matchExpressions", number)
            yield AdmissionViolation(path, "has an operator that does not fit its values")
        elif key != CLUSTER_LABEL:
            matches.append(meets_expression(labels.get(key), operator, values))

    if not all(matches):
        yield AdmissionViolation(_LABELS_PATH, "must match spec.selector")


def _check_dropped_labels(deployment: Object, old: Object) -> Iterator[AdmissionViolation]:
    """Object to removing the template's `labels` from a MachineDeployment that has the default selector.

    A client-side apply removes the whole mapping, with the labels that the webhook added for the selector.
    """
    are_dropped = old.root.at(*_LABELS_PATH) and not deployment.root.at(*_LABELS_PATH)
    if are_dropped and not deployment.root.entries("spec", "selector", "matchLabels"):
        problem = "also holds the labels of the default selector, so write `labels: {}`"
        yield AdmissionViolation(_LABELS_PATH, problem, is_certain=False)


def _check_talos_control_plane(spec: Any) -> Iterator[AdmissionViolation]:
    if value_at(spec, "rolloutStrategy", "type") not in (None, "", "RollingUpdate", "OnDelete"):
        yield AdmissionViolation(("spec", "rolloutStrategy", "type"), "must be RollingUpdate or OnDelete")
