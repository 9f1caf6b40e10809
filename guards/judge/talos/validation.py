"""Validate the Talos configuration of a pool's next machine with talosctl, which knows every key and value.

talosctl applies the patches to a *base* configuration, which it generates or takes from the TalosConfig's `data`.
Whatever it cannot judge, such as a value that is still a placeholder, is reported as not checked.

Its verdict is cached for pools with the same input, and can be wrong in both directions. A talosctl that is older than
the machines' Talos rejects keys that they know. One that is newer than the bootstrap provider accepts keys that the
provider rejects.
"""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.checks import MACHINE_TYPES
from guards.judge.talos.placeholders import blank_placeholders, find_certain_rejection
from guards.judge.talos.readers import find_new_features
from guards.judge.talos.releases import TESTED_TALOS
from guards.judge.talos.rendering import (
    DATA_FIELD,
    NETWORK_PATCH,
    Patch,
    RenderedConfig,
    declared_talos_version,
    is_generated,
    render_per_server,
)
from guards.judge.talos.reporting import is_metal_mode, make_finding
from guards.shared.versions import Version, parse_minor_version
from guards.talos.causes import FAILED_TEST, GENERIC_CAUSE, WRONG_TYPE, describe_rejection
from guards.talos.talosctl import TALOSCTL_ENV_VAR, BaseConfig, Talosctl, TalosctlUnavailable

MAX_SERVER_PATCH_SETS = 20
"""For how many different sets of Server patches talosctl runs. Each takes two processes, and a run is waiting."""

_FULL_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")
_BASE_INDEX = -1

_INSTALLER_TAG = re.compile(r"installer[\w/.-]{0,200}:(v\d+\.\d+)")
_SUBNET_PATH = re.compile(r"/cluster/network/(pod|service)Subnets/")
_UNKNOWN_VERSION = Version(0, 0)  # compares as older than every real version
_TALOSCTL_SETTING = f"preconditions.talosctl.tag in runs, otherwise {TALOSCTL_ENV_VAR}"


@dataclass(frozen=True, slots=True)
class _TalosctlVerdict:
    """What talosctl says, without secrets and independent of the objects, so that it can be cached."""

    talosctl_version: str
    patch_index: int = _BASE_INDEX  # of the rejected patch
    cause: str = ""  # empty if the configuration is valid
    may_need_newer_talos: bool = False  # whether a newer talosctl might accept what this one has rejected


def validate_with_talosctl(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Yield what talosctl says about the configuration, or why it was not asked."""
    config = successor.talos_config
    if config is None:
        return
    declares_version = is_generated(config) and bool(config.spec.text("talosVersion"))
    if declares_version and rendering.target_talos_version is None:
        return  # talosVersion cannot be parsed, so what the provider would generate is unknown
    if unchecked_subject := _reason_to_skip(successor, config, rendering):
        has_user_patches = any(not patch.is_set_by_provider for patch in rendering.patches)
        if has_user_patches:
            yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, unchecked_subject)
        return
    yield from _validate_patches(successor, config, rendering)


def _validate_patches(successor: Successor, config: ConfigObject, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    patches = _patches_to_apply(rendering)
    # The base is wrapped as a patch, so that it is blanked and reported in the same way.
    base = _build_base(successor, config, rendering)
    base_node = config.spec.at(DATA_FIELD) or config.spec
    base_patch = Patch(config, DATA_FIELD, node=base_node, text=base.config_text)
    base_and_patches = [base_patch, *patches]
    original_texts = [patch.text for patch in base_and_patches]
    blanked_texts = [_blanked_text(successor, patch) for patch in base_and_patches]
    if blanked_texts != original_texts:
        unchecked_subject = "the values in Talos patches that are placeholders or encrypted"
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, unchecked_subject)

    try:
        verdict = _get_verdict(successor, base, original_texts, blanked_texts)
    except TalosctlUnavailable as error:
        yield RuleFinding(RuleLevel.UNKNOWN, config, config.spec, str(error))
        return
    if not verdict.cause:
        yield from _note_older_provider(successor, config, patches, verdict)
    elif verdict.patch_index == _BASE_INDEX:
        yield _rejection_finding(successor, rendering, base_patch, verdict)
    else:
        yield _rejection_finding(successor, rendering, patches[verdict.patch_index], verdict)


def _blanked_text(successor: Successor, patch: Patch) -> str:
    """Return the patch's text with null for each value that is filled in later, such as `${VIP}`."""
    if successor.capabilities.may_have_placeholders:
        return blank_placeholders(patch.text, patch.config_object.placeholder_pattern)
    return patch.text


def _patches_to_apply(rendering: RenderedConfig) -> list[Patch]:
    patches = [patch for patch in rendering.patches if patch.name != DATA_FIELD]  # `data` is the base, not a patch
    if any(patch.is_json6902 for patch in patches):
        return patches
    # Only a JSON6902 patch can refer to the cluster's network. Without it, clusters can share a cached result.
    return [patch for patch in patches if patch.name != NETWORK_PATCH]


def _reason_to_skip(successor: Successor, config: ConfigObject, rendering: RenderedConfig) -> str | None:
    """Return what goes unchecked if talosctl must not run for this rendering, or None if it should run."""
    if successor.capabilities.get_talosctl is None:
        return "the nested keys and the values of Talos patches, which need talosctl"
    is_unused_template = config is successor.pool  # such a template stands in for its missing pool
    if not config.is_certain or is_unused_template:
        return "talosctl's verdict on a Talos template that a ClusterClass may patch, or that no pool uses"
    server_patches = _server_patches(rendering)
    if server_patches and server_patches not in successor.cached(_patch_sets_to_validate):
        return f"talosctl's verdict on more than {MAX_SERVER_PATCH_SETS} different sets of Server patches"
    return None


def _server_patches(rendering: RenderedConfig) -> tuple[str, ...]:
    return tuple(patch.text for patch in rendering.patches if patch.config_object is rendering.server)


def _patch_sets_to_validate(successor: Successor) -> list[tuple[str, ...]]:
    """Return the distinct sets of Server patches that talosctl validates, up to the limit."""
    patch_sets = [_server_patches(rendering) for rendering in render_per_server(successor)]
    distinct_sets = dict.fromkeys(patches for patches in patch_sets if patches)
    return list(distinct_sets)[:MAX_SERVER_PATCH_SETS]


def _build_base(successor: Successor, config: ConfigObject, rendering: RenderedConfig) -> BaseConfig:
    """Describe the configuration to which talosctl applies the patches."""
    version = successor.version.text()
    return BaseConfig(
        machine_type=MACHINE_TYPES.get(config.spec.text("generateType"), "worker"),
        talos_version=(rendering.target_talos_version or TESTED_TALOS).tag,
        kubernetes_version=version if _FULL_VERSION.fullmatch(version) else "",
        config_text="" if is_generated(config) else config.spec.text(DATA_FIELD),
        is_bare_metal=is_metal_mode(successor),
    )


def _get_verdict(
    successor: Successor, base: BaseConfig, originals: Sequence[str], blanked_texts: Sequence[str]
) -> _TalosctlVerdict:
    """Return talosctl's verdict, running it only once for each combination of a base and patches.

    `originals` has the text of the base and then of each patch. `blanked_texts` has the same with null for each
    placeholder, such as `${VIP}`.
    """
    content = json.dumps([repr(base), originals, blanked_texts])
    cache = successor.capabilities.cache
    key = ("talosctl", sha256(content.encode()).digest())
    if key not in cache:
        assert successor.capabilities.get_talosctl
        cache[key] = _ask_talosctl(successor.capabilities.get_talosctl(), base, originals, blanked_texts)
    verdict: _TalosctlVerdict = cache[key]
    return verdict


def _ask_talosctl(
    talosctl: Talosctl, base: BaseConfig, originals: Sequence[str], blanked_texts: Sequence[str]
) -> _TalosctlVerdict:
    rejection = find_certain_rejection(talosctl, base, originals, blanked_texts)
    if rejection is None:
        return _TalosctlVerdict(talosctl.version)
    safe_cause = describe_rejection(rejection.message, talosctl.knows_all_keys, originals)
    return _TalosctlVerdict(talosctl.version, rejection.patch_index, safe_cause, rejection.may_need_newer_talos)


def _rejection_finding(
    successor: Successor, rendering: RenderedConfig, patch: Patch, verdict: _TalosctlVerdict
) -> RuleFinding:
    """Turn talosctl's rejection of a patch into a finding. It is an error only if a real machine would fail too."""
    rejection = f"talosctl {verdict.talosctl_version} rejects {patch.name}: {verdict.cause}"
    talosctl_version = parse_minor_version(verdict.talosctl_version) or _UNKNOWN_VERSION

    needs_unknown_network = successor.cluster_network is None and _SUBNET_PATH.search(patch.text)
    if verdict.cause == FAILED_TEST or needs_unknown_network:
        text = f"{rejection}, but it may pass with the values that the provider generates"
        return RuleFinding(RuleLevel.NOT_CHECKED, patch.config_object, patch.node, text)

    if verdict.may_need_newer_talos and _newest_talos_version(successor, rendering, patch) > talosctl_version:
        fix = f"correct it in git, or use their talosctl ({_TALOSCTL_SETTING})"
        text = f"{rejection}, but the machines run a newer Talos; {fix}"
        return RuleFinding(RuleLevel.UNKNOWN, patch.config_object, patch.node, text)

    text = f"{rejection}; a new machine would not start, so correct it in git"
    if verdict.may_need_newer_talos:
        text += f", or use a newer talosctl if that knows it ({_TALOSCTL_SETTING})"
    elif verdict.cause.startswith(GENERIC_CAUSE) or WRONG_TYPE in verdict.cause:
        text += _advice_to_reproduce(successor, rendering, talosctl_version)
    return make_finding(RuleLevel.ERROR, patch.config_object, patch.node, text)


def _advice_to_reproduce(successor: Successor, rendering: RenderedConfig, talosctl_version: Version) -> str:
    """Return a sentence to append to a vague rejection, with the commands that show talosctl's whole message."""
    machine_type = "controlplane" if successor.is_control_plane else "worker"
    talos_version = (rendering.target_talos_version or talosctl_version).tag
    return (
        f". Its whole message can quote secrets; to see it, save the patch as patch.yaml and run `talosctl gen "
        f"config test https://test:6443 --talos-version {talos_version} -t {machine_type} -o test.yaml "
        "--config-patch @patch.yaml && talosctl validate -m metal -c test.yaml`"
    )


def _newest_talos_version(successor: Successor, rendering: RenderedConfig, patch: Patch) -> Version:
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


def _note_older_provider(
    successor: Successor, config: ConfigObject, patches: Sequence[Patch], verdict: _TalosctlVerdict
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
                f"use talosctl {provider_version.tag} ({_TALOSCTL_SETTING})"
            )
            yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, text)
            return
