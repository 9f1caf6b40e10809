"""The check of a rendered configuration by talosctl, which knows every key and value.

talosctl starts from a *base*, which it generates or takes from the TalosConfig's `data`, applies the patches and
validates the result. A rejection is an error, unless it may be due to an outdated talosctl, or to values that only the
real provider generates. `placeholders` explains why each patch has an original and a blanked text.
"""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256

from guards.judge.findings import Finding, Level
from guards.judge.successor import Part, Successor
from guards.judge.talos.checks import MACHINE_TYPES
from guards.judge.talos.placeholders import blanked, certain_rejection
from guards.judge.talos.readers import new_features
from guards.judge.talos.releases import TESTED, label
from guards.judge.talos.rendering import DATA, NETWORK, Patch, Rendering, declared, is_generated, on_servers
from guards.judge.talos.reporting import is_metal, report
from guards.talos.causes import FAILED_TEST, WITHHELD, WRONG_TYPE, cause
from guards.talos.talosctl import SWITCH, Base, Talosctl, Unavailable
from guards.talos.versions import Minor, minor

MOST_SERVERS = 20
"""For how many different sets of Server patches talosctl runs. Each takes two processes, and a run is waiting."""
_INSTALLER_TAG = re.compile(r"installer[\w/.-]{0,200}:(v\d+\.\d+)")
_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")
_SUBNET_PATH = re.compile(r"/cluster/network/(pod|service)Subnets/")
_TALOSCTL_SETTING = f"preconditions.talosctl.tag in runs, otherwise {SWITCH}"


@dataclass(frozen=True, slots=True)
class _Verdict:
    """What talosctl says, without secrets and independent of the objects, so that it can be cached."""

    talosctl_version: str
    patch_index: int = -1
    """The index of the rejected patch, or -1 for the base."""
    cause: str = ""
    """Empty if the configuration is valid."""
    may_be_newer: bool = False
    """Whether a newer talosctl might accept what this one has rejected."""


def validated(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """Yield what talosctl says about the configuration, or why it was not asked."""
    config = successor.talos
    if config is None:
        return
    if rendering.contract is None and is_generated(config) and config.spec.text("talosVersion"):
        return  # that version is unusable, so what the provider would generate is unknown
    if reason := _reason_to_skip(successor, config, rendering):
        if any(not patch.is_implied for patch in rendering.patches):
            yield Finding(Level.NOT_CHECKED, config, config.spec, reason)
        return

    patches = _patches_to_apply(rendering)
    base = _build_base(successor, config, rendering)
    inputs = [Patch(config, DATA, at=config.spec.at(DATA) or config.spec, text=base.data), *patches]
    originals = [patch.text for patch in inputs]
    blanked_texts = originals
    if successor.means.unfinished:
        blanked_texts = [blanked(patch.text, patch.of.placeholder) for patch in inputs]
    if blanked_texts != originals:
        text = "the values in Talos patches that are placeholders or encrypted"
        yield Finding(Level.NOT_CHECKED, config, config.spec, text)

    try:
        verdict = _cached_verdict(successor, base, originals, blanked_texts)
    except Unavailable as error:
        yield Finding(Level.UNKNOWN, config, config.spec, str(error))
        return
    if verdict.cause:
        rejected_patch = inputs[verdict.patch_index + 1]  # the base comes first, and has the index -1 in a verdict
        yield _rejection_finding(successor, rendering, rejected_patch, verdict)
    else:
        yield from _note_older_provider(successor, config, patches, verdict)


def _patches_to_apply(rendering: Rendering) -> list[Patch]:
    patches = [patch for patch in rendering.patches if patch.name != DATA]  # that is the base
    if any(patch.is_json6902 for patch in patches):
        return patches
    # Only a JSON6902 patch can refer to the cluster's network. Without it, clusters can share a cached result.
    return [patch for patch in patches if patch.name != NETWORK]


def _build_base(successor: Successor, config: Part, rendering: Rendering) -> Base:
    version = successor.version.text()
    return Base(
        MACHINE_TYPES.get(config.spec.text("generateType"), "worker"),
        label(rendering.contract or TESTED),
        version if _VERSION.fullmatch(version) else "",
        data="" if is_generated(config) else config.spec.text(DATA),
        installs=is_metal(successor),
    )


def _note_older_provider(
    successor: Successor, config: Part, patches: Sequence[Patch], verdict: _Verdict
) -> Iterator[Finding]:
    """Yield a note if talosctl may have accepted keys that the bootstrap provider does not know yet."""
    provider = successor.provider_talos
    if not provider:
        return
    talosctl = minor(verdict.talosctl_version)
    if not talosctl or talosctl <= provider:
        return

    for patch in patches:
        if patch.of is config and any(document.text("kind") for document in patch.documents):
            text = f"keys of Talos documents that are newer than the bootstrap provider; use talosctl {label(provider)}"
            yield Finding(Level.NOT_CHECKED, config, config.spec, f"{text} ({_TALOSCTL_SETTING})")
            return


def _reason_to_skip(successor: Successor, config: Part, rendering: Rendering) -> str:
    """Return what goes unchecked if talosctl must not run for this rendering, or "" if it should run."""
    if successor.means.talosctl is None:
        return "the nested keys and the values of Talos patches, which need talosctl"
    if not config.certain or config is successor.pool:
        return "talosctl's verdict on a Talos template that a ClusterClass may patch, or that no pool uses"
    server_patches = _server_patches(rendering)
    if server_patches and server_patches not in successor.once(_first_patch_sets):
        return f"talosctl's verdict on more than {MOST_SERVERS} different sets of Server patches"
    return ""


def _server_patches(rendering: Rendering) -> tuple[str, ...]:
    return tuple(patch.text for patch in rendering.patches if patch.of is rendering.server)


def _first_patch_sets(successor: Successor) -> list[tuple[str, ...]]:
    """Return the distinct sets of Server patches that talosctl validates, up to the limit."""
    distinct = dict.fromkeys(_server_patches(rendering) for rendering in on_servers(successor))
    return [patches for patches in distinct if patches][:MOST_SERVERS]


def _cached_verdict(
    successor: Successor, base: Base, originals: Sequence[str], blanked_texts: Sequence[str]
) -> _Verdict:
    content = json.dumps([repr(base), originals, blanked_texts])
    cache = successor.means.kept
    key = ("talosctl", sha256(content.encode()).digest())
    if key not in cache:
        assert successor.means.talosctl
        cache[key] = _ask_talosctl(successor.means.talosctl(), base, originals, blanked_texts)
    verdict: _Verdict = cache[key]
    return verdict


def _ask_talosctl(talosctl: Talosctl, base: Base, originals: Sequence[str], blanked_texts: Sequence[str]) -> _Verdict:
    rejection = certain_rejection(talosctl, base, originals, blanked_texts)
    if rejection is None:
        return _Verdict(talosctl.version)
    safe_cause = cause(rejection.message, talosctl.knows, originals)
    return _Verdict(
        talosctl_version=talosctl.version,
        patch_index=rejection.patch,
        cause=safe_cause,
        may_be_newer=rejection.may_be_newer,
    )


def _rejection_finding(successor: Successor, rendering: Rendering, patch: Patch, verdict: _Verdict) -> Finding:
    """Turn talosctl's rejection of a patch into a finding. It is an error only if a real machine would fail too."""
    rejection = f"talosctl {verdict.talosctl_version} rejects {patch.name}: {verdict.cause}"
    talosctl_version = minor(verdict.talosctl_version) or (0, 0)

    needs_unknown_network = successor.network is None and _SUBNET_PATH.search(patch.text)
    if verdict.cause == FAILED_TEST or needs_unknown_network:
        text = f"{rejection}, but it may pass with the values that the provider generates"
        return Finding(Level.NOT_CHECKED, patch.of, patch.at, text)

    if verdict.may_be_newer and _newest_talos_version(successor, rendering, patch) > talosctl_version:
        fix = f"correct it in git, or use their talosctl ({_TALOSCTL_SETTING})"
        text = f"{rejection}, but the machines run a newer Talos; {fix}"
        return Finding(Level.UNKNOWN, patch.of, patch.at, text)

    text = f"{rejection}; a new machine would not start, so correct it in git"
    if verdict.may_be_newer:
        text += f", or use a newer talosctl if that knows it ({_TALOSCTL_SETTING})"
    elif verdict.cause.startswith(WITHHELD) or WRONG_TYPE in verdict.cause:
        kind = "controlplane" if successor.is_control_plane else "worker"
        contract = label(rendering.contract or talosctl_version)
        text += (
            f". Its whole message can quote secrets; to see it, save the patch as patch.yaml and run `talosctl gen "
            f"config test https://test:6443 --talos-version {contract} -t {kind} -o test.yaml "
            "--config-patch @patch.yaml && talosctl validate -m metal -c test.yaml`"
        )
    return report(Level.ERROR, patch.of, patch.at, text)


def _newest_talos_version(successor: Successor, rendering: Rendering, patch: Patch) -> Minor:
    """Return the newest Talos version whose keys the patch may use, or (0, 0) if nothing indicates one."""
    # talosVersion often stays at the version that the cluster was created with, while the installer is upgraded.
    versions = []
    for applied_patch in rendering.patches:
        versions += [minor(tag) for tag in _INSTALLER_TAG.findall(applied_patch.text)]
    if not versions:
        versions = [feature.since for feature in new_features(patch)]
    versions.append(declared(successor))
    newest = max((version for version in versions if version), default=(0, 0))

    is_parsed_by_provider = patch.of is successor.talos and patch.documents and not patch.is_json6902
    if is_parsed_by_provider and successor.provider_talos:
        return min(newest, successor.provider_talos)
    return newest
