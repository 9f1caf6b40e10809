"""The security contexts with which a pod meets the `restricted` Pod Security Standard."""

from workflows.manifests.metadata import Manifest

USER = 65532
"""The user and group ID of our pods. The images of Argo's executor and of Argo Events do not set one."""


def pod_context() -> Manifest:
    user = {"runAsUser": USER, "runAsGroup": USER, "fsGroup": USER}
    return {"runAsNonRoot": True, **user, "seccompProfile": {"type": "RuntimeDefault"}}


def container_context() -> Manifest:
    """Return the two settings that a container cannot inherit from its pod."""
    return {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
