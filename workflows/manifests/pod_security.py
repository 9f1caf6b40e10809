"""The security contexts with which a pod meets the `restricted` Pod Security Standard."""

from workflows.manifests.metadata import Manifest

_NON_ROOT_UID = 65532
"""The user and group ID of our pods. The images of Argo's executor and of Argo Events do not set one."""


def restricted_pod_context() -> Manifest:
    user = {"runAsUser": _NON_ROOT_UID, "runAsGroup": _NON_ROOT_UID, "fsGroup": _NON_ROOT_UID}
    return {"runAsNonRoot": True, **user, "seccompProfile": {"type": "RuntimeDefault"}}


def restricted_container_context() -> Manifest:
    """Return the two settings that a container cannot inherit from its pod."""
    return {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
