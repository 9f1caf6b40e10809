"""Check that what a hook refers to exists: its claims and Secrets, and the template of its `templateRef`.

Without them a hook's pod never starts. A referenced template must not run as one of this tool's own ServiceAccounts.
"""

from collections.abc import Iterator

from guards.kube.access import CLAIM
from guards.kube.fields import get_dict, get_list, get_str
from guards.kube.ports import Object
from workflows.doctor.expected import HookTemplate, find_hook_needs, referenced_templates
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, STORAGE_CLASS
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.hooks.pods import PodDependency, find_service_accounts
from workflows.site.sections.hooks import RESERVED_ACCOUNTS


def check_claims_and_secrets(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Yield a row for each PersistentVolumeClaim, Secret and key of a Secret that an applied hook uses."""
    rows = [_check_need(facts, hook, need) for hook, need in find_hook_needs(facts.site, facts.objects_by_key)]
    yield from rows or [good("not needed: no applied hook uses a claim or a Secret of yours")]


def _check_need(facts: DoctorFacts, hook: str, need: PodDependency) -> ResultRow:
    namespace = facts.site.argo.namespace
    subject = f"hook {hook}: {need.kind.name} {namespace}/{need.name}"
    describe_command = f"kubectl -n {namespace} describe {need.kind.name.lower()} {need.name}"
    if need.kind is not CLAIM and need.name in facts.pending_secret_names:
        return good(f"{subject} is left to `connect`")

    resource = facts.get(need.kind, namespace, need.name)
    if resource is None:
        return failure_row(f"{subject} does not exist", f"kubectl -n {namespace} get {need.kind.plural}")
    if need.key and need.key not in get_dict(resource, "data"):
        return failure_row(f"{subject} has no key {need.key}", describe_command)
    if need.kind is not CLAIM:
        return good(f"{subject} has the key {need.key}" if need.key else f"{subject} exists")

    # A Secret only has to exist, but a claim must also be bound.
    phase = get_str(resource, "status", "phase") or "Pending"
    if phase == "Bound":
        return good(f"{subject} is bound")
    if phase == "Pending" and _waits_for_a_pod(facts, resource):
        return warning_row(f"{subject} is bound only when a pod uses it", describe_command)
    return failure_row(f"{subject} is {phase}, so the hook's pod cannot start", describe_command)


def _waits_for_a_pod(facts: DoctorFacts, claim: Object) -> bool:
    """Return whether the claim's StorageClass binds a volume only once a pod uses the claim."""
    class_name = get_str(claim, "spec", "storageClassName")
    if not class_name:
        return False
    for storage_class in facts.list_objects(STORAGE_CLASS, ALL_NAMESPACES):
        if get_str(storage_class, "metadata", "name") == class_name:
            return get_str(storage_class, "volumeBindingMode") == "WaitForFirstConsumer"
    return False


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

    calls: list[Object] = []
    for parallel_steps in template.get("steps") or ():
        calls += parallel_steps
    calls += get_list(template, "dag", "tasks")

    for call in calls:
        name = get_str(call, "template")
        if name in unvisited:
            # Templates may call each other, so each one is taken out when it is visited.
            yield from _find_accounts(unvisited.pop(name), unvisited)
        else:
            yield from _find_accounts(get_dict(call, "inline"), unvisited)
