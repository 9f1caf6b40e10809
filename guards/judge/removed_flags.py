"""The rule that no Kubernetes component gets a flag, feature gate, admission plugin or Node label that stops it.

A setting that works today can be removed in the next version, and a feature gate can become *locked* to one value.
`flag_table` says from which version each is refused. Values can be secret, so messages quote only names that Kubernetes
itself defines or reserves.

With kubeadm, the flags are fields of the bootstrap configuration. With Talos, patches set them, as in
`cluster.apiServer.extraArgs`. They are therefore read from the rendered configuration, which has all patches applied,
and each is traced back to the patch that has set it.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.judge import flag_table
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.flag_table import API_SERVER, CONTROLLER_MANAGER, KUBELET, SCHEDULER
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.rendering import RenderedConfig, render_config
from guards.judge.talos_images import image_tag, images_by_component
from guards.judge.versions import MIN_KUBERNETES_IN_NAMES
from guards.shared.located import YamlNode
from guards.shared.releases import KUBERNETES
from guards.shared.versions import Version, parse_minor_version

_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}
"""The spellings that the components accept for the value of a feature gate."""

# The kubelet does not start with a reserved label. Source: ValidateKubeletFlags in Kubernetes.
_RESERVED_LABEL = re.compile(r"([-a-z0-9]+\.){0,8}(kubernetes|k8s)\.io/[-\w.]{0,63}")
_KUBELET_NAMESPACES = re.compile(r"(.*\.)?(kubelet|node)\.kubernetes\.io/.*")
_ALLOWED_LABELS = {
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
}

_CONTROL_PLANE_KEYS = {API_SERVER: "apiServer", CONTROLLER_MANAGER: "controllerManager", SCHEDULER: "scheduler"}
"""The key of each component in kubeadm's clusterConfiguration, and in the `cluster` section of Talos."""
_DOCUMENT_KINDS = {
    API_SERVER: "KubeAPIServerConfig",
    CONTROLLER_MANAGER: "KubeControllerManagerConfig",
    SCHEDULER: "KubeSchedulerConfig",
    KUBELET: "KubeletConfig",
}
"""The documents that configure the components from Talos 1.14 on."""
_MAIN_KIND, _ = MAIN_DOCUMENT  # the kind of the document that has the sections `machine` and `cluster`
_KUBERNETES_2 = Version(2, 0)  # there is none, so a tag of 2.0 or higher follows the image's own numbering


@dataclass(frozen=True, slots=True, repr=False)
class Setting:
    """A flag, or a feature gate of the kubelet's configuration file. Its value can be a secret."""

    name: str
    value: YamlNode
    config_object: ConfigObject  # the object that contains the setting
    field_path: str  # in that object, for messages


@dataclass(frozen=True, slots=True, repr=False)
class Component:
    """A Kubernetes program on the new machine, such as the kubelet, with the settings that it is given."""

    name: str
    version: Version
    flags: tuple[Setting, ...]  # in command-line order, with `-` for each `_` in a name, as the components do
    config_file_feature_gates: tuple[Setting, ...] = ()  # those of the kubelet
    is_certain: bool = True  # False if the image's tag shows no Kubernetes version, so that the pool's is assumed


class _InvalidSetting(NamedTuple):
    """A setting that keeps a component from starting."""

    setting: Setting
    description: str  # completes "does not start with ...", as in "the removed flag log-dir"


class _FeatureGate(NamedTuple):
    setting: Setting
    is_enabled: bool | None  # None if the value is not a boolean


def removed_flag(successor: Successor) -> Iterator[RuleFinding]:
    """Report each setting with which a component of the new machine would not start.

    Despite its name, this rule covers all four kinds of setting. It also reports a version that the table lacks.
    """
    configured_components = _find_components(successor)
    for component in configured_components:
        for check in (_removed_flags, _removed_plugins, _refused_gates, _reserved_labels):
            for setting, description in check(component):
                yield _make_finding(component, setting, description)

    newest_version = max((component.version for component in configured_components), default=KUBERNETES.newest)
    if KUBERNETES.is_newer(newest_version):
        text = (
            f"which flags and feature gates Kubernetes {newest_version.tag} has removed, because "
            f"{KUBERNETES.describe_unknown(newest_version)}; read its release notes"
        )
        yield RuleFinding(RuleLevel.NOT_CHECKED, successor.pool, successor.version, text)


def _make_finding(component: Component, setting: Setting, description: str) -> RuleFinding:
    level = RuleLevel.ERROR
    text = (
        f"{component.name} {component.version.tag} does not start with {description}; "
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


def _removed_flags(component: Component) -> Iterator[_InvalidSetting]:
    for flag in component.flags:
        removed_since = flag_table.REMOVED_FLAGS[component.name].get(flag.name)
        if _is_in_effect(removed_since, component.version):
            yield _InvalidSetting(flag, f"the removed flag {flag.name}")


def _removed_plugins(component: Component) -> Iterator[_InvalidSetting]:
    if component.name != API_SERVER:
        return
    for flag, plugin in _split_flag_values(component, "enable-admission-plugins", "disable-admission-plugins"):
        if _is_in_effect(flag_table.REMOVED_PLUGINS.get(plugin), component.version):
            yield _InvalidSetting(replace(flag, name=plugin), f"the removed admission plugin {plugin} in {flag.name}")


def _reserved_labels(component: Component) -> Iterator[_InvalidSetting]:
    if component.name != KUBELET:
        return
    for flag, entry in _split_flag_values(component, "node-labels"):
        key = entry.partition("=")[0].strip()
        if _is_forbidden_label(key):
            yield _InvalidSetting(flag, f"the reserved label {key} in node-labels")


def _is_forbidden_label(label: str) -> bool:
    """Return whether this key is in a namespace of Kubernetes, and is not one that a kubelet may set itself."""
    if label in _ALLOWED_LABELS or _KUBELET_NAMESPACES.fullmatch(label):
        return False
    return bool(_RESERVED_LABEL.fullmatch(label))


def _refused_gates(component: Component) -> Iterator[_InvalidSetting]:
    """Yield the feature gates that were removed, or that are set against the value to which they are locked."""
    emulated_version = _emulated_version(component)
    for name, gate in _effective_gates(component).items():
        if _is_in_effect(flag_table.REMOVED_GATES.get(name), component.version):
            yield _InvalidSetting(gate.setting, f"the removed feature gate {name}")
        elif emulated_version and _contradicts_lock(gate, emulated_version):
            value = str(gate.is_enabled).lower()
            locked_value = str(not gate.is_enabled).lower()
            yield _InvalidSetting(
                gate.setting, f"{name}={value}, because that feature gate is locked to {locked_value}"
            )


def _contradicts_lock(gate: _FeatureGate, version: Version) -> bool:
    lock = flag_table.LOCKED_GATES.get(gate.setting.name)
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


def _emulated_version(component: Component) -> Version | None:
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


def _is_in_effect(since: Version | None, version: Version) -> bool:
    """Return whether a change made in the version `since` applies to `version`. None stands for no change."""
    return since is not None and since <= version


def _find_components(successor: Successor) -> list[Component]:
    """Return the components of the machine that are given any flag or feature gate."""
    pool_version = parse_minor_version(successor.version.text())
    if pool_version is None:
        return []
    if successor.talos_config:
        candidates = _talos_components(successor, pool_version)
    elif successor.kubeadm_config:
        candidates = _kubeadm_components(successor, successor.kubeadm_config, pool_version)
    else:
        return []
    return [component for component in candidates if component.flags or component.config_file_feature_gates]


def _kubeadm_components(successor: Successor, config: ConfigObject, pool_version: Version) -> Iterator[Component]:
    # A replacement always joins, so initConfiguration does not apply to it.
    flags = _kubeadm_flags(config, "joinConfiguration", "nodeRegistration", "kubeletExtraArgs")
    yield Component(KUBELET, pool_version, tuple(flags))
    if successor.is_control_plane:
        for name, key in _CONTROL_PLANE_KEYS.items():
            flags = _kubeadm_flags(config, "clusterConfiguration", key, "extraArgs")
            yield Component(name, pool_version, tuple(flags))


def _kubeadm_flags(config: ConfigObject, *path: str) -> Iterator[Setting]:
    """Yield the flags at `path`, where v1beta1 has a map (`entries`) and v1beta2 a list (`items`)."""
    field_path = ".".join(path)
    for name, value_node in config.spec.entries(*path).items():
        if value_node.value is not None:
            yield Setting(_normalize_flag_name(name), value_node, config, field_path)
    for entry in config.spec.items(*path):
        value_node = YamlNode(entry.text("value"), entry.place)
        yield Setting(_normalize_flag_name(entry.text("name")), value_node, config, field_path)


def _talos_components(successor: Successor, pool_version: Version) -> Iterator[Component]:
    yield _talos_component(successor, KUBELET, ("machine", "kubelet"), pool_version)
    if successor.is_control_plane:
        for name, key in _CONTROL_PLANE_KEYS.items():
            if not _is_disabled(render_config(successor), name):
                yield _talos_component(successor, name, ("cluster", key), pool_version)


def _talos_component(successor: Successor, name: str, section: tuple[str, str], pool_version: Version) -> Component:
    """Collect a component's settings from its `section` of the main Talos document, and from its own document."""
    rendered_config = render_config(successor)
    flags = list(_talos_settings(rendered_config, _MAIN_KIND, *section, "extraArgs"))
    flags += _talos_settings(rendered_config, _DOCUMENT_KINDS[name], "extraArgs")

    feature_gates: list[Setting] = []
    if name == KUBELET:
        feature_gates += _talos_settings(rendered_config, _MAIN_KIND, *section, "extraConfig", "featureGates")
        feature_gates += _talos_settings(rendered_config, _DOCUMENT_KINDS[name], "config", "featureGates")

    image_version = _image_version(successor, name)  # the image decides what runs, and a patch may pin it
    return Component(
        name=name,
        version=image_version or pool_version,
        flags=tuple(flags),
        config_file_feature_gates=tuple(feature_gates),
        is_certain=image_version is not None,
    )


def _talos_settings(rendered_config: RenderedConfig, kind: str, *path: str) -> Iterator[Setting]:
    """Yield the settings that patches have put at `path` in the Talos document of this kind."""
    document = rendered_config.documents.get((kind, UNNAMED))
    if document is None:
        return

    field_path = ".".join(path)
    if kind != _MAIN_KIND:
        field_path = f"{kind}.{field_path}"

    for name, node in document.entries(*path).items():
        value_nodes = node.items() if isinstance(node.value, list) else [node]  # a list repeats the flag
        for value_node in value_nodes:
            patch = rendered_config.find_source_patch(value_node)
            if patch and value_node.value is not None:
                location = f"{field_path} of {patch.name}"
                yield Setting(_normalize_flag_name(name), value_node, patch.config_object, location)


def _image_version(successor: Successor, component_name: str) -> Version | None:
    """Return the Kubernetes version in the tag of a component's image, or None if there is none."""
    images = images_by_component(successor)
    if component_name not in images:
        return None
    version = parse_minor_version(image_tag(images[component_name].image))
    if version and MIN_KUBERNETES_IN_NAMES <= version < _KUBERNETES_2:
        return version
    return None


def _is_disabled(rendered_config: RenderedConfig, component_name: str) -> bool:
    """Return whether a patch turns the component off. `YamlNode.text` gives a boolean as "True" or "False"."""
    key = _CONTROL_PLANE_KEYS[component_name]
    if rendered_config.main_document.text("machine", "controlPlane", key, "disabled") == "True":
        return True
    document = rendered_config.documents.get((_DOCUMENT_KINDS[component_name], UNNAMED))
    return document is not None and document.text("enabled") == "False"


def _normalize_flag_name(name: object) -> str:
    return str(name).replace("_", "-")
