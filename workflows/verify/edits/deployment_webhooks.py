"""Predict what the MachineDeployment webhook of Cluster API 1.14 rejects.

Each function repeats some of the webhook's rules offline, and yields the violations.
"""

from collections.abc import Iterator

from guards.kube.capi.paths import deployment_strategy_path
from guards.shared.labels import meets_expression
from guards.shared.naming import CLUSTER_LABEL, SKIP_CHECKS
from workflows.verify.edits.stored import defaulted_spec
from workflows.verify.edits.values import dict_at, has_placeholder, list_at, value_at
from workflows.verify.edits.violations import AdmissionViolation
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


def check_machine_deployment(deployment: Object) -> Iterator[AdmissionViolation]:
    """Check the cluster name, bootstrap source, skipped preflight checks, rolling update and selector."""
    machine_spec_path = ("spec", "template", "spec")
    if deployment.root.text("spec", "clusterName") != deployment.root.text(*machine_spec_path, "clusterName"):
        yield AdmissionViolation((*machine_spec_path, "clusterName"), "must equal spec.clusterName")
    if not any(dict_at(deployment.plain_data, *machine_spec_path, "bootstrap").values()):
        yield AdmissionViolation((*machine_spec_path, "bootstrap"), "must have configRef or dataSecretName")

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
    # The webhook adds the MachineDeployment's name as a label. It also writes the cluster label, so that is skipped.
    labels = dict_at(spec, "template", "metadata", "labels") | {DEPLOYMENT_LABEL: deployment.name}
    match_labels = dict_at(spec, "selector", "matchLabels")
    requirements_met = [
        labels.get(key) == value or has_placeholder(value)
        for key, value in match_labels.items()
        if key != CLUSTER_LABEL
    ]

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


def check_dropped_labels(deployment: Object, old: Object) -> Iterator[AdmissionViolation]:
    """Reject removing the template's `labels` from a MachineDeployment that has the default selector.

    A client-side apply removes the whole mapping, with the labels that the webhook added for the selector.
    """
    are_dropped = old.root.at(*_LABELS_PATH) and not deployment.root.at(*_LABELS_PATH)
    if are_dropped and not deployment.root.entries("spec", "selector", "matchLabels"):
        problem = "also holds the labels of the default selector, so write `labels: {}`"
        yield AdmissionViolation(_LABELS_PATH, problem, is_certain=False)
