"""Find the kubeadm configuration in a template, and the release of the kubeadm provider in a repository.

The rules about kubeadm need both: the configuration shows the components' flags, and the release decides which
Kubernetes versions the provider can roll out. `applier` is the Argo CD Application, Flux object or folder that applies
the pool, and so identifies its management cluster.
"""

from guards.judge.kubeadm import release_from_images
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.rules.references import TEMPLATE_SPEC_PATH
from workflows.verify.rules.talos_inputs import deployed_images, pinned_versions
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode


def find_kubeadm_config(template: Object) -> YamlNode | None:
    """Return the KubeadmConfig spec in a bootstrap template, or in the control-plane template of a ClusterClass."""
    if template.is_kind(KUBEADM.bootstrap_template):
        return template.root.at(*TEMPLATE_SPEC_PATH)
    if template.is_kind(KUBEADM.template):
        return template.root.at("spec", "template", *KUBEADM.config_path)
    return None


def find_provider_release(tree: Tree, applier: Applier) -> str:
    """Return the control-plane provider's release, if the repository has its Deployment or pins it for the operator."""
    pinned = pinned_versions(tree, applier, "ControlPlaneProvider", "kubeadm")
    return release_from_images(deployed_images(tree, applier), pinned)
