"""Check that the Nodes can pull and execute the step image."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.exits import Exit
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe_object, get_dict, get_int, get_list, get_str, get_str_list
from guards.kube.ports import Object
from guards.shared.argo.hooks import HOOK_TEMPLATE_PREFIX
from guards.shared.messages.cli_hints import INSTALL_COMMAND, INSTALL_HINT, cli_hint
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import POD, SECRET
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.site.sections.installation import is_placeholder_image

_PULL_SECRET_TYPES = ("kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg")

_OWN_EXIT_CODES = frozenset(Exit) - {Exit.BUG, Exit.USAGE, Exit.CTRL_C}
"""The exit codes that prove that a step has run. Python or Argo's executor can produce the others without it."""
_CANNOT_EXECUTE_MESSAGE = re.compile(
    r"exec format error|no match for platform|no image found in .* for arch|\bexec(: | /)|No module named"
)
"""How the kernel, the container runtimes and Python report an image of another architecture, or an incomplete one."""
_CANNOT_EXECUTE_CODES = (64, 126, 127, 132)
"""Argo's executor exits with 64 if it cannot start the command, a loader with 126 or 127, and SIGILL gives 132."""
_CANNOT_PULL_REASONS = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")
_NEVER_STARTED_REASONS = ("StartError", "ContainerCannotRun")  # of a container that has never had a process
_REBUILD = (
    "build the image for every Node's architecture (docs/install.md), and push it under a new tag,\n"
    "because Nodes keep the old one; set image.tag in rollout.yaml, then\n"
    f"capi-rollout export --image && {INSTALL_COMMAND}"
)


class _Container(NamedTuple):
    """A container that runs the orchestrator's own code from the step image."""

    pod: Object
    state: Object  # empty until the kubelet reports
    is_init: bool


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
    """Check that a pod has already run the step image. Only that proves that the Nodes can pull and execute it.

    Only an exit code of our own is proof. Any other ending, such as a crash or a power cut, proves and clears nothing.
    Nodes can differ in architecture and in what they have cached under a tag. So a failure to pull or execute the image
    counts until a later pod has run it on the same Node.
    """
    images = _step_images(facts)
    pods = facts.list_objects(POD, facts.site.argo.namespace)
    proven_node = None
    unstarted_container = None
    inconclusive_container = None
    failure_by_node: dict[str, ResultRow] = {}
    for pod in sorted(pods, key=lambda pod: get_str(pod, "metadata", "creationTimestamp")):
        node = get_str(pod, "spec", "nodeName")
        for container in _step_containers(pod, images):
            if _has_run_step(container):
                failure_by_node.pop(node, None)
                proven_node = node
            elif _cannot_execute(container):
                cause = f"{describe_object(pod)}: {_describe_state(container.state)}"
                failure_by_node[node] = failure_row(f"{' '.join(images)} cannot execute on {node}; {cause}", _REBUILD)
                break
            elif get_str(container.state, "waiting", "reason") in _CANNOT_PULL_REASONS:
                failure_by_node[node] = _report_start_failure(container)
                break
            elif _is_unstarted(container):
                unstarted_container = container
            else:
                inconclusive_container = container

    if failure_by_node:
        yield from failure_by_node.values()
    elif proven_node is not None:
        yield good(f"{' '.join(images)}, ran on {proven_node}")
    elif unstarted_container:
        yield _report_start_failure(unstarted_container)
    else:
        yield _report_unproven(facts, images, inconclusive_container)


def _report_unproven(facts: DoctorFacts, images: list[str], container: _Container | None) -> ResultRow:
    """Return the warning for an image that has neither run nor failed. `container` is the latest attempt, if any."""
    drill = cli_hint("drill", facts.site.clusters[0].name)
    subject = " ".join(images) or "the image"
    if container:
        cause = f"{describe_object(container.pod)}: {_describe_state(container.state) or 'no result'}"
        return warning_row(f"no pod has proved that {subject} works; {cause}", drill)
    for image in images:
        if is_placeholder_image(image):
            fix = f"set image in rollout.yaml, then {INSTALL_HINT}"
            return warning_row(f"{image} is a placeholder (docs/install.md)", fix)
    return warning_row(f"no pod has run {subject} yet", drill)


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


def _step_containers(pod: Object, images: list[str]) -> Iterator[_Container]:
    """Yield the pod's containers that run our code from one of `images`, init containers first.

    A hook may use the same image, but a mistake in its command says nothing about that image.
    """
    for field, status_field in (("initContainers", "initContainerStatuses"), ("containers", "containerStatuses")):
        states = {}
        for status in get_list(pod, "status", status_field):
            states[get_str(status, "name")] = get_dict(status, "state")
        for container in get_list(pod, "spec", field):
            command = get_str_list(container, "command")
            # The image's default command, a step behind Argo's executor, or the init container of a hook's trial.
            is_our_code = not command or "guards" in command or command[:2] == ("python", "-c")
            if is_our_code and get_str(container, "image") in images:
                yield _Container(pod, states.get(get_str(container, "name"), {}), is_init=field == "initContainers")


def _has_run_step(container: _Container) -> bool:
    # An init container runs only Python, and a running container may be only Argo's executor.
    return not container.is_init and get_int(container.state, "terminated", "exitCode") in _OWN_EXIT_CODES


def _cannot_execute(container: _Container) -> bool:
    state = container.state
    exit_code = get_int(state, "terminated", "exitCode")
    if _CANNOT_EXECUTE_MESSAGE.search(_describe_state(state)):
        return True
    if container.is_init and get_str(state, "terminated", "reason") == "Error" and exit_code in (1, 255):
        return True  # Argo's executor does not start init containers, so only their log has the kernel's error
    return exit_code in _CANNOT_EXECUTE_CODES


def _is_unstarted(container: _Container) -> bool:
    state = container.state
    if get_str(container.pod, "status", "reason"):
        return False  # the kubelet has evicted the pod, or its Node has shut down
    if "terminated" in state:
        return get_str(state, "terminated", "reason") in _NEVER_STARTED_REASONS
    return "running" not in state


def _describe_state(state: Object) -> str:
    """Return the reason and the message of a waiting or terminated container, or "" if it has neither."""
    details = get_dict(state, "waiting") or get_dict(state, "terminated")
    exit_code = get_int(details, "exitCode")
    reason = f"exit code {exit_code}" if exit_code else get_str(details, "reason")
    return ": ".join(filter(None, (reason, get_str(details, "message").strip())))


def _report_start_failure(container: _Container) -> ResultRow:
    """Return the failure for a pod whose container has not started, with the cause that Kubernetes gives."""
    pod = container.pod
    namespace = get_str(pod, "metadata", "namespace")
    command = f"kubectl -n {namespace} describe pod {get_str(pod, 'metadata', 'name')}"

    cause = _describe_state(container.state)
    for status in get_list(pod, "status", "initContainerStatuses"):
        if get_int(status, "state", "terminated", "exitCode") or get_str(status, "state", "waiting", "message"):
            cause = f"init container {get_str(status, 'name')}: {_describe_state(get_dict(status, 'state'))}"
            break
    if not cause:
        # A pod that is not scheduled has only conditions.
        messages = [get_str(condition, "message") for condition in get_list(pod, "status", "conditions")]
        cause = join_truncated(filter(None, messages), most=1) or "no reason reported"
    return failure_row(f"{describe_object(pod)} does not start: {cause}", command)
