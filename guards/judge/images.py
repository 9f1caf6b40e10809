"""The rules that check that every image which a new machine needs exists.

`os_images` and `talos_images` find the images, and the caller supplies the function that looks them up. An offline
command has no such function, so it reports only the addresses that cannot be valid.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.core.outcomes import Status
from guards.core.preconditions.images import Image, Problem, combined, in_registry
from guards.judge.findings import Finding, Level
from guards.judge.os_images import Needed, os_images
from guards.judge.successor import Part, Successor
from guards.judge.talos_images import component_images, installer_of, needed
from guards.shared.located import Node
from guards.talos.versions import minor

OFFLINE = "whether the images exist; a run looks them up if preconditions.images is on"
_TEMPLATES_WITH_A_TALOS_IMAGE = ("Metal3MachineTemplate", "MetalMachineTemplate")
_WORDING_BY_STATUS = {
    Status.FAILED: (Level.ERROR, "does not exist", "publish it, or correct the address in git"),
    Status.UNKNOWN: (Level.UNKNOWN, "may be missing", "make it reachable from the step pods"),
    Status.SKIPPED: (Level.NOT_CHECKED, "cannot be looked up", ""),
}
"""For each result of a lookup: the finding's level, the image's state, and the default fix."""


def os_image(successor: Successor) -> Iterator[Finding]:
    """Check that the images that the infrastructure template names exist."""
    template = successor.infrastructure
    images = list(os_images(template, successor.version.text(), live=successor.means.live)) if template else []
    if images:
        yield from _look_up(successor, images)
        return
    if successor.environment_name:
        return  # Sidero boots that Environment, whose status a run reads
    if successor.uses_talos and successor.infrastructure_kind not in _TEMPLATES_WITH_A_TALOS_IMAGE:
        return  # the pool may have only an installer
    text = f"{template or successor.infrastructure_kind} names no image or ServerClass that can be checked"
    yield _not_checked(successor, text)


def installer_image(successor: Successor) -> Iterator[Finding]:
    """Check that the Talos installer exists."""
    config = successor.talos
    if config is None:
        return
    try:
        needed(successor)
    except ValueError as error:
        if successor.means.look_up:
            yield Finding(Level.UNKNOWN, config, config.spec, f"{error}; correct them in git", successor.pool.name)
        return
    if installer := installer_of(successor):
        yield from _look_up(successor, [installer])
    elif config.spec.entries("imageFactory"):
        text = "the installer of imageFactory, which only the provider resolves, for a new Machine"
        yield _not_checked(successor, text)
    else:
        yield _not_checked(successor, "no Talos patch names an installer image")


def kubernetes_image(successor: Successor) -> Iterator[Finding]:
    """Check that the kubelet and the other components are published in this version."""
    yield from _look_up(successor, (*component_images(successor), *_kubeadm_images(successor)))


def _kubeadm_images(successor: Successor) -> Iterator[Needed]:
    """Yield the images whose registry a KubeadmControlPlane names."""
    config = successor.bootstrap
    if config is None or not successor.is_control_plane:
        return
    cluster = config.spec.at("clusterConfiguration")
    if cluster is None:
        return
    registry = cluster.at("imageRepository")
    version = successor.version.text()
    if minor(version):
        yield from _kubeadm_image(config, registry, "kube-apiserver", version.replace("+", "_"))
    etcd_registry = cluster.at("etcd", "local", "imageRepository") or registry
    yield from _kubeadm_image(config, etcd_registry, "etcd", cluster.text("etcd", "local", "imageTag"))


def _kubeadm_image(config: Part, registry: Node | None, name: str, tag: str) -> Iterator[Needed]:
    if registry is None or not registry.text() or not tag:
        return
    if config.is_substituted and "${" in registry.text() + tag:
        return
    image = in_registry(f"{registry.text()}/{name}:{tag}", {}, ())
    # It is not certain to be pulled, because the OS image may contain it.
    yield Needed(f"{name} image", config, registry, image, named=name == "etcd", certain=False)


def _look_up(successor: Successor, needs: Iterable[Needed]) -> Iterator[Finding]:
    look_up = successor.means.look_up
    for need in needs:
        if look_up:
            image = need.image if need.must_answer else replace(need.image, implied=True)
            if problem := look_up(image):
                yield _finding(need, problem)
        elif problem := _offline_failure(need.image):
            yield _finding(need, problem)
        else:
            yield _not_checked(successor, OFFLINE)


def _offline_failure(image: Image) -> Problem | None:
    """Return the problem of an image whose addresses alone show that it cannot be pulled."""
    problems = [source for source in image.sources if isinstance(source, Problem)]
    if not problems or len(problems) < len(image.sources):
        return None
    problem = combined(problems)
    return problem if problem.status is Status.FAILED else None


def _finding(need: Needed, problem: Problem) -> Finding:
    level, state, fix = _WORDING_BY_STATUS[problem.status]
    if problem.fix:
        fix = problem.fix
        if level is Level.ERROR:
            state = "cannot be used"
    elif level is Level.ERROR and not need.named:
        fix = "correct the version in git, or wait until it is published"

    # An image that the machine may never pull must not hold a run.
    if not (need.certain and need.of.certain) and level in (Level.ERROR, Level.UNKNOWN):
        level = Level.WARNING
        fix = f"if a new machine pulls it, {fix}"

    text = f"{need.what} {need.image.label} {state}: {problem.cause}"
    if fix:
        text += f"; {fix}"
    return Finding(level, need.of, need.at, text, need.image.name)


def _not_checked(successor: Successor, text: str) -> Finding:
    pool = successor.pool
    if successor.means.look_up:
        return Finding(Level.NOT_CHECKED, pool, pool.spec, text)
    # Offline no image is checked, so one message stands for all of them.
    return Finding(Level.NOT_CHECKED, pool, pool.spec, OFFLINE, topic="whether the images exist")
