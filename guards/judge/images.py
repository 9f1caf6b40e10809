"""The rules that check that a new machine's OS image, Talos installer and Kubernetes images exist.

The calling command supplies the function that looks an image up. An offline command, such as `verify`, has none, so it
reports only the addresses that cannot be valid.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.core.gate.preconditions.images import Image, ImageProblem, image_from_reference, merge_problems
from guards.core.outcomes import Status
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.os_images import find_os_images
from guards.judge.required_image import RequiredImage
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos_images import component_images, find_installer_image, require_images
from guards.shared.located import YamlNode
from guards.shared.versions import parse_minor_version

_TEMPLATES_WITH_A_TALOS_IMAGE = ("Metal3MachineTemplate", "MetalMachineTemplate")
_OFFLINE_MESSAGE = "whether the images exist; a run looks them up if preconditions.images is on"


class _Wording(NamedTuple):
    """How a finding reports one result of a lookup."""

    level: RuleLevel
    state: str
    fix: str = ""


_WORDING_BY_STATUS = {
    Status.FAILED: _Wording(RuleLevel.ERROR, "does not exist", "publish it, or correct the address in git"),
    Status.UNKNOWN: _Wording(RuleLevel.UNKNOWN, "may be missing", "make it reachable from the step pods"),
    Status.SKIPPED: _Wording(RuleLevel.NOT_CHECKED, "cannot be looked up"),
}


def os_image(successor: Successor) -> Iterator[RuleFinding]:
    """Check that the images that the infrastructure template names exist."""
    template = successor.infrastructure
    images: list[RequiredImage] = []
    if template:
        images += find_os_images(template, successor.version.text(), is_live=successor.capabilities.has_live_objects)
    if images:
        yield from _check_images(successor, images)
        return

    if successor.environment_name:
        return  # Sidero boots that Environment, whose status a run reads
    if successor.uses_talos and successor.infrastructure_kind not in _TEMPLATES_WITH_A_TALOS_IMAGE:
        return  # the pool may have only an installer
    text = f"{template or successor.infrastructure_kind} names no image or ServerClass that can be checked"
    yield _unchecked_finding(successor, text)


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
        yield from _check_images(successor, [installer])
    elif config.spec.entries("imageFactory"):
        text = "the installer of imageFactory, which only the provider resolves, for a new Machine"
        yield _unchecked_finding(successor, text)
    else:
        yield _unchecked_finding(successor, "no Talos patch names an installer image")


def kubernetes_image(successor: Successor) -> Iterator[RuleFinding]:
    """Check that the kubelet and the other components are published in this version."""
    yield from _check_images(successor, (*component_images(successor), *_kubeadm_images(successor)))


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


def _check_images(successor: Successor, required_images: Iterable[RequiredImage]) -> Iterator[RuleFinding]:
    """Yield a finding for each image that is missing, or whose existence could not be confirmed."""
    look_up = successor.capabilities.look_up_image
    for required in required_images:
        if look_up:
            image = required.image
            if not required.must_be_reachable:
                image = replace(image, is_access_optional=True)  # the run's pods need no access to its server
            if problem := look_up(image):
                yield _make_finding(required, problem)
        elif problem := _offline_failure(required.image):
            yield _make_finding(required, problem)
        else:
            yield _unchecked_finding(successor, _OFFLINE_MESSAGE)


def _unchecked_finding(successor: Successor, text: str) -> RuleFinding:
    """Report that an image was not checked. `text` gives the reason to a command that can look images up."""
    pool = successor.pool
    if successor.capabilities.look_up_image:
        return RuleFinding(RuleLevel.NOT_CHECKED, pool, pool.spec, text)
    # Offline no image is checked, so one message stands for all of them.
    return RuleFinding(
        RuleLevel.NOT_CHECKED, pool, pool.spec, _OFFLINE_MESSAGE, unchecked_summary="whether the images exist"
    )


def _offline_failure(image: Image) -> ImageProblem | None:
    """Return the problem of an image whose addresses alone show that it cannot be pulled."""
    problems = [source for source in image.sources if isinstance(source, ImageProblem)]
    has_usable_source = len(problems) < len(image.sources)
    if has_usable_source or not problems:
        return None
    problem = merge_problems(problems)
    return problem if problem.status is Status.FAILED else None


def _make_finding(required: RequiredImage, problem: ImageProblem) -> RuleFinding:
    level, state, fix = _choose_wording(required, problem)

    # An image that the machine may never pull must not hold a run.
    is_surely_pulled = required.is_certain and required.config_object.is_certain
    if not is_surely_pulled and level in (RuleLevel.ERROR, RuleLevel.UNKNOWN):
        level = RuleLevel.WARNING
        fix = f"if a new machine pulls it, {fix}"

    text = f"{required.role} {required.image.display_name} {state}: {problem.cause}"
    if fix:
        text += f"; {fix}"
    waiver_name = required.image.waiver_name
    return RuleFinding(level, required.config_object, required.yaml_node, text, explicit_waiver_name=waiver_name)


def _choose_wording(required: RequiredImage, problem: ImageProblem) -> _Wording:
    default = _WORDING_BY_STATUS[problem.status]
    if default.level is not RuleLevel.ERROR:
        return _Wording(default.level, default.state, problem.fix or default.fix)
    if problem.fix:
        return _Wording(RuleLevel.ERROR, "cannot be used", problem.fix)
    if required.is_explicit:
        return default
    return _Wording(RuleLevel.ERROR, default.state, "correct the version in git, or wait until it is published")
