"""Find the flags, feature gates, admission plugins and Node labels that keep a Kubernetes component from starting.

A setting that works today can be removed in the next version, and a feature gate can become *locked* to one value.
`components` finds a new machine's settings, and `table` says from which version each is refused. Values can be secret,
so messages quote only names that Kubernetes itself defines or reserves.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.flags import table
from guards.judge.flags.components import Component, Setting, find_components
from guards.judge.flags.labels import is_forbidden_label
from guards.judge.successor import Successor
from guards.judge.talos.releases import format_minor
from guards.talos.versions import MinorVersion, parse_minor_version

_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}
"""The spellings that the components accept for the value of a feature gate."""
_PLUGIN_LISTS = ("enable-admission-plugins", "disable-admission-plugins")

Fault = tuple[Setting, str]
"""A setting that stops a component, and how to describe it."""


def removed_flag(successor: Successor) -> Iterator[RuleFinding]:
    """Report each setting with which a component of the new machine would not start."""
    configured_components = find_components(successor)
    for component in configured_components:
        for check in (_removed_flags, _removed_plugins, _refused_gates, _reserved_labels):
            for setting, description in check(component):
                yield _make_finding(component, setting, description)

    newest = max((component.version for component in configured_components), default=table.NEWEST)
    if newest > table.NEWEST:
        text = (
            f"which flags and feature gates Kubernetes {format_minor(newest)} has removed; "
            f"this release knows them up to {format_minor(table.NEWEST)}, so read the release notes of Kubernetes"
        )
        yield RuleFinding(RuleLevel.NOT_CHECKED, successor.pool, successor.version, text)


def _make_finding(component: Component, setting: Setting, description: str) -> RuleFinding:
    level = RuleLevel.ERROR
    text = (
        f"{component.name} {format_minor(component.version)} does not start with {description}; "
        f"remove it from {setting.field} in git"
    )
    if not (component.certain and setting.part.certain):
        level = RuleLevel.WARNING
        text = f"if a new machine gets this version and this setting, {text}"
    return RuleFinding(level, setting.part, setting.value, text, name=f"{component.name}/{setting.name}")


def _removed_flags(component: Component) -> Iterator[Fault]:
    for flag in component.flags:
        if _is_in_effect(table.REMOVED_FLAGS[component.name].get(flag.name), component.version):
            yield flag, f"the removed flag {flag.name}"


def _removed_plugins(component: Component) -> Iterator[Fault]:
    if component.name != table.API_SERVER:
        return
    for flag, plugin in _split_flag_values(component, *_PLUGIN_LISTS):
        if _is_in_effect(table.REMOVED_PLUGINS.get(plugin), component.version):
            yield replace(flag, name=plugin), f"the removed admission plugin {plugin} in {flag.name}"


def _reserved_labels(component: Component) -> Iterator[Fault]:
    if component.name != table.KUBELET:
        return
    for flag, entry in _split_flag_values(component, "node-labels"):
        key = entry.partition("=")[0].strip()
        if is_forbidden_label(key):
            yield flag, f"the reserved label {key} in node-labels"


def _refused_gates(component: Component) -> Iterator[Fault]:
    """Yield the feature gates that were removed, or that are set against the value to which they are locked."""
    emulated_version = _emulated_version(component)
    for name, (gate, value) in _effective_gates(component).items():
        locked_since, locked_value = table.LOCKED_GATES.get(name, (None, None))
        contradicts_lock = value not in (None, locked_value)
        if _is_in_effect(table.REMOVED_GATES.get(name), component.version):
            yield gate, f"the removed feature gate {name}"
        elif contradicts_lock and emulated_version and _is_in_effect(locked_since, emulated_version):
            setting = f"{name}={str(value).lower()}"
            yield gate, f"{setting}, because that feature gate is locked to {str(locked_value).lower()}"


def _effective_gates(component: Component) -> dict[str, tuple[Setting, bool | None]]:
    """Return each feature gate with the value that counts: a flag overrides earlier flags and the kubelet's file."""
    gates = {gate.name: (gate, _BOOLEANS.get(gate.value.text())) for gate in component.file_gates}
    for flag, entry in _split_flag_values(component, "feature-gates"):
        key, _, value = entry.partition("=")
        name = re.sub(r"^(kube)?\s*:", "", key).strip()  # `kube:Name` means the same as `Name`
        gates[name] = (replace(flag, name=name), _BOOLEANS.get(value.strip()))
    return gates


def _emulated_version(component: Component) -> MinorVersion | None:
    """Return the version whose locks apply; None if it is unknown. Emulation brings no removed flag or gate back."""
    oldest = component.version
    for _, entry in _split_flag_values(component, "emulated-version"):
        version = parse_minor_version(entry.rpartition("=")[2].strip())
        if version is None:
            return None
        oldest = min(oldest, version)
    return oldest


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
