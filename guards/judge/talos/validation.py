"""The check of a rendered configuration by talosctl, which knows every key and value.

talosctl starts from a *base*, which it generates or takes from the TalosConfig's `data`, applies the patches and
validates the result. A rejection is an error, unless it may be due to an outdated talosctl, or to values that only the
real provider generates. `placeholders` explains the `written` and `blank` forms of a patch.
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
_INSTALLER = re.compile(r"installer[\w/.-]{0,200}:(v\d+\.\d+)")
_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")
_SUBNET = re.compile(r"/cluster/network/(pod|service)Subnets/")
_SETTING = f"preconditions.talosctl.tag in runs, otherwise {SWITCH}"


@dataclass(frozen=True, slots=True)
class _Verdict:
    """What talosctl says, without secrets and independent of the objects, so that it can be cached."""

    program: str
    """The version of talosctl."""
    patch: int = -1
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
    base = _base(successor, config, rendering)
    parts = [Patch(config, DATA, config.spec.at(DATA) or config.spec, base.data), *patches]
    written = [part.text for part in parts]
    blank = written
    if successor.means.unfinished:
        blank = [blanked(part.text, part.of.placeholder) for part in parts]
    if blank != written:
        text = "the values in Talos patches that are placeholders or encrypted"
        yield Finding(Level.NOT_CHECKED, config, config.spec, text)
    try:
        verdict = _cached_verdict(successor, base, written, blank)
    except Unavailable as error:
        yield Finding(Level.UNKNOWN, config, config.spec, str(error))
        return
    if verdict.cause:
        yield _finding(successor, rendering, parts[verdict.patch + 1], verdict)
    else:
        yield from _newer_than_the_provider(successor, config, patches, verdict)


def _patches_to_apply(rendering: Rendering) -> list[Patch]:
    patches = [patch for patch in rendering.patches if patch.name != DATA]  # that is the base
    if any(patch.is_json6902 for patch in patches):
        return patches
    # Only a JSON6902 patch can refer to the cluster's network. Without it, clusters can share a cached result.
    return [patch for patch in patches if patch.name != NETWORK]


def _base(successor: Successor, config: Part, rendering: Rendering) -> Base:
    version = successor.version.text()
    return Base(
        MACHINE_TYPES.get(config.spec.text("generateType"), "worker"),
        label(rendering.contract or TESTED),
        version if _VERSION.fullmatch(version) else "",
        data="" if is_generated(config) else config.spec.text(DATA),
        installs=is_metal(successor),
    )


def _newer_than_the_provider(
    successor: Successor, config: Part, patches: Sequence[Patch], verdict: _Verdict
) -> Iterator[Finding]:
    """Yield a note if talosctl may have accepted keys that the bootstrap provider does not know yet."""
    provider = successor.provider_talos
    if not provider:
        return
    talosctl = minor(verdict.program)
    if not talosctl or talosctl <= provider:
        return
    for patch in patches:
        if patch.of is config and any(document.text("kind") for document in patch.documents):
            text = f"keys of Talos documents that are newer than the bootstrap provider; use talosctl {label(provider)}"
            yield Finding(Level.NOT_CHECKED, config, config.spec, f"{text} ({_SETTING})")
            return


def _reason_to_skip(successor: Successor, config: Part, rendering: Rendering) -> str:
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
    distinct = dict.fromkeys(_server_patches(rendering) for rendering in on_servers(successor))
    return [patches for patches in distinct if patches][:MOST_SERVERS]


def _cached_verdict(successor: Successor, base: Base, written: Sequence[str], blank: Sequence[str]) -> _Verdict:
    content = json.dumps([repr(base), written, blank])
    cache = successor.means.kept
    key = ("talosctl", sha256(content.encode()).digest())
    if key not in cache:
        assert successor.means.talosctl
        cache[key] = _ask_talosctl(successor.means.talosctl(), base, written, blank)
    verdict: _Verdict = cache[key]
    return verdict


def _ask_talosctl(talosctl: Talosctl, base: Base, written: Sequence[str], blank: Sequence[str]) -> _Verdict:
    rejection = certain_rejection(talosctl, base, written, blank)
    if rejection is None:
        return _Verdict(talosctl.version)
    why = cause(rejection.message, talosctl.knows, written)
    return _Verdict(talosctl.version, rejection.patch, why, rejection.may_be_newer)


def _finding(successor: Successor, rendering: Rendering, patch: Patch, verdict: _Verdict) -> Finding:
    rejection = f"talosctl {verdict.program} rejects {patch.name}: {verdict.cause}"
    talosctl_version = minor(verdict.program) or (0, 0)
    if verdict.cause == FAILED_TEST or (successor.network is None and _SUBNET.search(patch.text)):
        text = f"{rejection}, but it may pass with the values that the provider generates"
        return Finding(Level.NOT_CHECKED, patch.of, patch.at, text)
    if verdict.may_be_newer and _newest_reader(successor, rendering, patch) > talosctl_version:
        text = f"{rejection}, but the machines run a newer Talos; correct it in git, or use their talosctl ({_SETTING})"
        return Finding(Level.UNKNOWN, patch.of, patch.at, text)
    text = f"{rejection}; a new machine would not start, so correct it in git"
    if verdict.may_be_newer:
        text += f", or use a newer talosctl if that knows it ({_SETTING})"
    elif verdict.cause.startswith(WITHHELD) or WRONG_TYPE in verdict.cause:
        kind = "controlplane" if successor.is_control_plane else "worker"
        contract = label(rendering.contract or talosctl_version)
        text += (
            f". Its whole message can quote secrets; to see it, save the patch as patch.yaml and run `talosctl gen "
            f"config test https://test:6443 --talos-version {contract} -t {kind} -o test.yaml "
            "--config-patch @patch.yaml && talosctl validate -m metal -c test.yaml`"
        )
    return report(Level.ERROR, patch.of, patch.at, text)


def _newest_reader(successor: Successor, rendering: Rendering, patch: Patch) -> Minor:
    """Return the newest Talos version whose keys the patch may use, or (0, 0) if nothing indicates one."""
    # talosVersion often stays at the version that the cluster was created with, while the installer is upgraded.
    versions = []
    for other in rendering.patches:
        versions += [minor(tag) for tag in _INSTALLER.findall(other.text)]
    if not versions:
        versions = [feature.since for feature in new_features(patch)]
    versions.append(declared(successor))
    newest = max((version for version in versions if version), default=(0, 0))

    is_parsed_by_provider = patch.of is successor.talos and patch.documents and not patch.is_json6902
    if is_parsed_by_provider and successor.provider_talos:
        return min(newest, successor.provider_talos)
    return newest
