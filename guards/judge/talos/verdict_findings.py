"""Turn talosctl's verdict on a Talos configuration into findings.

The verdict can be wrong in both directions. A talosctl that is older than the machines' Talos rejects keys that they
know. One that is newer than the bootstrap provider accepts keys that the provider rejects.
"""

import re
from collections.abc import Iterator, Sequence

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.generation import declared_talos_version
from guards.judge.talos.patch_sources import Patch
from guards.judge.talos.readers import find_new_features
from guards.judge.talos.releases import format_minor_version
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import make_finding
from guards.judge.talos.verdicts import TalosctlVerdict
from guards.talos.causes import FAILED_TEST, GENERIC_CAUSE, WRONG_TYPE
from guards.talos.talosctl import TALOSCTL_ENV_VAR
from guards.talos.versions import MinorVersion, parse_minor_version

_INSTALLER_TAG = re.compile(r"installer[\w/.-]{0,200}:(v\d+\.\d+)")
_SUBNET_PATH = re.compile(r"/cluster/network/(pod|service)Subnets/")
_UNKNOWN_VERSION: MinorVersion = (0, 0)
"""Compares as older than every real version."""
TALOSCTL_SETTING = f"preconditions.talosctl.tag in runs, otherwise {TALOSCTL_ENV_VAR}"


def rejection_finding(
    successor: Successor, rendering: RenderedConfig, patch: Patch, verdict: TalosctlVerdict
) -> RuleFinding:
    """Turn talosctl's rejection of a patch into a finding. It is an error only if a real machine would fail too."""
    rejection = f"talosctl {verdict.talosctl_version} rejects {patch.name}: {verdict.cause}"
    talosctl_version = parse_minor_version(verdict.talosctl_version) or _UNKNOWN_VERSION

    needs_unknown_network = successor.cluster_network is None and _SUBNET_PATH.search(patch.text)
    if verdict.cause == FAILED_TEST or needs_unknown_network:
        text = f"{rejection}, but it may pass with the values that the provider generates"
        return RuleFinding(RuleLevel.NOT_CHECKED, patch.config_object, patch.node, text)

    if verdict.may_need_newer_talos and _newest_talos_version(successor, rendering, patch) > talosctl_version:
        fix = f"correct it in git, or use their talosctl ({TALOSCTL_SETTING})"
        text = f"{rejection}, but the machines run a newer Talos; {fix}"
        return RuleFinding(RuleLevel.UNKNOWN, patch.config_object, patch.node, text)

    text = f"{rejection}; a new machine would not start, so correct it in git"
    if verdict.may_need_newer_talos:
        text += f", or use a newer talosctl if that knows it ({TALOSCTL_SETTING})"
    elif verdict.cause.startswith(GENERIC_CAUSE) or WRONG_TYPE in verdict.cause:
        text += _advice_to_reproduce(successor, rendering, talosctl_version)
    return make_finding(RuleLevel.ERROR, patch.config_object, patch.node, text)


def _advice_to_reproduce(successor: Successor, rendering: RenderedConfig, talosctl_version: MinorVersion) -> str:
    """Return a sentence to append to a vague rejection, with the commands that show talosctl's whole message."""
    machine_type = "controlplane" if successor.is_control_plane else "worker"
    talos_version = format_minor_version(rendering.target_talos_version or talosctl_version)
    return (
        f". Its whole message can quote secrets; to see it, save the patch as patch.yaml and run `talosctl gen "
        f"config test https://test:6443 --talos-version {talos_version} -t {machine_type} -o test.yaml "
        "--config-patch @patch.yaml && talosctl validate -m metal -c test.yaml`"
    )


def _newest_talos_version(successor: Successor, rendering: RenderedConfig, patch: Patch) -> MinorVersion:
    """Return the newest Talos version whose keys the patch may use, or `_UNKNOWN_VERSION`."""
    # talosVersion often stays at the version that the cluster was created with, while the installer is upgraded.
    versions = []
    for applied_patch in rendering.patches:
        versions += [parse_minor_version(tag) for tag in _INSTALLER_TAG.findall(applied_patch.text)]
    if not versions:  # no patch names an installer, so go by the features that this patch uses
        versions = [feature.min_talos_version for feature in find_new_features(patch)]
    versions.append(declared_talos_version(successor))
    known_versions = [version for version in versions if version]
    newest = max(known_versions, default=_UNKNOWN_VERSION)

    # The provider rejects a key that it does not know, however new the machine's Talos is.
    is_strategic = bool(patch.documents) and not patch.is_json6902
    is_parsed_by_provider = is_strategic and patch.config_object is successor.talos_config
    if is_parsed_by_provider and successor.provider_talos_version:
        return min(newest, successor.provider_talos_version)
    return newest


def note_older_provider(
    successor: Successor, config: ConfigObject, patches: Sequence[Patch], verdict: TalosctlVerdict
) -> Iterator[RuleFinding]:
    """Yield a note if talosctl may have accepted keys that the bootstrap provider does not know yet."""
    provider_version = successor.provider_talos_version
    if not provider_version:
        return
    talosctl_version = parse_minor_version(verdict.talosctl_version)
    if not talosctl_version or talosctl_version <= provider_version:
        return

    for patch in patches:
        if patch.config_object is config and any(document.text("kind") for document in patch.documents):
            text = (
                "keys of Talos documents that are newer than the bootstrap provider; "
                f"use talosctl {format_minor_version(provider_version)} ({TALOSCTL_SETTING})"
            )
            yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, text)
            return
