"""Check the Argo templates that hooks reference with `templateRef`.

Each must exist, and must not run as one of this tool's own ServiceAccounts.
"""

from collections.abc import Iterator

from guards.kube.fields import items, mapping, text
from guards.kube.ports import Object
from workflows.doctor.expected import HookTemplate, references
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.manifests.hook_template import accounts_in
from workflows.site.hooks import RESERVED_ACCOUNTS


def templates(facts: Facts) -> Iterator[Row]:
    for reference, hook in references(facts.site).items():
        yield _check_reference(facts, reference, hook)


def _check_reference(facts: Facts, reference: HookTemplate, hook: str) -> Row:
    """Check that the referenced template exists, and that neither it nor its callees use a reserved account."""
    kind, namespace, name = reference.owner
    subject = f"hook {hook}: template {reference.name} of {kind.name} {name}"
    owner = facts.get(kind, namespace, name) or {}
    templates_by_name = {text(template, "name"): template for template in items(owner, "spec", "templates")}
    if reference.name not in templates_by_name:
        return unknown(f"{subject} does not exist", f"kubectl get {kind.resource} -A")

    template = templates_by_name.pop(reference.name)
    reserved_accounts = RESERVED_ACCOUNTS.intersection(_find_accounts(template, templates_by_name))
    if not reserved_accounts:
        return good(f"{subject} exists")

    kubectl = f"kubectl -n {namespace}" if namespace else "kubectl"
    message = f"{subject} runs as {min(reserved_accounts)}, which belongs to the orchestrator"
    return bad(message, f"{kubectl} edit {kind.resource} {name}")


def _find_accounts(template: Object, unvisited: dict[str, Object]) -> Iterator[str]:
    """Yield the ServiceAccounts of a template and of those it calls in the same WorkflowTemplate.

    A further `templateRef` is not followed.
    """
    yield from accounts_in(dict(template))

    calls = []
    for parallel_steps in template.get("steps") or ():
        calls += parallel_steps
    calls += items(template, "dag", "tasks")

    for call in calls:
        # Templates may call each other, so each one is taken out when it is visited.
        callee = unvisited.pop(text(call, "template"), mapping(call, "inline"))
        yield from _find_accounts(callee, unvisited)
