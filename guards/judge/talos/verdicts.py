"""Run talosctl on a base configuration and its patches, and cache the verdict for pools with the same input."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256

from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.certain_errors import find_certain_rejection
from guards.judge.talos.checks import MACHINE_TYPES
from guards.judge.talos.generation import is_generated
from guards.judge.talos.patch_sources import DATA_FIELD
from guards.judge.talos.releases import TESTED_TALOS, format_minor_version
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import is_metal_mode
from guards.talos.causes import describe_rejection
from guards.talos.talosctl import BaseConfig, Talosctl

_FULL_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")
BASE_INDEX = -1


@dataclass(frozen=True, slots=True)
class TalosctlVerdict:
    """What talosctl says, without secrets and independent of the objects, so that it can be cached."""

    talosctl_version: str
    patch_index: int = BASE_INDEX
    """The index of the rejected patch, or `BASE_INDEX` for the base."""
    cause: str = ""
    """Empty if the configuration is valid."""
    may_need_newer_talos: bool = False
    """Whether a newer talosctl might accept what this one has rejected."""

    @property
    def is_rejected(self) -> bool:
        return bool(self.cause)


def build_base(successor: Successor, config: ConfigObject, rendering: RenderedConfig) -> BaseConfig:
    """Describe the configuration to which talosctl applies the patches."""
    version = successor.version.text()
    return BaseConfig(
        machine_type=MACHINE_TYPES.get(config.spec.text("generateType"), "worker"),
        talos_version=format_minor_version(rendering.target_talos_version or TESTED_TALOS),
        kubernetes_version=version if _FULL_VERSION.fullmatch(version) else "",
        config_text="" if is_generated(config) else config.spec.text(DATA_FIELD),
        is_bare_metal=is_metal_mode(successor),
    )


def get_verdict(
    successor: Successor, base: BaseConfig, originals: Sequence[str], blanked_texts: Sequence[str]
) -> TalosctlVerdict:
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
    verdict: TalosctlVerdict = cache[key]
    return verdict


def _ask_talosctl(
    talosctl: Talosctl, base: BaseConfig, originals: Sequence[str], blanked_texts: Sequence[str]
) -> TalosctlVerdict:
    rejection = find_certain_rejection(talosctl, base, originals, blanked_texts)
    if rejection is None:
        return TalosctlVerdict(talosctl.version)
    safe_cause = describe_rejection(rejection.message, talosctl.knows_all_keys, originals)
    return TalosctlVerdict(
        talosctl_version=talosctl.version,
        patch_index=rejection.patch_index,
        cause=safe_cause,
        may_need_newer_talos=rejection.may_need_newer_talos,
    )
