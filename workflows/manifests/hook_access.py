"""Give a hook with `workloadRules` its kubeconfig.

`workloadRules` lists what a hook may do in the workload cluster. `connect` creates an account with those rights, and
stores its kubeconfig in the hook's Secret under the key NAMESPACE.CLUSTER. This module mounts that key.
"""

from guards.shared.hooks import Phase
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code_error import UserCodeError
from workflows.site.hooks import Hook

KUBECONFIG_VOLUME = "workload-kubeconfig"
KUBECONFIG_FOLDER = "/var/run/capi-rollout/workload"
_CLUSTER_KEY = "{{workflow.parameters.clusterNamespace}}.{{workflow.parameters.clusterName}}"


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
    volumes = [*template.get("volumes", []), {"name": KUBECONFIG_VOLUME, "secret": secret}]
    return template | container_fields | {"volumes": volumes}


def _mount_kubeconfig(container: Manifest) -> Manifest:
    env = container.get("env", [])
    if any(variable["name"] == "KUBECONFIG" for variable in env):
        raise UserCodeError("it sets KUBECONFIG, which workloadRules provides", "remove one of them")
    mount = {"name": KUBECONFIG_VOLUME, "mountPath": KUBECONFIG_FOLDER, "readOnly": True}
    return container | {
        "env": [*env, {"name": "KUBECONFIG", "value": f"{KUBECONFIG_FOLDER}/kubeconfig"}],
        "volumeMounts": [*container.get("volumeMounts", []), mount],
    }
