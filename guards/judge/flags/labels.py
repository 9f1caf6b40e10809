"""The Node labels with which the kubelet does not start. Source: ValidateKubeletFlags in Kubernetes."""

import re

_RESERVED = re.compile(r"([-a-z0-9]+\.){0,8}(kubernetes|k8s)\.io/[-\w.]{0,63}")
_KUBELET_NAMESPACES = re.compile(r"(.*\.)?(kubelet|node)\.kubernetes\.io/.*")
_ALLOWED = {
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
}


def is_forbidden(label: str) -> bool:
    """Return whether this key is in a namespace of Kubernetes, and is not one that a kubelet may set itself."""
    return bool(_RESERVED.fullmatch(label)) and not _KUBELET_NAMESPACES.fullmatch(label) and label not in _ALLOWED
