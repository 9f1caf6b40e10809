"""Checks that the generated manifests are installed: namespaces, ServiceAccounts and their permissions, the
WorkflowTemplate and its image.
"""

from collections.abc import Iterator
from typing import Any

from guards.core.wording import few
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe, items, mapping, text
from guards.kube.ports import Object
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import PREFIX
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor import collect
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVERYWHERE, NAMESPACE, POD, SECRET, SERVICE_ACCOUNT
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.manifests import hooks, rbac
from workflows.manifests.customize_rules import differences
from workflows.site.installation import is_placeholder
from workflows.submission.workflow import APPLY

GRANT = "kubectl apply -k overlay/management/capi-rollout"


def namespaces(facts: Facts) -> Iterator[Row]:
    names = collect.namespaces(facts.site)
    missing = [name for name in names if facts.get(NAMESPACE, EVERYWHERE, name) is None]
    yield from (bad(f"namespace {name} does not exist", f"kubectl create namespace {name}") for name in missing)
    if not missing:
        yield good(", ".join(names))


def account(facts: Facts, name: str) -> Row:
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
    found = facts.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
    if found is None:
        yield bad(f"WorkflowTemplate {namespace}/{WORKFLOW_TEMPLATE} does not exist", APPLY)
        return
    found, exported = (hooks.without_code(facts.site, each) for each in (found, exported))
    if _parameters(found) != _parameters(exported):
        yield bad(
            f"{describe(found)} has different parameters: it is from another rollout.yaml or another release",
            f"capi-rollout export && {APPLY}",
        )
        return
    odd = list(differences(_without_images(found["spec"]), _without_images(exported["spec"]), "spec"))
    if odd:
        yield unknown(f"{describe(found)} differs from what export writes: {few(odd)}", "capi-rollout export --diff")
    else:
        yield good(f"{namespace}/{WORKFLOW_TEMPLATE} matches the export")


def config_maps(facts: Facts, exported: list[Object]) -> Iterator[Row]:
    """Check that the installed ConfigMaps match the generated ones in `exported`, including the label that Argo needs
    to read parameters from them.
    """
    stale = []
    for wanted in exported:
        found = facts.config_maps.get(wanted["metadata"]["name"], {})
        labelled = wanted["metadata"]["labels"].items() <= mapping(found, "metadata", "labels").items()
        if not labelled or found.get("data") != wanted["data"]:
            stale.append(wanted["metadata"]["name"])
    if stale:
        seen = f"ConfigMap {few(stale)} in {facts.site.argo.namespace}: missing, or different from the export"
        yield bad(seen, f"capi-rollout export && {GRANT}")


def _parameters(template: Object) -> list[tuple[str, list[str]]]:
    """Return the parameter names in the WorkflowTemplate's arguments and in each template's inputs.

    Comparing them detects a WorkflowTemplate from another release. The value of `contract` is returned too: it is the
    version of the interface between the template and the image.
    """
    rows = [("arguments", items(template, "spec", "arguments", "parameters"))]
    rows += [(text(each, "name"), items(each, "inputs", "parameters")) for each in items(template, "spec", "templates")]
    return [(where, [f"{text(row, 'name')}={_contract(row)}" for row in found]) for where, found in rows]


def _contract(row: Object) -> str:
    return text(row, "value") if text(row, "name") == "contract" else ""


def _without_images(node: Any) -> Any:
    """Return a copy without `image` fields, which the kustomization overrides."""
    if isinstance(node, dict):
        return {key: _without_images(value) for key, value in node.items() if key != "image"}
    return [_without_images(each) for each in node] if isinstance(node, list) else node


def pull_secrets(facts: Facts) -> Iterator[Row]:
    namespace, references = facts.site.argo.namespace, facts.site.pod_template.image_pull_secrets
    login = "--docker-server=HOST --docker-username=USER --docker-password=TOKEN"
    for reference in references:
        subject = f"pull Secret {namespace}/{reference.name}"
        secret = facts.get(SECRET, namespace, reference.name)
        if secret is None:
            create = f"kubectl -n {namespace} create secret docker-registry {reference.name} {login}"
            yield bad(f"{subject} does not exist", create)
        elif text(secret, "type") not in ("kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg"):
            inspect = f"kubectl -n {namespace} describe secret {reference.name}"
            yield bad(f"{subject} is ignored, because its type is not kubernetes.io/dockerconfigjson", inspect)
        else:
            yield good(f"{subject} exists")
    if not references:
        yield good("not needed: podTemplate.imagePullSecrets is empty")


def image(facts: Facts) -> Iterator[Row]:
    """Check that a pod has already run the steps' container image. Only that proves that the Nodes can pull it."""
    site = facts.site
    found = facts.get(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE)
    steps = (each for each in items(found or {}, "spec", "templates") if not text(each, "name").startswith(PREFIX))
    wanted = {text(each, "script", "image") for each in steps} - {""}
    pods = [(pod, state) for pod in facts.all(POD, site.argo.namespace) if (state := _state(pod, wanted)) is not None]
    ran = [pod for pod, state in pods if state.keys() & {"running", "terminated"}]
    if ran:
        yield good(f"{' '.join(sorted(wanted))}, ran on {text(ran[-1], 'spec', 'nodeName')}")
    elif pods:
        yield bad(*_why_not(*pods[-1]))
    elif placeholders := sorted(filter(is_placeholder, wanted)):
        fix = "set image in rollout.yaml, then capi-rollout export"
        yield unknown(f"{placeholders[0]} is a placeholder (docs/install.md)", fix)
    else:
        drill = cli_hint("drill", site.clusters[0].name)
        yield unknown(f"no pod has run {' '.join(sorted(wanted)) or 'the image'} yet", drill)


def _state(pod: Object, images: set[str]) -> Object | None:
    """Return the state of the pod's container that runs one of `images`: None if there is none, {} if it has no status
    yet.
    """
    names = [text(each, "name") for each in items(pod, "spec", "containers") if text(each, "image") in images]
    states = {text(each, "name"): each.get("state") or {} for each in items(pod, "status", "containerStatuses")}
    return states.get(names[0], {}) if names else None


def _why_not(pod: Object, state: Object) -> tuple[str, str]:
    waits = f"{text(state, 'waiting', 'reason')}: {text(state, 'waiting', 'message')}"
    conditions = [text(each, "message") for each in items(pod, "status", "conditions") if text(each, "message")]
    reason = waits if waits != ": " else few(conditions, 1) or "no reason reported"
    namespace, name = text(pod, "metadata", "namespace"), text(pod, "metadata", "name")
    return f"{describe(pod)} does not start: {reason}", f"kubectl -n {namespace} describe pod {name}"
