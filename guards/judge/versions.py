"""The rules for a pool's Kubernetes version: its format, and images that name another version.

Each public rule takes a `Successor`, the description of the machine that a pool would create next, and is named after
the fault that it reports. `guards.judge.rules` lists them.
"""

import re
from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.image_names import find_image_versions
from guards.judge.successor import Successor
from guards.judge.talos_images import image_tag, kubernetes_images

# The patterns accept at most nine digits in a number, as `parse_minor_version` does.
_NUMBER = r"(0|[1-9]\d{0,8})"
_FULL_VERSION = re.compile(rf"v?{_NUMBER}\.{_NUMBER}\.{_NUMBER}([-+][-+.\w]*)?", re.ASCII)
"""A version such as `v1.36.1`. The `v` is optional, because the webhooks of Cluster API and its providers add it."""
_VERSION_WITHOUT_PATCH = re.compile(r"v?\d{1,9}\.\d{1,9}", re.ASCII)
_FULL_VERSION_PARTS = 3  # major, minor and patch
MAX_QUOTED_VERSION_CHARS = 40
MIN_KUBERNETES_IN_NAMES = (1, 20)
"""In an image's name, a lower number is not taken for a Kubernetes version: it may be that of Talos."""


def version_waiver_name(successor: Successor) -> str:
    """Return the NAME with which a waiver `RULE/NAME` selects the pool's version rules.

    It differs from the pool's name, because a waiver with that name covers the pool's whole configuration.
    """
    return f"{successor.pool.name}/version"


def version_format(successor: Successor) -> Iterator[RuleFinding]:
    """Report a version that is not vX.Y.Z. Text that does not begin like a version is taken for a placeholder."""
    version = successor.version.text()
    looks_like_version = re.match(r"[vV]?\d", version) and "${" not in version
    if not looks_like_version and not successor.pool.has_unresolved_variable(version):
        return  # a placeholder, which is replaced before the pool is applied
    if _FULL_VERSION.fullmatch(version):
        return

    text = f"version is {version[:MAX_QUOTED_VERSION_CHARS]!r}, expected vX.Y.Z such as v1.36.1"
    # Talos uses the version as an image tag, so vX.Y fails there. Other workers may run with it. `verify` has a
    # separate rule for the API server's rejection of such a version when it is newly set.
    may_omit_patch = not successor.is_control_plane and not successor.uses_talos
    if may_omit_patch and _VERSION_WITHOUT_PATCH.fullmatch(version):
        yield RuleFinding(RuleLevel.WARNING, successor.pool, successor.version, text)
    else:
        text += ", so a new machine gets no Kubernetes; correct it in git"
        yield RuleFinding(
            RuleLevel.ERROR,
            successor.pool,
            successor.version,
            text,
            explicit_waiver_name=version_waiver_name(successor),
        )


def image_of_another_version(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if the OS image seems to be named after another Kubernetes version than the pool's."""
    pool_version = parse_version_numbers(successor.version.text())
    if not pool_version or successor.infrastructure is None:
        return
    if successor.uses_talos:  # Talos pulls its kubelet, so the OS image contains none
        return

    for field, node, versions in find_image_versions(successor.infrastructure):
        image_versions = [version for version in versions if version >= MIN_KUBERNETES_IN_NAMES]
        if image_versions and not any(versions_agree(version, pool_version) for version in image_versions):
            image_version = ".".join(map(str, image_versions[0]))
            text = (
                f"the image in {field} is named after v{image_version}, but {successor.pool} has "
                f"version {successor.version.text()}; unless it installs Kubernetes at boot, change the image too"
            )
            yield RuleFinding(RuleLevel.WARNING, successor.infrastructure, node, text)


def pinned_component(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if a Talos patch pins the kubelet or another component to a version other than the pool's."""
    pool_version = parse_version_numbers(successor.version.text())
    if len(pool_version) != _FULL_VERSION_PARTS:
        return

    for required in kubernetes_images(successor):
        tag = image_tag(required.image)
        pinned_version = parse_version_numbers(tag)
        is_pinned = required.is_explicit and len(pinned_version) == _FULL_VERSION_PARTS
        if is_pinned and pinned_version != pool_version:
            text = (
                f"the {required.role} is pinned to {tag}, so version {successor.version.text()} of "
                f"{successor.pool} does not change it; change its tag too, or remove it from the patch"
            )
            yield RuleFinding(RuleLevel.WARNING, required.config_object, required.yaml_node, text)


def parse_version_numbers(version: str) -> tuple[int, ...]:
    """Return the two or three numbers with which a version begins, or none if it is no version."""
    match = re.match(r"v?(\d{1,9})\.(\d{1,9})(?:\.(\d{1,9}))?", version)
    if match is None:
        return ()
    return tuple(int(number) for number in match.groups() if number)


def versions_agree(first: tuple[int, ...], second: tuple[int, ...]) -> bool:
    """Return whether the numbers that both versions have are equal, as for 1.34 and 1.34.2."""
    return first[: len(second)] == second[: len(first)]
