"""Compare what a component is given with the table. Messages quote only names that Kubernetes reserves."""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import Finding, Level
from guards.judge.flags import table
from guards.judge.flags.components import Component, Setting, components
from guards.judge.flags.labels import is_forbidden
from guards.judge.successor import Successor
from guards.judge.talos.releases import label
from guards.talos.versions import Minor, minor

_BOOLEANS = dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True) | dict.fromkeys(
    ("0", "f", "F", "false", "False", "FALSE"), False
)
"""The spellings that the components accept for the value of a feature gate."""
_PLUGIN_LISTS = ("enable-admission-plugins", "disable-admission-plugins")

Fault = tuple[Setting, str]
"""A setting that stops a component, and how to describe it."""


def removed_flag(successor: Successor) -> Iterator[Finding]:
    """Each component starts with its flags and feature gates."""
    given = components(successor)
    for component in given:
        for setting, what in (*_flags(component), *_plugins(component), *_gates(component), *_labels(component)):
            text = (
                f"{component.name} {label(component.version)} does not start with {what}; "
                f"remove it from {setting.field} in git"
            )
            level = Level.ERROR
            if not (component.certain and setting.of.certain):
                level, text = Level.WARNING, f"if a new machine gets this version and this setting, {text}"
            yield Finding(level, setting.of, setting.value, text, f"{component.name}/{setting.name}")
    if (newest := max((each.version for each in given), default=table.NEWEST)) > table.NEWEST:
        text = (
            f"which flags and feature gates Kubernetes {label(newest)} has removed; this release knows them up to "
            f"{label(table.NEWEST)}, so read the release notes of Kubernetes"
        )
        yield Finding(Level.NOT_CHECKED, successor.pool, successor.version, text)


def _flags(component: Component) -> Iterator[Fault]:
    for each in component.flags:
        if _has_passed(table.REMOVED_FLAGS[component.name].get(each.name), component.version):
            yield each, f"the removed flag {each.name}"


def _plugins(component: Component) -> Iterator[Fault]:
    for flag in (each for each in component.flags if component.name == table.API_SERVER and each.name in _PLUGIN_LISTS):
        for name in _entries(flag):
            if _has_passed(table.REMOVED_PLUGINS.get(name), component.version):
                yield replace(flag, name=name), f"the removed admission plugin {name} in {flag.name}"


def _labels(component: Component) -> Iterator[Fault]:
    for flag in (each for each in component.flags if (component.name, each.name) == (table.KUBELET, "node-labels")):
        for key in filter(is_forbidden, (each.partition("=")[0].strip() for each in _entries(flag))):
            yield flag, f"the reserved label {key} in node-labels"


def _gates(component: Component) -> Iterator[Fault]:
    emulated = _emulated(component)
    for name, (gate, value) in _last_values(component).items():
        since, locked = table.LOCKED_GATES.get(name, (None, None))
        if _has_passed(table.REMOVED_GATES.get(name), component.version):
            yield gate, f"the removed feature gate {name}"
        elif emulated and _has_passed(since, emulated) and value not in (None, locked):
            yield gate, f"{name}={str(value).lower()}, because that feature gate is locked to {str(locked).lower()}"


def _last_values(component: Component) -> dict[str, tuple[Setting, bool | None]]:
    """Return each feature gate with the value that counts: a flag overrides earlier flags and the kubelet's file."""
    found = {each.name: (each, _BOOLEANS.get(each.value.text())) for each in component.file_gates}
    for flag in (each for each in component.flags if each.name == "feature-gates"):
        for entry in _entries(flag):
            key, _, value = entry.partition("=")
            name = re.sub(r"^(kube)?\s*:", "", key).strip()
            found[name] = replace(flag, name=name), _BOOLEANS.get(value.strip())
    return found


def _emulated(component: Component) -> Minor | None:
    """Return the version whose locks apply; None if it is unknown. Emulation brings no removed flag or gate back."""
    given = [entry for each in component.flags if each.name == "emulated-version" for entry in _entries(each)]
    versions = [minor(each.rpartition("=")[2].strip()) for each in given]
    return None if None in versions else min([component.version, *filter(None, versions)])


def _entries(flag: Setting) -> list[str]:
    return [each.strip() for each in flag.value.text().split(",") if each.strip()]


def _has_passed(since: Minor | None, version: Minor) -> bool:
    return since is not None and since <= version
