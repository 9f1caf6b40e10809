"""The Node labels with which the kubelet does not start. Source: ValidateKubeletFlags in Kubernetes."""

import re

_RESERVED_LABEL = re.compile(r"([-a-z0-9]+\.){0,8}(kubernetes|k8s)\.io/[-\w.]{0,63}")
_KUBELET_NAMESPACES = re.compile(r"(.*\.)?(kubelet|node)\.kubernetes\.io/.*")
_ALLOWED_LABELS = {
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


def is_forbidden_label(label: str) -> bool:
    """Return whether this key is in a namespace of Kubernetes, and is not one that a kubelet may set itself."""
    if label in _ALLOWED_LABELS or _KUBELET_NAMESPACES.fullmatch(label):
        return False
    return bool(_RESERVED_LABEL.fullmatch(label))
