"""The rules that every image exists which a new machine needs."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.core.outcomes import Status
from guards.core.preconditions.images import Problem, combined, in_registry
from guards.judge.findings import Finding, Level
from guards.judge.os_images import Needed, os_images
from guards.judge.successor import Successor
from guards.judge.talos_images import component_images, installer_of, needed
from guards.talos.versions import minor

OFFLINE = "whether the images exist; a run looks them up if preconditions.images is on"
_ENDINGS = {
    Status.FAILED: (Level.ERROR, "does not exist", "publish it, or correct the address in git"),
    Status.UNKNOWN: (Level.UNKNOWN, "may be missing", "make it reachable from the step pods"),
    Status.SKIPPED: (Level.NOT_CHECKED, "cannot be looked up", ""),
}


def os_image(successor: Successor) -> Iterator[Finding]:
    """The images that the infrastructure template names exist."""
    template = successor.infrastructure
    found = list(os_images(template, successor.version.text(), live=successor.means.live)) if template else []
    yield from _looked_up(successor, found)
    # Sidero boots a ServerClass's Environment, whose status a run reads. Elsewhere Talos may bring only an installer.
    has_none = successor.uses_talos and successor.infrastructure_kind not in (
        "Metal3MachineTemplate",
        "MetalMachineTemplate",
    )
    if not (found or has_none or successor.environment_name):
        text = f"{template or successor.infrastructure_kind} names no image or ServerClass that can be checked"
        yield _not_checked(successor, text)


def installer_image(successor: Successor) -> Iterator[Finding]:
    """The Talos installer exists."""
    if successor.talos is None:
        return
    try:
        needed(successor)
    except ValueError as error:
        if successor.means.look_up:
            yield Finding(
                Level.UNKNOWN,
                successor.talos,
                successor.talos.spec,
                f"{error}; correct them in git",
                successor.pool.name,
            )
        return
    if installer := installer_of(successor):
        yield from _looked_up(successor, [installer])
    elif successor.talos.spec.entries("imageFactory"):
        yield _not_checked(
            successor, "the installer of imageFactory, which only the provider resolves, for a new Machine"
        )
    else:
        yield _not_checked(successor, "no Talos patch names an installer image")


def kubernetes_image(successor: Successor) -> Iterator[Finding]:
    """The kubelet and the other components are published in this version."""
    yield from _looked_up(successor, (*component_images(successor), *_of_kubeadm(successor)))


def _of_kubeadm(successor: Successor) -> Iterator[Needed]:
    """Yield the images whose registry a KubeadmControlPlane names. The OS image may contain them too."""
    config, version = successor.bootstrap, successor.version.text()
    if not (config and successor.is_control_plane and (cluster := config.spec.at("clusterConfiguration"))):
        return
    registry, etcd = cluster.at("imageRepository"), ("etcd", "local")
    for name, node, tag in (
        ("kube-apiserver", registry, version.replace("+", "_") if minor(version) else ""),
        ("etcd", cluster.at(*etcd, "imageRepository") or registry, cluster.text(*etcd, "imageTag")),
    ):
        if node and node.text() and tag and not (config.is_substituted and "${" in node.text() + tag):
            image = in_registry(f"{node.text()}/{name}:{tag}", {}, ())
            yield Needed(f"{name} image", config, node, image, named=name == "etcd", certain=False)


def _looked_up(successor: Successor, images: Iterable[Needed]) -> Iterator[Finding]:
    for each in images:
        known = [source for source in each.image.sources if isinstance(source, Problem)]
        if look_up := successor.means.look_up:
            problem = look_up(each.image if each.must_answer else replace(each.image, implied=True))
        elif known and len(known) == len(each.image.sources) and combined(known).status is Status.FAILED:
            problem = combined(known)
        else:
            yield _not_checked(successor, OFFLINE)
            continue
        if problem:
            yield _finding(each, problem)


def _finding(needed: Needed, problem: Problem) -> Finding:
    level, state, fix = _ENDINGS[problem.status]
    if problem.fix:
        state, fix = "cannot be used" if level is Level.ERROR else state, problem.fix
    elif level is Level.ERROR and not needed.named:
        fix = "correct the version in git, or wait until it is published"
    if not (needed.certain and needed.of.certain) and level in (Level.ERROR, Level.UNKNOWN):
        level, fix = Level.WARNING, f"if a new machine pulls it, {fix}"
    text = f"{needed.what} {needed.image.label} {state}: {problem.cause}{f'; {fix}' if fix else ''}"
    return Finding(level, needed.of, needed.at, text, needed.image.name)


def _not_checked(successor: Successor, text: str) -> Finding:
    text, topic = (text, "") if successor.means.look_up else (OFFLINE, "whether the images exist")
    return Finding(Level.NOT_CHECKED, successor.pool, successor.pool.spec, text, topic=topic)
