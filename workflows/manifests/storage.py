"""The pod of a storage step.

A storage step is a built-in hook that the config key `storage` adds around each machine. It reaches the workload
cluster with up to two kubeconfigs: `reader` may only read, and `changer` may also change the storage system.
"""

from guards.exits import Exit
from guards.shared import refusal
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.hooks import Phase
from guards.shared.storage import ACCESS_ARGUMENT, TRIAL_ARGUMENT
from guards.shared.workload_access import KUBECONFIGS_SECRET, storage_secret_name
from workflows.manifests.hook_source import VALUES_ENV_VAR
from workflows.manifests.metadata import Manifest
from workflows.manifests.steps import OUTPUTS_FOLDER
from workflows.site import Site
from workflows.site.storage_expansion import StorageHook

RETRY_UNLESS_REFUSED = f"lastRetry.status == 'Error' || asInt(lastRetry.exitCode) != {int(Exit.REFUSED)}"
"""The Argo expression that retries a storage step after any failure except the exit code REFUSED.

A step refuses only after it has polled the storage system until its own timeout, so a retry would only repeat that
wait. Argo takes the exit code from the main container, so it does retry a refusal of the init container.
"""
_CLUSTER_KEY = "{{inputs.parameters.namespace}}.{{inputs.parameters.cluster}}"
"""The key of a cluster's kubeconfig in a Secret: NAMESPACE.CLUSTER."""


def step_template(site: Site, phase: Phase, hook: StorageHook, values_input: str) -> Manifest:
    """Return the template of a storage step, whose values arrive in the input parameter `values_input`.

    Only a step that changes the storage gets the `changer` kubeconfig. If a later step will need it, the step before
    the machine verifies it in an init container, so that a broken kubeconfig is found while the machine still exists.
    """
    verifies_changer = phase is Phase.BEFORE_MACHINE and hook.later_changes
    secrets = {"reader": KUBECONFIGS_SECRET}
    if hook.changes or verifies_changer:
        secrets["changer"] = storage_secret_name(hook.kind)

    def build_container(verb: str, *volume_names: str) -> Manifest:
        mounts = [
            {"name": key, "mountPath": f"{SECRETS_FOLDER}/{secrets[key]}", "readOnly": True} for key in volume_names
        ]
        return {
            "image": site.image.reference,
            "imagePullPolicy": "IfNotPresent",
            "command": ["python", "-m", "guards.storage", verb],
            "env": [{"name": VALUES_ENV_VAR, "value": f"{{{{inputs.parameters.{values_input}}}}}"}],
            "resources": site.pod_template.resources.model_dump(mode="json", exclude_none=True),
            "securityContext": {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            },
            "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}, *mounts],  # noqa: S108 - in the pod
        }

    volumes: list[Manifest] = [{"name": "tmp", "emptyDir": {"medium": "Memory", "sizeLimit": "16Mi"}}]
    for name, secret in secrets.items():
        volumes.append({"name": name, "secret": _cluster_key_source(secret)})

    main_volumes = ["reader", "changer"] if hook.changes else ["reader"]
    manifest: Manifest = {
        "inputs": {"parameters": [{"name": name} for name in ("cluster", "namespace", "machine", values_input)]},
        "container": build_container(phase.value, *main_volumes),
        "volumes": volumes,
    }

    if verifies_changer:
        access_check = build_container(ACCESS_ARGUMENT, "reader", "changer")
        manifest["initContainers"] = [{"name": ACCESS_ARGUMENT, **access_check}]
    if phase is Phase.BEFORE_MACHINE:
        manifest["outputs"] = _outputs_section("result")
    if phase is Phase.AFTER_MACHINE:
        manifest["outputs"] = _outputs_section(refusal.REFUSAL_OUTPUT)
    return manifest


def trial_template(site: Site, phase: Phase, hook: StorageHook, values_input: str) -> Manifest:
    """Return the template of a storage step's trial, which never has the kubeconfig that may change anything."""
    read_only_hook = hook.model_copy(update={"changes": False, "later_changes": False})
    manifest = step_template(site, phase, read_only_hook, values_input)
    manifest["container"]["command"].insert(-1, TRIAL_ARGUMENT)  # before the phase, which is the last argument
    return manifest | {
        "outputs": _outputs_section("result"),
        "serviceAccountName": hook.account,
        "automountServiceAccountToken": True,
    }


def _outputs_section(name: str) -> Manifest:
    return {"parameters": [{"name": name, "valueFrom": {"path": f"{OUTPUTS_FOLDER}/{name}", "default": ""}}]}


def _cluster_key_source(secret: str) -> Manifest:
    """Return a volume source with only this cluster's key. It is optional, so that the step can say what is missing."""
    return {
        "secretName": secret,
        "items": [{"key": _CLUSTER_KEY, "path": _CLUSTER_KEY}],
        "defaultMode": 0o440,
        "optional": True,
    }
