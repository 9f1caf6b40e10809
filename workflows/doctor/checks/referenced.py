"""Check the Argo templates that hooks reference with `templateRef`.

Each must exist, and must not run as one of this tool's own ServiceAccounts.
"""

from collections.abc import Iterator

from guards.kube.fields import get_dict, get_list, get_str
from guards.kube.ports import Object
from workflows.doctor.expected import HookTemplate, referenced_templates
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.hook_pod import find_service_accounts
from workflows.site.hooks import RESERVED_ACCOUNTS


def check_templates(facts: DoctorFacts) -> Iterator[ResultRow]:
    for reference, hook in referenced_templates(facts.site).items():
        yield _check_reference(facts, reference, hook)


def _check_reference(facts: DoctorFacts, reference: HookTemplate, hook: str) -> ResultRow:
    """Check that the referenced template exists, and that neither it nor its callees use a reserved account."""
    kind, namespace, name = reference.owner
    subject = f"hook {hook}: template {reference.name} of {kind.name} {name}"
    owner = facts.get(kind, namespace, name) or {}
    templates_by_name = {get_str(template, "name"): template for template in get_list(owner, "spec", "templates")}
    if reference.name not in templates_by_name:
        return warning_row(f"{subject} does not exist", f"kubectl get {kind.resource} -A")

    template = templates_by_name.pop(reference.name)
    reserved_accounts = RESERVED_ACCOUNTS.intersection(_find_accounts(template, templates_by_name))
    if not reserved_accounts:
        return good(f"{subject} exists")

    kubectl = f"kubectl -n {namespace}" if namespace else "kubectl"
    message = f"{subject} runs as {min(reserved_accounts)}, which belongs to the orchestrator"
    return failure_row(message, f"{kubectl} edit {kind.resource} {name}")


def _find_accounts(template: Object, unvisited: dict[str, Object]) -> Iterator[str]:
    """Yield the ServiceAccounts of a template and of those it calls in the same WorkflowTemplate.

    A further `templateRef` is not followed.
    """
    yield from find_service_accounts(dict(template))

    for call in _steps_and_tasks(template):
        name = get_str(call, "template")
        if name in unvisited:
            # Templates may call each other, so each one is taken out when it is visited.
            yield from _find_accounts(unvisited.pop(name), unvisited)
        else:
            yield from _find_accounts(get_dict(call, "inline"), unvisited)


def _steps_and_tasks(template: Object) -> list[Object]:
    calls: list[Object] = []
    for parallel_steps in template.get("steps") or ():
        calls += parallel_steps
    calls += get_list(template, "dag", "tasks")
    return calls
