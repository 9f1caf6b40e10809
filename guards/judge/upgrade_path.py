"""The rules that compare a pool's Kubernetes version with its previous one, and with that of its control plane.

Each rule takes a `Successor`, which describes the machine that a pool would create next.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.machines.versions import check_version_change, describe_version_skew
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import BLANK_POOL, Successor
from guards.shared import sentences
from guards.shared.remedies import safe_remedy
from guards.talos.versions import parse_minor_version

_MAX_VERSION_CHARS = 99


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
    if old_version is None:
        return False
    major, minor = old_version
    return parse_minor_version(new) == (major, minor - 1)


def _is_parsable(version: str) -> bool:
    return len(version) <= _MAX_VERSION_CHARS and parse_minor_version(version) is not None
