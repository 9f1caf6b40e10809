"""Predict what the schemas and validating webhooks of Cluster API 1.14 and the Talos providers reject.

A rejected manifest is never applied, so its commit blocks the sync instead of starting a rollout. The new manifest
is checked first on its own, and then against the rules about what an update may change. A value that is filled in
later, such as `${VERSION}`, is not checked.

The API server also enforces formats that no schema states. For example, `nodeDrainTimeout: ten minutes` is a valid
string, but is rejected because it is not a duration.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from guards.kube.capi.rows import deployment_strategy_path
from guards.shared.labels import meets_expression
from guards.shared.naming import CLUSTER_LABEL, SKIP_CHECKS
from workflows.gitops.edits import kubeadm, schema
from workflows.gitops.edits.kubeadm_webhooks import (
    check_kubeadm_config,
    check_kubeadm_control_plane,
    check_kubeadm_update,
)
from workflows.gitops.edits.schema import check_null_fields, validate_spec
from workflows.gitops.edits.stored import (
    KUBEADM_CONFIG_PATHS,
    defaulted_spec,
    is_cluster_api_object,
    stored_kubeadm_config,
)
from workflows.gitops.edits.values import FieldPath, dict_at, has_placeholder, list_at, value_at
from workflows.gitops.edits.violations import AdmissionViolation, feature_gate_violation
from workflows.gitops.objects import Object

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

_DURATION = r"[-+]?(0|((\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h))+)"

# Kubernetes allows 63 characters in a label's name and 253 in its prefix, including the first and the last one.
_LABEL_NAME = r"[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?"
_LABEL_KEY = rf"([a-z0-9]([-.a-z0-9]{{0,251}}[a-z0-9])?/)?{_LABEL_NAME}"


def find_admission_violations(
    manifest: Object, old: Object | None, providers: tuple[str, ...] = ()
) -> list[AdmissionViolation]:
    """Return why the API server rejects `manifest` when it is applied over `old`. Omit problems that `old` had.

    `providers` are those that may serve its kind.
    """
    has_rules = schema.get_spec_schema(manifest.kind, manifest.version) or manifest.is_machine_template
    if not is_cluster_api_object(manifest) or not has_rules:
        return []
    if old is None:
        return [*_check_object(manifest), *_check_foreign_fields(manifest, providers)]
    if old.plain_data == manifest.plain_data:
        return []

    old_violations = set(_check_object(old))
    violations = [violation for violation in _check_object(manifest, old) if violation not in old_violations]
    violations += _check_foreign_fields(manifest, providers)
    if manifest.kind == "KubeadmControlPlane":
        violations += check_kubeadm_update(manifest, old)
    elif manifest.kind == "MachineDeployment":
        violations += _check_dropped_labels(manifest, old)
    return violations


def _check_foreign_fields(manifest: Object, providers: tuple[str, ...]) -> Iterator[AdmissionViolation]:
    """Yield the fields that the one known provider lacks. Like any unknown field, a newer release may have them."""
    if len(providers) == 1:
        spec = value_at(manifest.plain_data, "spec")
        for path in schema.find_foreign_fields(manifest.kind, manifest.version, spec, providers[0]):
            problem = f"is not a known field of the provider {providers[0]}, only of the other Talos provider"
            yield AdmissionViolation(path, problem, is_certain=False)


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
    yield from _check_string_formats(spec, ("spec",))
    yield from _check_labels(spec)
    if manifest.kind != "MachineDeployment":  # a MachineDeployment's webhook drops null fields
        spec_schema = schema.get_spec_schema(manifest.kind, manifest.version)
        yield from check_null_fields(spec_schema, value_at(manifest.plain_data, "spec"), ("spec",))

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
    """Report that Machine taints need a feature gate. Their path depends on the kind and the API version."""
    for parent in (("machineTemplate",), ("template", "spec"), ("template", "spec", "machineTemplate")):
        for path in ((*parent, "taints"), (*parent, "spec", "taints")):
            if value_at(spec, *path):
                gate = "MachineTaintPropagation, which is off by default before 1.15"
                yield feature_gate_violation(("spec", *path), gate)


def _check_talos_control_plane(spec: Any) -> Iterator[AdmissionViolation]:
    if value_at(spec, "rolloutStrategy", "type") not in (None, "", "RollingUpdate", "OnDelete"):
        yield AdmissionViolation(("spec", "rolloutStrategy", "type"), "must be RollingUpdate or OnDelete")


def _check_machine_deployment(deployment: Object) -> Iterator[AdmissionViolation]:
    machine_spec_path = ("spec", "template", "spec")
    if deployment.root.text("spec", "clusterName") != deployment.root.text(*machine_spec_path, "clusterName"):
        yield AdmissionViolation((*machine_spec_path, "clusterName"), "must equal spec.clusterName")
    if not any(dict_at(deployment.plain_data, *machine_spec_path, "bootstrap").values()):
        yield AdmissionViolation((*machine_spec_path, "bootstrap"), "must have configRef or dataSecretName")

    skipped = deployment.root.text(*_SKIP_CHECKS_PATH).replace(" ", "").split(",")
    unknown_checks = set(skipped) - _PREFLIGHT_CHECKS - {""}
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
    # The webhook adds the MachineDeployment's name as a label. It also writes the cluster label, so that is skipped.
    labels = dict_at(spec, "template", "metadata", "labels") | {DEPLOYMENT_LABEL: deployment.name}
    requirements_met = []
    for key, value in dict_at(spec, "selector", "matchLabels").items():
        if key != CLUSTER_LABEL:
            requirements_met.append(labels.get(key) == value or has_placeholder(value))

    for index, expression in enumerate(list_at(spec, "selector", "matchExpressions")):
        key = str(value_at(expression, "key"))
        operator = value_at(expression, "operator")
        values = list_at(expression, "values")
        fitting_operators = ("In", "NotIn") if values else ("Exists", "DoesNotExist")
        if operator not in fitting_operators:
            path = ("spec", "selector", "matchExpressions", index)
            yield AdmissionViolation(path, "has an operator that does not fit its values")
        elif key != CLUSTER_LABEL:
            requirements_met.append(meets_expression(labels.get(key), operator, values))

    if not all(requirements_met):
        yield AdmissionViolation(_LABELS_PATH, "must match spec.selector")


def _check_dropped_labels(deployment: Object, old: Object) -> Iterator[AdmissionViolation]:
    """Reject removing the template's `labels` from a MachineDeployment that has the default selector.

    A client-side apply removes the whole mapping, with the labels that the webhook added for the selector.
    """
    are_dropped = old.root.at(*_LABELS_PATH) and not deployment.root.at(*_LABELS_PATH)
    if are_dropped and not deployment.root.entries("spec", "selector", "matchLabels"):
        problem = "also holds the labels of the default selector, so write `labels: {}`"
        yield AdmissionViolation(_LABELS_PATH, problem, is_certain=False)


class _StringFormat(NamedTuple):
    """A format that the API server requires of some string fields, although their schema does not state it."""

    path_pattern: str  # selects the fields by their dotted path
    value_pattern: str
    problem: str


_STRING_FORMATS = (
    _StringFormat(
        path_pattern=(
            r"(\.node\w+Timeout|\.retryPeriod|\.minHealthyPeriod|\.timeoutForControlPlane"
            r"|discovery\.timeout|\.\d+\.ttl)$"
        ),
        value_pattern=_DURATION,
        problem="must be a duration such as 10m",
    ),
    _StringFormat(
        path_pattern=r"bootstrapTokens\.\d+\.token$",
        value_pattern=r"[a-z0-9]{6}\.[a-z0-9]{16}",
        problem="must be a bootstrap token",
    ),
    _StringFormat(
        path_pattern=r"machineNaming(Strategy)?\.template$",
        # Name characters and `{{ }}` expressions, of which one is `{{ .random }}`.
        value_pattern=r"(?=.*\{\{ \.random \}\})([-.a-z0-9]|\{\{[^}]*\}\})*",
        problem="must contain {{ .random }}, and give a valid name",
    ),
    _StringFormat(
        path_pattern=r"^spec\.template\.spec\.version$",
        # Only a text that starts like a version, with `v` and a digit, is checked here.
        value_pattern=r"(?!v\d)(?s:.*)|v\d+\.\d+\.\d+([-+].+)?",
        problem="must be of the form vX.Y.Z",
    ),
    _StringFormat(
        path_pattern=r"dns\.imageTag$",
        # Empty, or starting like a version.
        value_pattern=r"|v?\d.*",
        problem="must be a version of CoreDNS",
    ),
    _StringFormat(
        path_pattern=r"(dns|etcd\.local)\.imageTag$",
        value_pattern=r"[-\w.]*",
        problem="must be an image tag",
    ),
    _StringFormat(
        path_pattern=r"\.(maxUnavailable|maxInFlight)$",
        value_pattern=r"-?\d+%",
        problem="must be a whole number or a percentage",
    ),
)


def _check_string_formats(value: Any, path: FieldPath) -> Iterator[AdmissionViolation]:
    if isinstance(value, str) and not has_placeholder(value):
        path_text = ".".join(map(str, path))
        for path_pattern, value_pattern, problem in _STRING_FORMATS:
            if re.search(path_pattern, path_text) and not re.fullmatch(value_pattern, value):
                yield AdmissionViolation(path, problem)
    elif path[-1] not in (*kubeadm.ARGUMENT_KEYS, "metadata", "value"):  # their keys are the user's
        children: list[tuple[str | int, Any]] = [*dict_at(value).items(), *enumerate(list_at(value))]
        for key, child in children:
            yield from _check_string_formats(child, (*path, key))


def _check_labels(spec: Any) -> Iterator[AdmissionViolation]:
    for path in (("template", "metadata", "labels"), ("machineTemplate", "metadata", "labels")):
        for key, value in dict_at(spec, *path).items():
            text = value if isinstance(value, str) else ""
            is_valid_key = has_placeholder(key) or re.fullmatch(_LABEL_KEY, key, re.ASCII)
            is_valid_value = has_placeholder(text) or re.fullmatch(f"({_LABEL_NAME})?", text, re.ASCII)
            if not (is_valid_key and is_valid_value):
                yield AdmissionViolation(("spec", *path, key), "is not a valid label")
