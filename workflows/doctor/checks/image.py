"""Check that the Nodes can pull the step image."""

from collections.abc import Iterator

from guards.core.wording import few
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe, items, text
from guards.kube.ports import Object
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import PREFIX
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import POD, SECRET
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.site.installation import is_placeholder


def pull_secrets(facts: Facts) -> Iterator[Row]:
    """Check that each configured pull Secret exists, and has a type that the kubelet accepts."""
    namespace = facts.site.argo.namespace
    references = facts.site.pod_template.image_pull_secrets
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


def has_run(facts: Facts) -> Iterator[Row]:
    """Check that a pod has already run the step image. Only that proves that the Nodes can pull it."""
    images = _step_images(facts)
    started_pods = []
    waiting_pods = []
    for pod in facts.all(POD, facts.site.argo.namespace):
        state = _container_state(pod, images)
        if state is None:
            continue
        if "running" in state or "terminated" in state:
            started_pods.append(pod)
        else:
            waiting_pods.append((pod, state))

    placeholders = [image for image in images if is_placeholder(image)]
    if started_pods:
        yield good(f"{' '.join(images)}, ran on {text(started_pods[-1], 'spec', 'nodeName')}")
    elif waiting_pods:
        last_pod, last_state = waiting_pods[-1]
        yield _report_start_failure(last_pod, last_state)
    elif placeholders:
        fix = "set image in rollout.yaml, then capi-rollout export"
        yield unknown(f"{placeholders[0]} is a placeholder (docs/install.md)", fix)
    else:
        drill = cli_hint("drill", facts.site.clusters[0].name)
        yield unknown(f"no pod has run {' '.join(images) or 'the image'} yet", drill)


def _step_images(facts: Facts) -> list[str]:
    """Return the images of the applied WorkflowTemplate's steps, without those of hooks."""
    applied = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE) or {}
    images = set()
    for template in items(applied, "spec", "templates"):
        if not text(template, "name").startswith(PREFIX):
            images.add(text(template, "script", "image"))
    return sorted(images - {""})


def _container_state(pod: Object, images: list[str]) -> Object | None:
    """Return the state of the container that runs one of `images`, or None. It is empty until the kubelet reports."""
    states = {text(status, "name"): status.get("state") for status in items(pod, "status", "containerStatuses")}
    for container in items(pod, "spec", "containers"):
        if text(container, "image") in images:
            return states.get(text(container, "name")) or {}
    return None


def _report_start_failure(pod: Object, state: Object) -> Row:
    """Return the failure for a pod whose container has not started, with the cause that Kubernetes gives."""
    namespace = text(pod, "metadata", "namespace")
    command = f"kubectl -n {namespace} describe pod {text(pod, 'metadata', 'name')}"

    reason = text(state, "waiting", "reason")
    message = text(state, "waiting", "message")
    if reason or message:
        cause = f"{reason}: {message}"
    else:
        # A pod that is not scheduled has only conditions.
        messages = [text(condition, "message") for condition in items(pod, "status", "conditions")]
        cause = few(filter(None, messages), 1) or "no reason reported"
    return bad(f"{describe(pod)} does not start: {cause}", command)
