"""Find what shapes a machine's Talos or kubeadm configuration: its template, Sidero's Servers and the provider.

A kubeadm configuration shows the components' flags, and the release decides which Kubernetes versions the provider can
roll out. `applier` is that of the pool, and so identifies its management cluster.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.judge.kubeadm import release_from_images
from guards.judge.successor import ConfigObject
from guards.judge.talos.releases import find_provider_releases, name_provider_release
from guards.kube.access import SIDERO_GROUP, TALOS_CONFIG_TEMPLATE, TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.kube.capi.control_planes.talos import TALOS
from guards.shared.located import YamlNode
from guards.shared.versions import Version
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.references import TEMPLATE_SPEC_PATH
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree
from workflows.holding.deployments import parse_image_version

_OPERATOR_GROUP = "operator.cluster.x-k8s.io"


class Installation(NamedTuple):
    """A Deployment, or an object of the Cluster API Operator, that installs a provider."""

    manifest: Object
    source: str  # the image or URL
    version: Version | None


def find_talos_configs(item: Object) -> list[YamlNode]:
    if item.is_kind(TALOS_CONFIG_TEMPLATE):
        specs = [item.root.at("spec", "template", "spec")]
    elif item.is_kind(TALOS_CONTROL_PLANE):
        specs = [item.root.at("spec", "controlPlaneConfig", role) for role in ("controlplane", "init")]
    elif item.is_kind(TALOS.template):
        specs = [item.root.at(*TEMPLATE_SPEC_PATH, "controlPlaneConfig", "controlplane")]
    else:
        return []
    return [spec for spec in specs if spec is not None]


def find_kubeadm_config(template: Object) -> YamlNode | None:
    """Return the KubeadmConfig spec in a bootstrap template, or in the control-plane template of a ClusterClass."""
    if template.is_kind(KUBEADM.bootstrap_template):
        return template.root.at(*TEMPLATE_SPEC_PATH)
    if template.is_kind(KUBEADM.template):
        return template.root.at("spec", "template", *KUBEADM.config_path)
    return None


def find_candidate_servers(
    tree: Tree, applier: Applier, template: ConfigObject, server_class: ConfigObject | None
) -> Iterator[tuple[Object, bool]]:
    """Yield the Servers that a pool may be given, each with whether the pool certainly selects it.

    A Server that lacks a selected label is still a candidate, because the label may be set outside git.
    """
    all_servers = find_objects_of_kind(tree, applier, SIDERO_GROUP, "Server")
    if pinned_name := template.spec.text("serverRef", "name"):
        for server in all_servers:
            if server.name == pinned_name:
                yield server, True
        return

    for server in all_servers:
        if server.root.text("spec", "cordoned") == "True" or server.root.text("spec", "accepted") == "False":
            continue  # Sidero does not allocate it
        if not server_class:
            yield server, False
        elif not _has_conflicting_label(server, server_class):
            yield server, _is_certainly_selected(server, server_class)


def _has_conflicting_label(server: Object, server_class: ConfigObject) -> bool:
    for key, selected in server_class.spec.entries("selector", "matchLabels").items():
        actual = server.label(key)
        if actual and actual != selected.text():
            return True
    return False


def _is_certainly_selected(candidate: Object, server_class: ConfigObject) -> bool:
    """Return whether the class selects by `matchLabels` alone, and git sets all of them on the candidate."""
    spec = server_class.spec
    if spec.at("selector", "matchExpressions") or spec.entries("qualifiers"):
        return False
    labels = spec.entries("selector", "matchLabels")
    return bool(labels) and all(candidate.label(key) for key in labels)


def find_bootstrap_releases(tree: Tree, applier: Applier) -> frozenset[str]:
    """Return the bootstrap provider's release, if the repository has its Deployment or pins it for the operator."""
    releases = set(find_provider_releases(_deployed_images(tree, applier)))
    for provider in _pinned_providers(tree, applier, "BootstrapProvider", "talos"):
        releases.add(name_provider_release(provider.root.text("spec", "version"), _fetch_source(provider)))
    return frozenset(releases)


def find_provider_release(tree: Tree, applier: Applier) -> str:
    """Return the control-plane provider's release, if the repository has its Deployment or pins it for the operator."""
    providers = _pinned_providers(tree, applier, "ControlPlaneProvider", "kubeadm")
    pinned = (provider.root.text("spec", "version") for provider in providers)
    return release_from_images(_deployed_images(tree, applier), pinned)


def list_installations(tree: Tree, applier: Applier, kind: str, name: str, image: str) -> Iterator[Installation]:
    """Yield the objects with which the repository installs a provider. `kind` is that of the operator."""
    for deployment in find_objects_of_kind(tree, applier, "apps", "Deployment"):
        for reference in _images_of(deployment):
            if f"/{image}" in reference:
                yield Installation(deployment, reference, parse_image_version(reference))
    for provider in find_objects_of_kind(tree, applier, _OPERATOR_GROUP, kind):
        if name in provider.name:
            version = parse_image_version(f":{provider.root.text('spec', 'version')}")
            yield Installation(provider, _fetch_source(provider), version)


def _fetch_source(provider: Object) -> str:
    return provider.root.text("spec", "fetchConfig", "url") or provider.root.text("spec", "fetchConfig", "oci")


def _pinned_providers(tree: Tree, applier: Applier, kind: str, name: str) -> Iterator[Object]:
    """Yield each provider of this kind and name that the Cluster API Operator installs at a fixed version."""
    for provider in find_objects_of_kind(tree, applier, _OPERATOR_GROUP, kind):
        if provider.name == name and provider.root.text("spec", "version"):
            yield provider


def _deployed_images(tree: Tree, applier: Applier) -> Iterator[str]:
    for deployment in find_objects_of_kind(tree, applier, "apps", "Deployment"):
        yield from _images_of(deployment)


def _images_of(deployment: Object) -> list[str]:
    return [container.text("image") for container in deployment.root.items("spec", "template", "spec", "containers")]


def find_objects_of_kind(tree: Tree, applier: Applier, group: str, kind: str) -> list[Object]:
    """Return the objects of a kind that are deployed to the same cluster as the applier's objects."""
    objects = []
    for owner, item in tree.index_visible_objects(applier, _kind).get(kind, []):
        if item.group == group and owner.destination_cluster_id == applier.destination_cluster_id:
            objects.append(item)
    return objects


def _kind(item: Object) -> str:
    return item.kind
