"""Find the flags, feature gates, admission plugins and Node labels that keep a Kubernetes component from starting.

A setting that works today can be removed in the next version, and a feature gate can become *locked* to one value.
`components` finds a new machine's settings, and `table` says from which version each is refused. Values can be secret,
so messages quote only names that Kubernetes itself defines or reserves.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.flags import table
from guards.judge.flags.components import Component, Setting, find_components
from guards.judge.flags.labels import is_forbidden_label
from guards.judge.successor import Successor
from guards.judge.talos.releases import format_minor_version
from guards.talos.versions import MinorVersion, parse_minor_version

_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}
"""The spellings that the components accept for the value of a feature gate."""
_ADMISSION_PLUGIN_FLAGS = ("enable-admission-plugins", "disable-admission-plugins")


class InvalidSetting(NamedTuple):
    """A setting that keeps a component from starting."""

    setting: Setting
    description: str
    """Completes "does not start with ...", as in "the removed flag log-dir"."""


class _FeatureGate(NamedTuple):
    setting: Setting
    is_enabled: bool | None
    """None if the value is not a boolean."""


def removed_flag(successor: Successor) -> Iterator[RuleFinding]:
    """Report each setting with which a component of the new machine would not start.

    Despite its name, this rule covers all four kinds of setting. It also reports a version that is too new for `table`.
    """
    configured_components = find_components(successor)
    for component in configured_components:
        for check in (_removed_flags, _removed_plugins, _refused_gates, _reserved_labels):
            for setting, description in check(component):
                yield _make_finding(component, setting, description)

    newest_version = max((component.version for component in configured_components), default=table.NEWEST)
    if newest_version > table.NEWEST:
        # The text of a NOT_CHECKED finding names what could not be checked.
        text = (
            f"which flags and feature gates Kubernetes {format_minor_version(newest_version)} has removed; "
            f"this release knows them up to {format_minor_version(table.NEWEST)}, "
            "so read the release notes of Kubernetes"
        )
        yield RuleFinding(RuleLevel.NOT_CHECKED, successor.pool, successor.version, text)


def _make_finding(component: Component, setting: Setting, description: str) -> RuleFinding:
    level = RuleLevel.ERROR
    text = (
        f"{component.name} {format_minor_version(component.version)} does not start with {description}; "
        f"remove it from {setting.field_path} in git"
    )
    # The version is uncertain if the image's tag does not show it. The setting's object is uncertain if the machine
    # may not get it as written, as with a template that a ClusterClass may patch.
    if not (component.is_certain and setting.config_object.is_certain):
        level = RuleLevel.WARNING
        text = f"if a new machine gets this version and this setting, {text}"

    # An operator can accept the finding under this name. For a plugin or a feature gate, `setting.name` is its own
    # name, not that of the flag which lists it.
    waiver_name = f"{component.name}/{setting.name}"
    return RuleFinding(level, setting.config_object, setting.value, text, explicit_waiver_name=waiver_name)


def _removed_flags(component: Component) -> Iterator[InvalidSetting]:
    for flag in component.flags:
        removed_since = table.REMOVED_FLAGS[component.name].get(flag.name)
        if _is_in_effect(removed_since, component.version):
            yield InvalidSetting(flag, f"the removed flag {flag.name}")


def _removed_plugins(component: Component) -> Iterator[InvalidSetting]:
    if component.name != table.API_SERVER:
        return
    for flag, plugin in _split_flag_values(component, *_ADMISSION_PLUGIN_FLAGS):
        if _is_in_effect(table.REMOVED_PLUGINS.get(plugin), component.version):
            yield InvalidSetting(replace(flag, name=plugin), f"the removed admission plugin {plugin} in {flag.name}")


def _reserved_labels(component: Component) -> Iterator[InvalidSetting]:
    if component.name != table.KUBELET:
        return
    for flag, entry in _split_flag_values(component, "node-labels"):
        key = entry.partition("=")[0].strip()
        if is_forbidden_label(key):
            yield InvalidSetting(flag, f"the reserved label {key} in node-labels")


def _refused_gates(component: Component) -> Iterator[InvalidSetting]:
    """Yield the feature gates that were removed, or that are set against the value to which they are locked."""
    emulated_version = _emulated_version(component)
    for name, gate in _effective_gates(component).items():
        if _is_in_effect(table.REMOVED_GATES.get(name), component.version):
            yield InvalidSetting(gate.setting, f"the removed feature gate {name}")
        elif emulated_version and _contradicts_lock(gate, emulated_version):
            value = str(gate.is_enabled).lower()
            locked_value = str(not gate.is_enabled).lower()
            yield InvalidSetting(gate.setting, f"{name}={value}, because that feature gate is locked to {locked_value}")


def _contradicts_lock(gate: _FeatureGate, version: MinorVersion) -> bool:
    lock = table.LOCKED_GATES.get(gate.setting.name)
    if lock is None or gate.is_enabled is None:
        return False
    locked_since, locked_value = lock
    return _is_in_effect(locked_since, version) and gate.is_enabled != locked_value


def _effective_gates(component: Component) -> dict[str, _FeatureGate]:
    """Return each feature gate with the value that counts: a flag overrides earlier flags and the kubelet's file."""
    gates = {}
    for setting in component.config_file_feature_gates:
        gates[setting.name] = _FeatureGate(setting, _BOOLEANS.get(setting.value.text()))
    for flag, entry in _split_flag_values(component, "feature-gates"):
        key, _, value = entry.partition("=")
        name = re.sub(r"^(kube)?\s*:", "", key).strip()  # `kube:Name` means the same as `Name`
        gates[name] = _FeatureGate(replace(flag, name=name), _BOOLEANS.get(value.strip()))
    return gates


def _emulated_version(component: Component) -> MinorVersion | None:
    """Return the version whose locks apply, or None if it is unknown.

    With `--emulated-version`, a component behaves like an older release. That unlocks the feature gates which were
    locked since, but brings no removed flag or gate back.
    """
    oldest_version = component.version
    for _, entry in _split_flag_values(component, "emulated-version"):
        _, _, version_text = entry.rpartition("=")  # `1.33` or `kube=1.33`
        version = parse_minor_version(version_text.strip())
        if version is None:
            return None
        oldest_version = min(oldest_version, version)
    return oldest_version


def _split_flag_values(component: Component, *flag_names: str) -> Iterator[tuple[Setting, str]]:
    """Yield each comma-separated entry of the flags with these names, with its flag."""
    for flag in component.flags:
        if flag.name not in flag_names:
            continue
        for entry in flag.value.text().split(","):
            if entry.strip():
                yield flag, entry.strip()


def _is_in_effect(since: MinorVersion | None, version: MinorVersion) -> bool:
    """Return whether a change made in the version `since` applies to `version`. None stands for no change."""
    return since is not None and since <= version
