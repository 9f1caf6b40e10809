"""Check that the exported namespaces, ServiceAccounts, WorkflowTemplate and ConfigMaps are installed."""

from collections.abc import Iterator
from typing import Any

from guards.core.wording import few
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe, items, mapping, text
from guards.kube.ports import Object
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor import expected
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVERYWHERE, NAMESPACE, SERVICE_ACCOUNT
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.manifests import hooks, rbac
from workflows.manifests.customize_rules import differences
from workflows.submission.workflow import APPLY

GRANT = "kubectl apply -k overlay/management/capi-rollout"
"""The command that applies the exported Roles, admission policies and other objects of the management overlay."""


def namespaces(facts: Facts) -> Iterator[Row]:
    """Check that the namespaces of the runs, the trigger and the Clusters exist."""
    names = expected.namespaces(facts.site)
    missing = [name for name in names if facts.get(NAMESPACE, EVERYWHERE, name) is None]
    for name in missing:
        yield bad(f"namespace {name} does not exist", f"kubectl create namespace {name}")
    if not missing:
        yield good(", ".join(names))


def account(facts: Facts, name: str) -> Row:
    """Check that the ServiceAccount exists, and has every permission that the exported Roles grant it."""
    namespace = rbac.namespace_of(facts.site, name)
    if facts.get(SERVICE_ACCOUNT, namespace, name) is None:
        if name in rbac.users_accounts(facts.site):
            create = f"kubectl -n {namespace} create serviceaccount {name}"
            return unknown(f"ServiceAccount {namespace}/{name} of a hook does not exist", create)
        return bad(f"ServiceAccount {namespace}/{name} does not exist", GRANT)

    missing = facts.missing_rights(name)
    return bad(f"{name} cannot {few(missing)}", GRANT) if missing else good(f"{name} has its permissions")


def template(facts: Facts, exported: Object) -> Iterator[Row]:
    """Compare the applied WorkflowTemplate with `exported`, which this release generates from the config file."""
    namespace = facts.site.argo.namespace
    applied = facts.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
    if applied is None:
        yield bad(f"WorkflowTemplate {namespace}/{WORKFLOW_TEMPLATE} does not exist", APPLY)
        return

    applied = hooks.without_code(facts.site, applied)
    exported = hooks.without_code(facts.site, exported)
    if _parameter_signatures(applied) != _parameter_signatures(exported):
        yield bad(
            f"{describe(applied)} has different parameters: it is from another rollout.yaml or another release",
            f"capi-rollout export && {APPLY}",
        )
        return

    paths = list(differences(_without_images(applied["spec"]), _without_images(exported["spec"]), "spec"))
    if paths:
        yield unknown(
            f"{describe(applied)} differs from what export writes: {few(paths)}", "capi-rollout export --diff"
        )
    else:
        yield good(f"{namespace}/{WORKFLOW_TEMPLATE} matches the export")


def config_maps(facts: Facts, exported: list[Object]) -> Iterator[Row]:
    """Check that the applied ConfigMaps match the exported ones."""
    stale_names = []
    for config_map in exported:
        applied = facts.config_maps.get(config_map["metadata"]["name"], {})
        # Argo reads parameters only from a ConfigMap with its label.
        has_labels = config_map["metadata"]["labels"].items() <= mapping(applied, "metadata", "labels").items()
        if not has_labels or applied.get("data") != config_map["data"]:
            stale_names.append(config_map["metadata"]["name"])

    if stale_names:
        message = f"ConfigMap {few(stale_names)} in {facts.site.argo.namespace}: missing, or different from the export"
        yield bad(message, f"capi-rollout export && {GRANT}")


def _parameter_signatures(template: Object) -> list[tuple[str, list[str]]]:
    """Return the parameter names in the WorkflowTemplate's arguments and in each template's inputs.

    Comparing them detects a WorkflowTemplate from another release. The value of `contract` is returned too: it is the
    version of the interface between the template and the image.
    """
    signatures = [("arguments", _signature(items(template, "spec", "arguments", "parameters")))]
    for step in items(template, "spec", "templates"):
        signatures.append((text(step, "name"), _signature(items(step, "inputs", "parameters"))))
    return signatures


def _signature(parameters: list[Object]) -> list[str]:
    """Return `NAME=` for each parameter, and `contract=VALUE` for the one whose value is compared too."""
    signature = []
    for parameter in parameters:
        name = text(parameter, "name")
        value = text(parameter, "value") if name == "contract" else ""
        signature.append(f"{name}={value}")
    return signature


def _without_images(node: Any) -> Any:
    """Return a copy without `image` fields, which the kustomization overrides."""
    if isinstance(node, dict):
        return {key: _without_images(value) for key, value in node.items() if key != "image"}
    if isinstance(node, list):
        return [_without_images(child) for child in node]
    return node
