"""Check that the claims and Secrets of hooks exist. Without them a hook's pod never starts."""

from collections.abc import Iterator

from guards.kube.access import CLAIM
from guards.kube.fields import get_dict, get_str
from guards.kube.ports import Object
from workflows.doctor.expected import find_hook_needs
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, STORAGE_CLASS
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.hook_needs import PodDependency


def check_claims_and_secrets(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Yield a row for each PersistentVolumeClaim, Secret and key of a Secret that an applied hook uses."""
    rows = [_check_need(facts, hook, need) for hook, need in find_hook_needs(facts.site, facts.objects_by_key)]
    yield from rows or [good("not needed: no applied hook uses a claim or a Secret of yours")]


def _check_need(facts: DoctorFacts, hook: str, need: PodDependency) -> ResultRow:
    """Check one claim, Secret or key of a Secret that a hook's pod needs."""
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
