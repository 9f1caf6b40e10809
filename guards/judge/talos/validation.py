"""Validate the Talos configuration of a pool's next machine with talosctl, which knows every key and value.

talosctl applies the patches to a base configuration, which it generates or takes from the TalosConfig's `data`.
Whatever it cannot judge, such as a value that is still a placeholder, is reported as not checked.

A `Successor` describes that next machine. A *rendering* has the patches that apply to it, which can include those of
one Sidero Server. The text of a NOT_CHECKED finding names what could not be checked.
"""

from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.generation import is_generated
from guards.judge.talos.patch_sources import DATA_FIELD, NETWORK_PATCH, Patch
from guards.judge.talos.placeholders import blank_placeholders
from guards.judge.talos.rendering import RenderedConfig, render_per_server
from guards.judge.talos.verdict_findings import note_older_provider, rejection_finding
from guards.judge.talos.verdicts import BASE_INDEX, build_base, get_verdict
from guards.talos.talosctl import TalosctlUnavailable

MAX_SERVER_PATCH_SETS = 20
"""For how many different sets of Server patches talosctl runs. Each takes two processes, and a run is waiting."""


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
    base = build_base(successor, config, rendering)
    base_node = config.spec.at(DATA_FIELD) or config.spec
    base_patch = Patch(config, DATA_FIELD, node=base_node, text=base.config_text)
    base_and_patches = [base_patch, *patches]
    original_texts = [patch.text for patch in base_and_patches]
    blanked_texts = [_blanked_text(successor, patch) for patch in base_and_patches]
    if blanked_texts != original_texts:
        unchecked_subject = "the values in Talos patches that are placeholders or encrypted"
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, unchecked_subject)

    try:
        verdict = get_verdict(successor, base, original_texts, blanked_texts)
    except TalosctlUnavailable as error:
        yield RuleFinding(RuleLevel.UNKNOWN, config, config.spec, str(error))
        return
    if verdict.is_rejected:
        rejected_patch = base_patch if verdict.patch_index == BASE_INDEX else patches[verdict.patch_index]
        yield rejection_finding(successor, rendering, rejected_patch, verdict)
    else:
        yield from note_older_provider(successor, config, patches, verdict)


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
