"""The rules for the Kubernetes version: its form, the step to it, and the images that are named after another one."""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.conditions.upgrade_path import unsupported_step
from guards.core.gate.machines.versions import skew
from guards.judge.findings import Finding, Level
from guards.judge.os_images import versions_in_names
from guards.judge.successor import BLANK_POOL, Successor
from guards.judge.talos_images import kubernetes_images, tag_of
from guards.shared import sentences
from guards.shared.remedies import safe
from guards.talos.versions import minor

_VERSION = re.compile(r"v?(0|[1-9]\d{0,8})(\.(0|[1-9]\d{0,8})){2}([-+][-+.\w]*)?", re.ASCII)
"""The webhooks of Cluster API and of the control-plane providers add a missing `v`."""
_TOLERATED = re.compile(r"v?\d{1,9}\.\d{1,9}", re.ASCII)
FIRST_KUBERNETES = (1, 20)
"""In an image's name, a lower number is not taken for a Kubernetes version: it may be that of Talos."""


def version_name(successor: Successor) -> str:
    """Return the waiver NAME of the version rules. It is not the pool's, which waives the whole configuration."""
    return f"{successor.pool.name}/version"


def version_format(successor: Successor) -> Iterator[Finding]:
    """The version is vX.Y.Z. One that does not begin like a version is a placeholder, which something replaces."""
    version = successor.version.text()
    is_final = successor.pool.keeps_a_variable(version) or (re.match(r"[vV]?\d", version) and "${" not in version)
    if is_final and not _VERSION.fullmatch(version):
        text = f"version is {version[:40]!r}, expected vX.Y.Z such as v1.36.1"
        # Only Talos makes an image tag of vX.Y. That the API server rejects a new one is a rule of `verify`.
        if _TOLERATED.fullmatch(version) and not successor.is_control_plane and not successor.uses_talos:
            yield Finding(Level.WARNING, successor.pool, successor.version, text)
        else:
            text += ", so a new machine gets no Kubernetes; correct it in git"
            yield Finding(Level.ERROR, successor.pool, successor.version, text, version_name(successor))


def minor_skip(successor: Successor) -> Iterator[Finding]:
    """A control plane goes up by one minor version at most."""
    if successor.is_control_plane and successor.before is None:
        text = "whether the version is a supported step from the running one; run capi-rollout plan"
        yield Finding(Level.NOT_CHECKED, successor.pool, successor.version, text, topic="the version step")
    elif text := _step(successor, "minor-skip"):
        yield Finding(Level.ERROR, successor.pool, successor.version, text)


def downgrade(successor: Successor) -> Iterator[Finding]:
    """A control plane does not go down. Going down by one minor version may revert an unfinished upgrade."""
    if successor.before and (text := _step(successor, "downgrade")):
        was, now = minor(successor.before.version.text()), minor(successor.version.text())
        if was and now == (was[0], was[1] - 1):
            text += ". If this reverts an unfinished upgrade, a run accepts it. `plan --context` tells whether it does"
            yield Finding(Level.WARNING, successor.pool, successor.version, text)
        else:
            yield Finding(Level.ERROR, successor.pool, successor.version, text)


def _step(successor: Successor, rule: str) -> str:
    before = successor.before if successor.is_control_plane else None
    was, wanted = before.version.text() if before else "", successor.version.text()
    step = unsupported_step([was], wanted) if _is_usable(was) and _is_usable(wanted) else None
    return sentences.with_fix(step[1], [safe(step[2])]) if step and step[0] == rule else ""


def worker_skew(successor: Successor) -> Iterator[Finding]:
    """Cluster API creates a worker of this version under this control plane."""
    above, version = successor.control_plane, successor.version.text()
    if not (above and _is_usable(version) and _is_usable(above.version.text())):
        return
    workers = replace(
        BLANK_POOL,
        version=version,
        skipped_checks=successor.skipped_checks,
        # Until it is their turn, kubeadm workers stay a minor version behind.
        joins_with_kubeadm=successor.rolls and successor.bootstrap_kind == "KubeadmConfig",
    )
    if why := skew(workers, above.version.text(), str(above.pool)):
        text = f"{why}, or Cluster API creates no replacement; correct it in git"
        yield Finding(Level.ERROR, successor.pool, successor.version, text)


def image_of_another_version(successor: Successor) -> Iterator[Finding]:
    """An OS image that is named after a Kubernetes version is named after this one. It is a guess."""
    wanted = numbers_of(successor.version.text())
    if not wanted or successor.uses_talos or successor.infrastructure is None:  # Talos pulls its kubelet
        return
    for field, node, found in versions_in_names(successor.infrastructure):
        named = [each for each in found if each >= FIRST_KUBERNETES]
        if named and not any(each[: len(wanted)] == wanted[: len(each)] for each in named):
            text = (
                f"the image in {field} is named after v{'.'.join(map(str, named[0]))}, but {successor.pool} has "
                f"version {successor.version.text()}; unless it installs Kubernetes at boot, change the image too"
            )
            yield Finding(Level.WARNING, successor.infrastructure, node, text)


def pinned_component(successor: Successor) -> Iterator[Finding]:
    """A Talos patch does not keep the kubelet or another component at another version. That may be intended."""
    wanted = numbers_of(successor.version.text())
    for each in kubernetes_images(successor) if len(wanted) == 3 else ():
        if each.named and len(pinned := numbers_of(tag_of(each.image))) == 3 and pinned != wanted:
            text = (
                f"the {each.what} is pinned to {tag_of(each.image)}, so version {successor.version.text()} of "
                f"{successor.pool} does not change it; change its tag too, or remove it from the patch"
            )
            yield Finding(Level.WARNING, each.of, each.at, text)


def _is_usable(version: str) -> bool:
    return len(version) < 100 and minor(version) is not None


def numbers_of(version: str) -> tuple[int, ...]:
    found = re.match(r"v?(\d{1,9})\.(\d{1,9})(?:\.(\d{1,9}))?", version)
    return tuple(int(each) for each in found.groups() if each) if found else ()
