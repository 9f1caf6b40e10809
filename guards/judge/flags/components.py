"""Find the flags and feature gates that a new machine's Kubernetes components are given.

The input is a `Successor`: the objects that shape a pool's next machine. With kubeadm, the flags are fields of the
bootstrap configuration. With Talos, patches set them, as in `cluster.apiServer.extraArgs`. They are therefore read from
the rendered configuration, which has all patches applied, and each is traced back to the patch that has set it.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.judge.flags.table import API_SERVER, CONTROLLER_MANAGER, KUBELET, SCHEDULER
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.rendering import RenderedConfig, render_config
from guards.judge.talos_images import image_tag, images_by_component
from guards.judge.versions import MIN_KUBERNETES_IN_NAMES
from guards.shared.located import YamlNode
from guards.talos.versions import MinorVersion, parse_minor_version

_CONTROL_PLANE_KEYS = {API_SERVER: "apiServer", CONTROLLER_MANAGER: "controllerManager", SCHEDULER: "scheduler"}
"""The key of each component in kubeadm's clusterConfiguration, and in the `cluster` section of Talos."""
_DOCUMENT_KINDS = {
    API_SERVER: "KubeAPIServerConfig",
    CONTROLLER_MANAGER: "KubeControllerManagerConfig",
    SCHEDULER: "KubeSchedulerConfig",
    KUBELET: "KubeletConfig",
}
"""The documents that configure the components from Talos 1.14 on."""
_MAIN_KIND, _ = MAIN_DOCUMENT
"""Talos documents are keyed by (kind, name). The main one has the sections `machine` and `cluster`."""
_KUBERNETES_2 = (2, 0)
"""There is no Kubernetes 2, so an image tag of 2.0 or higher follows the image's own numbering."""


@dataclass(frozen=True, slots=True, repr=False)
class Setting:
    """A flag, or a feature gate of the kubelet's configuration file. Its value can be a secret."""

    name: str
    value: YamlNode
    config_object: ConfigObject
    """The object that contains the setting."""
    field_path: str
    """The path of the setting in its object, for messages."""


@dataclass(frozen=True, slots=True, repr=False)
class Component:
    """A Kubernetes program on the new machine, such as the kubelet, with the settings that it is given."""

    name: str
    version: MinorVersion
    flags: tuple[Setting, ...]
    """The flags in command-line order. Each `_` in a name is replaced by `-`, as the components do."""
    config_file_feature_gates: tuple[Setting, ...] = ()
    """The feature gates in the kubelet's configuration file."""
    is_certain: bool = True
    """False if the image's tag shows no Kubernetes version, so that the pool's version is assumed."""


def find_components(successor: Successor) -> list[Component]:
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


def _kubeadm_components(successor: Successor, config: ConfigObject, pool_version: MinorVersion) -> Iterator[Component]:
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
            yield Setting(_normalize_flag_name(name), value_node, config_object=config, field_path=field_path)
    for entry in config.spec.items(*path):
        value_node = YamlNode(entry.text("value"), entry.place)
        yield Setting(_normalize_flag_name(entry.text("name")), value_node, config_object=config, field_path=field_path)


def _talos_components(successor: Successor, pool_version: MinorVersion) -> Iterator[Component]:
    yield _talos_component(successor, KUBELET, ("machine", "kubelet"), pool_version)
    if successor.is_control_plane:
        for name, key in _CONTROL_PLANE_KEYS.items():
            if not _is_disabled(render_config(successor), name):
                yield _talos_component(successor, name, ("cluster", key), pool_version)


def _talos_component(
    successor: Successor, name: str, section: tuple[str, str], pool_version: MinorVersion
) -> Component:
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
                yield Setting(
                    _normalize_flag_name(name), value_node, config_object=patch.config_object, field_path=location
                )


def _image_version(successor: Successor, component_name: str) -> MinorVersion | None:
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
    if (
        rendered_config.main_document.text("machine", "controlPlane", _CONTROL_PLANE_KEYS[component_name], "disabled")
        == "True"
    ):
        return True
    document = rendered_config.documents.get((_DOCUMENT_KINDS[component_name], UNNAMED))
    return document is not None and document.text("enabled") == "False"


def _normalize_flag_name(name: object) -> str:
    return str(name).replace("_", "-")
