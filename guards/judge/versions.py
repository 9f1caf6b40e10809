"""The rules for a pool's Kubernetes version.

It must be a supported step from the previous one, fit that of the control plane, be well formed, and agree with the
images. Each rule is named after the fault that it reports.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.machines.versions import describe_version_skew
from guards.core.gate.preconditions.versions import check_version_change
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.os_images import find_image_versions
from guards.judge.successor import BLANK_POOL, Successor
from guards.judge.talos_images import image_tag, kubernetes_images
from guards.shared.messages import sentences
from guards.shared.messages.remedies import safe_remedy
from guards.shared.versions import Version, parse_minor_version, parse_version

_MAX_VERSION_CHARS = 99

# The patterns accept at most nine digits in a number, as `parse_minor_version` does.
_NUMBER = r"(0|[1-9]\d{0,8})"
_FULL_VERSION = re.compile(rf"v?{_NUMBER}\.{_NUMBER}\.{_NUMBER}([-+][-+.\w]*)?", re.ASCII)
"""A version such as `v1.36.1`. The `v` is optional, because the webhooks of Cluster API and its providers add it."""
_VERSION_WITHOUT_PATCH = re.compile(r"v?\d{1,9}\.\d{1,9}", re.ASCII)
MAX_QUOTED_VERSION_CHARS = 40
MIN_KUBERNETES_IN_NAMES = Version(1, 20)
"""In an image's name, a lower number is not taken for a Kubernetes version: it may be that of Talos."""


def minor_skip(successor: Successor) -> Iterator[RuleFinding]:
    """Report a control plane that goes up by more than one minor version."""
    if successor.is_control_plane and successor.before_change is None:
        text = "whether the version is a supported step from the running one; run capi-rollout plan"
        yield RuleFinding(
            RuleLevel.NOT_CHECKED, successor.pool, successor.version, text, unchecked_summary="the version step"
        )
    elif text := _describe_violation(successor, "minor-skip"):
        yield RuleFinding(RuleLevel.ERROR, successor.pool, successor.version, text)


def downgrade(successor: Successor) -> Iterator[RuleFinding]:
    """Report a downgrade of a control plane. One minor version only warns, as it may revert an unfinished upgrade."""
    text = _describe_violation(successor, "downgrade")
    if successor.before_change is None or not text:
        return

    if _is_one_minor_back(successor.before_change.version.text(), successor.version.text()):
        text += ". If this reverts an unfinished upgrade, a run accepts it. `plan --context` tells whether it does"
        yield RuleFinding(RuleLevel.WARNING, successor.pool, successor.version, text)
    else:
        yield RuleFinding(RuleLevel.ERROR, successor.pool, successor.version, text)


def worker_skew(successor: Successor) -> Iterator[RuleFinding]:
    """Report workers whose version Cluster API would refuse under the version of their control plane."""
    control_plane = successor.control_plane
    if control_plane is None:
        return
    version = successor.version.text()
    if not _is_parsable(version) or not _is_parsable(control_plane.version.text()):
        return

    workers = replace(
        BLANK_POOL,
        version=version,
        skipped_preflight_checks=successor.skipped_preflight_checks,
        # Until it is their turn, kubeadm workers stay a minor version behind.
        joins_with_kubeadm=successor.is_rolling and successor.bootstrap_kind == "KubeadmConfig",
    )
    if cause := describe_version_skew(workers, control_plane.version.text(), str(control_plane.pool)):
        text = f"{cause}, or Cluster API creates no replacement; correct it in git"
        yield RuleFinding(RuleLevel.ERROR, successor.pool, successor.version, text)


def _describe_violation(successor: Successor, rule: str) -> str:
    """Return the cause and the fix if a control plane's change of version breaks `rule`, or an empty string."""
    if not successor.is_control_plane or successor.before_change is None:
        return ""
    old = successor.before_change.version.text()
    new = successor.version.text()
    if not _is_parsable(old) or not _is_parsable(new):
        return ""

    violation = check_version_change([old], new)
    if violation is None:
        return ""
    broken_rule, cause, fix = violation
    if broken_rule != rule:
        return ""
    return sentences.format_with_fix(cause, [safe_remedy(fix)])


def _is_one_minor_back(old: str, new: str) -> bool:
    old_version = parse_minor_version(old)
    return old_version is not None and parse_minor_version(new) == old_version.add_minors(-1)


def _is_parsable(version: str) -> bool:
    return len(version) <= _MAX_VERSION_CHARS and parse_minor_version(version) is not None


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
        waiver_name = version_waiver_name(successor)
        yield RuleFinding(RuleLevel.ERROR, successor.pool, successor.version, text, explicit_waiver_name=waiver_name)


def image_of_another_version(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if the OS image seems to be named after another Kubernetes version than the pool's."""
    pool_version = parse_version(successor.version.text())
    if not pool_version or successor.infrastructure is None:
        return
    if successor.uses_talos:  # Talos pulls its kubelet, so the OS image contains none
        return

    for field, node, versions in find_image_versions(successor.infrastructure):
        image_versions = [version for version in versions if version >= MIN_KUBERNETES_IN_NAMES]
        if image_versions and not any(version.agrees_with(pool_version) for version in image_versions):
            text = (
                f"the image in {field} is named after {image_versions[0].tag}, but {successor.pool} has "
                f"version {successor.version.text()}; unless it installs Kubernetes at boot, change the image too"
            )
            yield RuleFinding(RuleLevel.WARNING, successor.infrastructure, node, text)


def pinned_component(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if a Talos patch pins the kubelet or another component to a version other than the pool's."""
    pool_version = parse_version(successor.version.text())
    if pool_version is None or not pool_version.has_patch:
        return

    for required in kubernetes_images(successor):
        tag = image_tag(required.image)
        pinned_version = parse_version(tag)
        is_pinned = required.is_explicit and pinned_version and pinned_version.has_patch
        if is_pinned and pinned_version != pool_version:
            text = (
                f"the {required.role} is pinned to {tag}, so version {successor.version.text()} of "
                f"{successor.pool} does not change it; change its tag too, or remove it from the patch"
            )
            yield RuleFinding(RuleLevel.WARNING, required.config_object, required.yaml_node, text)


def version_waiver_name(successor: Successor) -> str:
    """Return the NAME with which a waiver `RULE/NAME` selects the pool's version rules.

    It differs from the pool's name, because a waiver with that name covers the pool's whole configuration.
    """
    return f"{successor.pool.name}/version"
