"""Read the release of the kubeadm control-plane provider. A run has no right to it, but the user of `plan` may."""

from guards.judge.kubeadm import provider_release
from guards.kube.access import Kind
from guards.kube.fields import items, text
from guards.probes.context import Context

_DEPLOYMENT = Kind("Deployment", "apps", "deployments", ("v1",))
_LABEL = "cluster.x-k8s.io/provider=control-plane-kubeadm"


def kubeadm_provider(context: Context) -> str:
    """Return the tag of the provider's image; empty if it is unknown.

    An access review comes first, to keep denied requests out of the audit log.
    """
    if not context.cluster.allowed("list", _DEPLOYMENT.group, _DEPLOYMENT.plural, ""):
        return ""
    containers = []
    for deployment in context.cluster.list(_DEPLOYMENT, "", _LABEL, dict):
        containers += items(deployment, "spec", "template", "spec", "containers")
    return provider_release(text(container, "image") for container in containers)
