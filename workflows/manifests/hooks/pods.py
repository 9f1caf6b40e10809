"""The pod in a hook's template: its ServiceAccount, limits and kubeconfig, and what must exist before it can start.

`workloadRules` lists what a hook may do in the workload cluster. `connect` creates an account with those rights, and
stores its kubeconfig in the hook's Secret under the key NAMESPACE.CLUSTER. `with_kubeconfig` mounts that key.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLAIM, SECRET, Kind
from guards.kube.fields import get_bool, get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.shared.argo.hooks import Phase
from guards.shared.durations import format_duration
from workflows.manifests.argo.pinning import UNLIMITED_DURATION
from workflows.manifests.metadata import Manifest
from workflows.manifests.pod_security import restricted_container_context
from workflows.manifests.user_code_error import UserCodeError
from workflows.site.sections.hooks import Hook

_PATCHED_ACCOUNT = re.compile(r"""serviceAccount(?:Name)?["']?\s*:\s*["']?([^\s"',}]+)""")
"""Matches the name of a ServiceAccount in the YAML or JSON text of a `podSpecPatch`."""

_KUBECONFIG_VOLUME = "workload-kubeconfig"
_KUBECONFIG_FOLDER = "/var/run/capi-rollout/workload"
_CLUSTER_KEY = "{{workflow.parameters.clusterNamespace}}.{{workflow.parameters.clusterName}}"


def with_pod_settings(hook: Hook, template: Manifest) -> Manifest:
    """Return the template with the hook's ServiceAccount and limits. Its containers are changed in place."""
    for container in _iter_containers(template):
        if "securityContext" not in template:  # an author who sets the pod's context also decides for its containers
            container.setdefault("securityContext", restricted_container_context())
        if hook.log_in_message:  # the kubelet keeps the last 2 KiB, and Argo appends them to the node's message
            container["terminationMessagePolicy"] = "FallbackToLogsOnError"
    defaults = {"serviceAccountName": hook.account, "automountServiceAccountToken": True, "daemon": False}
    # The template overrides these defaults, except for `daemon`: Argo does not wait for a daemon to finish.
    user_fields = {key: value for key, value in template.items() if value != {} and key != "daemon"}
    return defaults | user_fields | _limit_fields(hook, template)


def _limit_fields(hook: Hook, template: Manifest) -> Manifest:
    """Return the timeout and the retry strategy, each if the hook's config sets it or the template lacks it."""
    has_own_timeout = "activeDeadlineSeconds" in template or "timeout" in template
    sets_timeout = "timeout" in hook.model_fields_set or not has_own_timeout
    sets_retries = "retries" in hook.model_fields_set or "retryStrategy" not in template

    retries: Manifest = {"retryStrategy": retry_strategy(hook)} if sets_retries else {}
    if not sets_timeout:
        return retries
    # Argo replaces the pod's deadline with `timeout`, so the controller's default must not fill that in.
    return {"activeDeadlineSeconds": hook.seconds, **retries, "timeout": f"{hook.seconds}s"}


def retry_strategy(hook: Hook) -> Manifest:
    backoff = {"duration": "5s", "factor": "2", "cap": "1m", "maxDuration": format_duration(UNLIMITED_DURATION)}
    return {"limit": str(hook.retries), "retryPolicy": "Always", "backoff": backoff}


def hook_kubeconfig_secret_name(phase: Phase, hook: Hook) -> str:
    """Return the Secret in which `connect` stores a hook's kubeconfig for each cluster."""
    return f"capi-rollout-{phase.template_of(hook.name)}"


def with_kubeconfig(phase: Phase, hook: Hook, template: Manifest) -> Manifest:
    """Return a hook's template with the kubeconfig of the run's cluster, and of no other, as $KUBECONFIG.

    The volume is not optional: without the file, kubectl would fall back to the management cluster.
    """
    if not hook.workload_rules:
        return template

    container_fields: Manifest = {}
    for kind in ("script", "container"):
        if kind in template:
            container_fields[kind] = _mount_kubeconfig(template[kind])
    if container_set := template.get("containerSet"):
        containers = [_mount_kubeconfig(container) for container in container_set["containers"]]
        container_fields["containerSet"] = container_set | {"containers": containers}
    if not container_fields:
        advice = "use a Script, Container or ContainerSet"
        raise UserCodeError("it has workloadRules, but no container of its own", advice)

    secret = {
        "secretName": hook_kubeconfig_secret_name(phase, hook),
        "items": [{"key": _CLUSTER_KEY, "path": "kubeconfig"}],
    }
    volumes = [*template.get("volumes", []), {"name": _KUBECONFIG_VOLUME, "secret": secret}]
    return template | container_fields | {"volumes": volumes}


def _mount_kubeconfig(container: Manifest) -> Manifest:
    env = container.get("env", [])
    if any(variable["name"] == "KUBECONFIG" for variable in env):
        raise UserCodeError("it sets KUBECONFIG, which workloadRules provides", "remove one of them")
    mount = {"name": _KUBECONFIG_VOLUME, "mountPath": _KUBECONFIG_FOLDER, "readOnly": True}
    return container | {
        "env": [*env, {"name": "KUBECONFIG", "value": f"{_KUBECONFIG_FOLDER}/kubeconfig"}],
        "volumeMounts": [*container.get("volumeMounts", []), mount],
    }


def find_service_accounts(template: Manifest) -> Iterator[str]:
    """Yield the ServiceAccounts that a template names for its pod or its executor."""
    for owner in (template, template.get("executor") or {}):
        if account := owner.get("serviceAccountName"):
            yield account
    yield from _PATCHED_ACCOUNT.findall(template.get("podSpecPatch", ""))


def find_container_images(template: Manifest) -> Iterator[str]:
    for container in _iter_containers(template):
        if "image" in container:
            yield container["image"]


@dataclass(frozen=True, slots=True)
class PodDependency:
    """A PersistentVolumeClaim or a Secret that must exist. `key` is empty unless a specific key is required."""

    kind: Kind
    name: str
    key: str = ""


def find_pod_dependencies(template: Object) -> list[PodDependency]:
    """Return what an Argo template's pod requires, except for names that only a run can fill in."""
    dependencies = list(_volume_dependencies(template))
    for container in _iter_containers(template):
        dependencies += _environment_dependencies(container)

    # A name or key with an Argo tag, such as `{{inputs.parameters.node}}`, is known only during a run.
    static_dependencies = []
    for dependency in dependencies:
        if dependency.name and "{{" not in dependency.name:
            key = "" if "{{" in dependency.key else dependency.key
            static_dependencies.append(PodDependency(dependency.kind, dependency.name, key))
    return list(dict.fromkeys(static_dependencies))


def _iter_containers(template: Object) -> Iterator[Object]:
    """Yield every container of an Argo template's pod."""
    for key in ("script", "container"):
        if get_dict(template, key):
            yield template[key]
    yield from get_list(template, "containerSet", "containers")
    yield from get_list(template, "initContainers")
    yield from get_list(template, "sidecars")


def _volume_dependencies(template: Object) -> Iterator[PodDependency]:
    for volume in get_list(template, "volumes"):
        if get_str(volume, "name") == _KUBECONFIG_VOLUME:
            continue  # `doctor` checks the hook's kubeconfig under `connection`
        if claim_name := get_str(volume, "persistentVolumeClaim", "claimName"):
            yield PodDependency(CLAIM, claim_name)
        for source in (volume, *get_list(volume, "projected", "sources")):
            yield from _secret_dependencies(get_dict(source, "secret"))


def _environment_dependencies(container: Object) -> Iterator[PodDependency]:
    for variable in get_list(container, "env"):
        yield from _secret_dependencies(get_dict(variable, "valueFrom", "secretKeyRef"))
    for source in get_list(container, "envFrom"):
        yield from _secret_dependencies(get_dict(source, "secretRef"))


def _secret_dependencies(source: Object) -> Iterator[PodDependency]:
    """Yield what a Secret volume, a `secretKeyRef` or a `secretRef` requires, unless it is optional."""
    if get_bool(source, "optional"):
        return
    name = get_str(source, "secretName") or get_str(source, "name")
    # A volume lists its keys under `items`, whereas a `secretKeyRef` has a single `key` itself.
    for selection in get_list(source, "items") or [source]:
        yield PodDependency(SECRET, name, get_str(selection, "key"))
