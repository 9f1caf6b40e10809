"""Check that the export is applied: its namespaces, ServiceAccounts, WorkflowTemplate and ConfigMaps."""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe_object, get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.shared.messages.cli_hints import INSTALL_COMMAND
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor import expected
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, NAMESPACE, SERVICE_ACCOUNT
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests import rbac
from workflows.manifests.differences import find_differing_paths
from workflows.manifests.hooks.stripping import strip_python_hooks
from workflows.submission.workflow import APPLY_COMMAND

APPLY_MANAGEMENT_OVERLAY = "kubectl apply -k overlay/management/capi-rollout"


def check_namespaces(facts: DoctorFacts) -> Iterator[ResultRow]:
    names = expected.expected_namespaces(facts.site)
    missing = [name for name in names if facts.get(NAMESPACE, ALL_NAMESPACES, name) is None]
    for name in missing:
        yield failure_row(f"namespace {name} does not exist", f"kubectl create namespace {name}")
    if not missing:
        yield good(", ".join(names))


def check_account(facts: DoctorFacts, name: str) -> ResultRow:
    """Check that the ServiceAccount exists, and has every permission that the exported Roles grant it."""
    namespace = rbac.service_account_namespace(facts.site, name)
    if facts.get(SERVICE_ACCOUNT, namespace, name) is None:
        if name in rbac.user_service_account_names(facts.site):
            create = f"kubectl -n {namespace} create serviceaccount {name}"
            return warning_row(f"ServiceAccount {namespace}/{name} of a hook does not exist", create)
        return failure_row(f"ServiceAccount {namespace}/{name} does not exist", APPLY_MANAGEMENT_OVERLAY)

    missing = facts.missing_permissions_of(name)
    if missing:
        return failure_row(f"{name} cannot {join_truncated(missing)}", APPLY_MANAGEMENT_OVERLAY)
    return good(f"{name} has its permissions")


def check_template(facts: DoctorFacts, exported: Object) -> Iterator[ResultRow]:
    """Compare the applied WorkflowTemplate with `exported`, which this release generates from the config file."""
    namespace = facts.site.argo.namespace
    applied = facts.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
    if applied is None:
        yield failure_row(f"WorkflowTemplate {namespace}/{WORKFLOW_TEMPLATE} does not exist", APPLY_COMMAND)
        return

    # `doctor` avoids importing the user's code, so it cannot compare the templates of Python hooks.
    applied = strip_python_hooks(facts.site, applied)
    exported = strip_python_hooks(facts.site, exported)
    if _parameter_signatures(applied) != _parameter_signatures(exported):
        yield failure_row(
            f"{describe_object(applied)} has different parameters: it is from another rollout.yaml or another release",
            INSTALL_COMMAND,
        )
        return

    applied_spec = _without_images(applied["spec"])
    exported_spec = _without_images(exported["spec"])
    paths = list(find_differing_paths(applied_spec, exported_spec, "spec"))
    if paths:
        message = f"{describe_object(applied)} differs from what export writes: {join_truncated(paths)}"
        yield warning_row(message, "capi-rollout export --diff")
    else:
        yield good(f"{namespace}/{WORKFLOW_TEMPLATE} matches the export")


def check_config_maps(facts: DoctorFacts, exported: list[Object]) -> Iterator[ResultRow]:
    stale_names = []
    for config_map in exported:
        applied = facts.config_maps.get(config_map["metadata"]["name"], {})
        # Argo reads parameters only from a ConfigMap with its label.
        required_labels = config_map["metadata"]["labels"]
        applied_labels = get_dict(applied, "metadata", "labels")
        has_labels = all(label in applied_labels.items() for label in required_labels.items())
        if not has_labels or applied.get("data") != config_map["data"]:
            stale_names.append(config_map["metadata"]["name"])

    if stale_names:
        namespace = facts.site.argo.namespace
        message = f"ConfigMap {join_truncated(stale_names)} in {namespace}: missing, or different from the export"
        yield failure_row(message, INSTALL_COMMAND)


def _parameter_signatures(template: Object) -> list[tuple[str, list[str]]]:
    """Return the parameter names in the WorkflowTemplate's arguments and in each template's inputs.

    Comparing them detects a WorkflowTemplate from another release. The value of `contract` is returned too: it is the
    version of the interface between the template and the image.
    """
    arguments = get_list(template, "spec", "arguments", "parameters")
    signatures = [("arguments", _signature(arguments))]
    for step in get_list(template, "spec", "templates"):
        signatures.append((get_str(step, "name"), _signature(get_list(step, "inputs", "parameters"))))
    return signatures


def _signature(parameters: list[Object]) -> list[str]:
    """Return `NAME=` for each parameter, and `contract=VALUE` for the one whose value is compared too."""
    signature = []
    for parameter in parameters:
        name = get_str(parameter, "name")
        value = get_str(parameter, "value") if name == "contract" else ""
        signature.append(f"{name}={value}")
    return signature


def _without_images(node: object) -> object:
    """Return a copy without `image` fields, which the kustomization overrides."""
    if isinstance(node, dict):
        return {key: _without_images(value) for key, value in node.items() if key != "image"}
    if isinstance(node, list):
        return [_without_images(child) for child in node]
    return node
