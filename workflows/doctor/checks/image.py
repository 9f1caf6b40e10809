"""Check that the Nodes can pull the step image."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe_object, get_list, get_str
from guards.kube.ports import Object
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import HOOK_TEMPLATE_PREFIX
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import POD, SECRET
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.site.installation import is_placeholder_image

_PULL_SECRET_TYPES = ("kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg")
_MAX_CONDITIONS_SHOWN = 1


def check_pull_secrets(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that each configured pull Secret exists, and has a type that the kubelet accepts."""
    namespace = facts.site.argo.namespace
    references = facts.site.pod_template.image_pull_secrets
    login = "--docker-server=HOST --docker-username=USER --docker-password=TOKEN"

    for reference in references:
        subject = f"pull Secret {namespace}/{reference.name}"
        secret = facts.get(SECRET, namespace, reference.name)
        if secret is None:
            create = f"kubectl -n {namespace} create secret docker-registry {reference.name} {login}"
            yield failure_row(f"{subject} does not exist", create)
        elif get_str(secret, "type") not in _PULL_SECRET_TYPES:
            inspect = f"kubectl -n {namespace} describe secret {reference.name}"
            yield failure_row(f"{subject} is ignored, because its type is not kubernetes.io/dockerconfigjson", inspect)
        else:
            yield good(f"{subject} exists")
    if not references:
        yield good("not needed: podTemplate.imagePullSecrets is empty")


def check_step_image(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that a pod has already run the step image. Only that proves that the Nodes can pull it."""
    images = _step_images(facts)
    started_pods = []
    waiting_pods = []
    for pod in facts.list_objects(POD, facts.site.argo.namespace):
        state = _container_state(pod, images)
        if state is None:
            continue
        if "running" in state or "terminated" in state:
            started_pods.append(pod)
        else:
            waiting_pods.append((pod, state))

    placeholders = [image for image in images if is_placeholder_image(image)]
    if started_pods:
        node = get_str(started_pods[-1], "spec", "nodeName")
        yield good(f"{' '.join(images)}, ran on {node}")
    elif waiting_pods:
        last_pod, last_state = waiting_pods[-1]
        yield _report_start_failure(last_pod, last_state)
    elif placeholders:
        fix = "set image in rollout.yaml, then capi-rollout export"
        yield warning_row(f"{placeholders[0]} is a placeholder (docs/install.md)", fix)
    else:
        drill = cli_hint("drill", facts.site.clusters[0].name)
        subject = " ".join(images) or "the image"
        yield warning_row(f"no pod has run {subject} yet", drill)


def _step_images(facts: DoctorFacts) -> list[str]:
    """Return the images of the applied WorkflowTemplate's steps, without those of hooks."""
    applied = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE) or {}
    images = set()
    for template in get_list(applied, "spec", "templates"):
        if get_str(template, "name").startswith(HOOK_TEMPLATE_PREFIX):
            continue
        if image := get_str(template, "script", "image"):
            images.add(image)
    return sorted(images)


def _container_state(pod: Object, images: list[str]) -> Object | None:
    """Return the state of the container that runs one of `images`, or None. It is empty until the kubelet reports."""
    statuses = get_list(pod, "status", "containerStatuses")
    states = {get_str(status, "name"): status.get("state") for status in statuses}
    for container in get_list(pod, "spec", "containers"):
        if get_str(container, "image") in images:
            return states.get(get_str(container, "name")) or {}
    return None


def _report_start_failure(pod: Object, state: Object) -> ResultRow:
    """Return the failure for a pod whose container has not started, with the cause that Kubernetes gives."""
    namespace = get_str(pod, "metadata", "namespace")
    command = f"kubectl -n {namespace} describe pod {get_str(pod, 'metadata', 'name')}"

    reason = get_str(state, "waiting", "reason")
    message = get_str(state, "waiting", "message")
    if reason or message:
        cause = f"{reason}: {message}"
    else:
        # A pod that is not scheduled has only conditions.
        messages = [get_str(condition, "message") for condition in get_list(pod, "status", "conditions")]
        summary = join_truncated(filter(None, messages), _MAX_CONDITIONS_SHOWN)
        cause = summary or "no reason reported"
    return failure_row(f"{describe_object(pod)} does not start: {cause}", command)
