"""The Node labels with which the kubelet does not start. Source: ValidateKubeletFlags in Kubernetes."""

import re

_RESERVED = re.compile(r"([-a-z0-9]+\.){0,8}(kubernetes|k8s)\.io/[-\w.]{0,63}")
_OWN = re.compile(r"(.*\.)?(kubelet|node)\.kubernetes\.io/.*")
_ALLOWED = {
    *(f"kubernetes.io/{name}" for name in ("hostname", "os", "arch")),
    *(f"beta.kubernetes.io/{name}" for name in ("os", "arch", "instance-type")),
    *(
        f"{domain}.kubernetes.io/{name}"
        for domain in ("topology", "failure-domain.beta")
        for name in ("zone", "region")
    ),
}


def is_forbidden(label: str) -> bool:
    """Return whether this key is in a namespace of Kubernetes, and is not one that a kubelet may set itself."""
    return bool(_RESERVED.fullmatch(label)) and not _OWN.fullmatch(label) and label not in _ALLOWED
