"""The pod of a storage step.

A storage step is a built-in hook that the config key `storage` adds around each machine. It reaches the workload
cluster with up to two kubeconfigs: `reader` may only read, and `changer` may also change the storage system.

A *trial* tries a step with only the `reader`, before a machine depends on it.
"""

from guards.exits import Exit
from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.messages import refusal
from guards.shared.storage import ACCESS_ARGUMENT, TRIAL_ARGUMENT, WORKFLOW_ENV_VAR
from guards.shared.workload_access import KUBECONFIGS_SECRET, storage_secret_name
from workflows.manifests.argo.expressions import input_tag, inputs_section
from workflows.manifests.argo.steps import OUTPUTS_FOLDER
from workflows.manifests.hooks.program import VALUES_ENV_VAR
from workflows.manifests.metadata import STORAGE_ACCOUNT, Manifest
from workflows.site import Site
from workflows.site.storage_levels import StorageHook

RETRY_UNLESS_REFUSED = f"lastRetry.status == 'Error' || asInt(lastRetry.exitCode) != {int(Exit.REFUSED)}"
"""The Argo expression that retries a storage step after any failure except the exit code REFUSED.

A step refuses only after it has polled the storage system until its own timeout, so a retry would only repeat that
wait. Argo takes the exit code from the main container, so it does retry a refusal of the init container.
"""
_CLUSTER_KEY = "{{inputs.parameters.namespace}}.{{inputs.parameters.cluster}}"
"""The key of a cluster's kubeconfig in a Secret: NAMESPACE.CLUSTER."""
_WORKFLOW = "{{workflow.namespace}}/{{workflow.name}}/{{workflow.uid}}"
_READER_ONLY = {"reader": KUBECONFIGS_SECRET}
_OUTPUT_BY_PHASE = {Phase.BEFORE_MACHINE: "result", Phase.AFTER_MACHINE: refusal.REFUSAL_OUTPUT}


def step_template(site: Site, phase: Phase, hook: StorageHook, values_input: str) -> Manifest:
    """Return the template of a storage step, whose values arrive in the input parameter `values_input`.

    Only a step that changes the storage gets the `changer` kubeconfig. If a later step will need it, the step before
    the machine verifies it in an init container, so that a broken kubeconfig is found while the machine still exists.
    """
    verifies_changer = phase is Phase.BEFORE_MACHINE and hook.changes_in_other_phase
    reader_and_changer = {**_READER_ONLY, "changer": storage_secret_name(hook.kind)}
    main_secrets = reader_and_changer if hook.changes else _READER_ONLY
    pod_secrets = reader_and_changer if verifies_changer else main_secrets

    manifest: Manifest = {
        "inputs": _inputs_section(values_input),
        "container": _container(site, [phase.value], main_secrets, values_input),
        "volumes": _volumes(pod_secrets),
        "serviceAccountName": STORAGE_ACCOUNT,
    }
    manifest["container"]["env"].append({"name": WORKFLOW_ENV_VAR, "value": _WORKFLOW})
    if verifies_changer:
        access_check = _container(site, [ACCESS_ARGUMENT], reader_and_changer, values_input)
        manifest["initContainers"] = [{"name": ACCESS_ARGUMENT, **access_check}]
    if phase in _OUTPUT_BY_PHASE:
        manifest["outputs"] = _outputs_section(_OUTPUT_BY_PHASE[phase])
    return manifest


def trial_template(site: Site, phase: Phase, hook: StorageHook, values_input: str) -> Manifest:
    """Return the template of a storage step's trial, which never has the kubeconfig that may change anything."""
    return {
        "inputs": _inputs_section(values_input),
        "container": _container(site, [TRIAL_ARGUMENT, phase.value], _READER_ONLY, values_input),
        "volumes": _volumes(_READER_ONLY),
        "outputs": _outputs_section("result"),
        "serviceAccountName": hook.account,
        "automountServiceAccountToken": True,
    }


def _container(site: Site, arguments: list[str], secrets_by_volume: dict[str, str], values_input: str) -> Manifest:
    mounts: list[Manifest] = [{"name": "tmp", "mountPath": "/tmp"}]  # noqa: S108 - in the pod
    for volume, secret in secrets_by_volume.items():
        mounts.append({"name": volume, "mountPath": f"{SECRETS_FOLDER}/{secret}", "readOnly": True})
    return {
        "image": site.image.reference,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python", "-m", "guards.storage", *arguments],
        "env": [{"name": VALUES_ENV_VAR, "value": input_tag(values_input)}],
        "resources": site.pod_template.resources.model_dump(mode="json", exclude_none=True),
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
        "volumeMounts": mounts,
    }


def _volumes(secrets_by_volume: dict[str, str]) -> list[Manifest]:
    volumes: list[Manifest] = [{"name": "tmp", "emptyDir": {"medium": "Memory", "sizeLimit": "16Mi"}}]
    for name, secret in secrets_by_volume.items():
        # It has only this cluster's key. It is optional, so that the step can say what is missing.
        items = [{"key": _CLUSTER_KEY, "path": _CLUSTER_KEY}]
        source = {"secretName": secret, "items": items, "defaultMode": 0o440, "optional": True}
        volumes.append({"name": name, "secret": source})
    return volumes


def _inputs_section(values_input: str) -> Manifest:
    return inputs_section(("cluster", "namespace", "machine", values_input))


def _outputs_section(name: str) -> Manifest:
    return {"parameters": [{"name": name, "valueFrom": {"path": f"{OUTPUTS_FOLDER}/{name}", "default": ""}}]}
