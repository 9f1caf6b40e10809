"""Read the release of the kubeadm control-plane provider, so that `guards.judge.kubeadm` can warn if it is too old.

This takes a list of the Deployments in all namespaces. A run lacks that permission, but a user of `plan` may have it.
"""

from guards.judge.kubeadm import release_from_images
from guards.kube.access import CLUSTER_WIDE, Kind
from guards.kube.fields import get_list, get_str
from guards.probes.context import ProbeContext

_DEPLOYMENT = Kind("Deployment", "apps", "deployments", ("v1",))
_PROVIDER_SELECTOR = "cluster.x-k8s.io/provider=control-plane-kubeadm"


def read_kubeadm_release(context: ProbeContext) -> str:
    """Return the tag of the provider's image; empty if it is unknown.

    An access review comes first, to keep denied requests out of the audit log.
    """
    if not context.cluster.allowed("list", _DEPLOYMENT.group, _DEPLOYMENT.plural, ""):
        return ""

    containers = []
    for deployment in context.cluster.list(_DEPLOYMENT, CLUSTER_WIDE, _PROVIDER_SELECTOR, dict):
        containers += get_list(deployment, "spec", "template", "spec", "containers")
    return release_from_images(get_str(container, "image") for container in containers)
