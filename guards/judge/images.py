"""The rules that check that a new machine's OS image, Talos installer and Kubernetes images exist.

Each rule gets a `Successor`, which describes the machine that a pool would create next.
"""

from collections.abc import Iterator

from guards.core.preconditions.images import image_from_reference
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.image_lookup import check_images, unchecked_finding
from guards.judge.os_images import find_os_images
from guards.judge.required_image import RequiredImage
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos_images import component_images, find_installer_image, require_images
from guards.shared.located import YamlNode
from guards.talos.versions import parse_minor_version

_TEMPLATES_WITH_A_TALOS_IMAGE = ("Metal3MachineTemplate", "MetalMachineTemplate")


def os_image(successor: Successor) -> Iterator[RuleFinding]:
    """Check that the images that the infrastructure template names exist."""
    template = successor.infrastructure
    images: list[RequiredImage] = []
    if template:
        images += find_os_images(template, successor.version.text(), is_live=successor.capabilities.has_live_objects)
    if images:
        yield from check_images(successor, images)
        return

    if successor.environment_name:
        return  # Sidero boots that Environment, whose status a run reads
    if successor.uses_talos and successor.infrastructure_kind not in _TEMPLATES_WITH_A_TALOS_IMAGE:
        return  # the pool may have only an installer
    text = f"{template or successor.infrastructure_kind} names no image or ServerClass that can be checked"
    yield unchecked_finding(successor, text)


def installer_image(successor: Successor) -> Iterator[RuleFinding]:
    """Check that the Talos installer exists."""
    config = successor.talos_config
    if config is None:
        return

    try:
        require_images(successor)  # called only to learn whether the images can be determined
    except ValueError as error:
        if successor.capabilities.look_up_image:
            text = f"{error}; correct them in git"
            yield RuleFinding(RuleLevel.UNKNOWN, config, config.spec, text, explicit_waiver_name=successor.pool.name)
        return

    if installer := find_installer_image(successor):
        yield from check_images(successor, [installer])
    elif config.spec.entries("imageFactory"):
        text = "the installer of imageFactory, which only the provider resolves, for a new Machine"
        yield unchecked_finding(successor, text)
    else:
        yield unchecked_finding(successor, "no Talos patch names an installer image")


def kubernetes_image(successor: Successor) -> Iterator[RuleFinding]:
    """Check that the kubelet and the other components are published in this version."""
    yield from check_images(successor, (*component_images(successor), *_kubeadm_images(successor)))


def _kubeadm_images(successor: Successor) -> Iterator[RequiredImage]:
    """Yield the images whose registry a KubeadmControlPlane names."""
    config = successor.bootstrap
    if config is None or not successor.is_control_plane:
        return
    cluster = config.spec.at("clusterConfiguration")
    if cluster is None:
        return

    registry = cluster.at("imageRepository")
    version = successor.version.text()
    if parse_minor_version(version):
        tag = version.replace("+", "_")  # as kubeadm does, because a tag cannot contain "+"
        yield from _kubeadm_image(config, registry, "kube-apiserver", tag)

    etcd_registry = cluster.at("etcd", "local", "imageRepository") or registry
    yield from _kubeadm_image(config, etcd_registry, "etcd", cluster.text("etcd", "local", "imageTag"))


def _kubeadm_image(config: ConfigObject, registry: YamlNode | None, name: str, tag: str) -> Iterator[RequiredImage]:
    """Yield the image `REGISTRY/NAME:TAG`, unless a part of it is unset or is a variable yet to be replaced."""
    if registry is None or not registry.text() or not tag:
        return
    if config.is_substituted and "${" in registry.text() + tag:
        return

    image = image_from_reference(f"{registry.text()}/{name}:{tag}", mirrors={}, private=())
    is_explicit = name == "etcd"  # the user sets etcd's tag, while the API server's follows from the version
    # It is not certain to be pulled, because the OS image may contain it.
    yield RequiredImage(
        role=f"{name} image",
        config_object=config,
        yaml_node=registry,
        image=image,
        is_explicit=is_explicit,
        is_certain=False,
    )
