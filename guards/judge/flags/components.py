"""Find the flags and feature gates that a new machine's Kubernetes components are given."""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.judge.flags.table import API_SERVER, CONTROLLER_MANAGER, KUBELET, SCHEDULER
from guards.judge.successor import Part, Successor
from guards.judge.talos.merging import MAIN
from guards.judge.talos.rendering import rendered
from guards.judge.talos_images import images_by_component, tag_of
from guards.judge.versions import FIRST_KUBERNETES
from guards.shared.located import Node
from guards.talos.versions import Minor, minor

_CONTROL_PLANE = {API_SERVER: "apiServer", CONTROLLER_MANAGER: "controllerManager", SCHEDULER: "scheduler"}
"""The key of each component in kubeadm's clusterConfiguration, and in the `cluster` section of Talos."""
_DOCUMENTS = {
    API_SERVER: "KubeAPIServerConfig",
    CONTROLLER_MANAGER: "KubeControllerManagerConfig",
    SCHEDULER: "KubeSchedulerConfig",
    KUBELET: "KubeletConfig",
}
"""The documents that configure the components from Talos 1.14 on."""


@dataclass(frozen=True, slots=True, repr=False)
class Setting:
    """A flag, or a feature gate of the kubelet's configuration file. Its value can be a secret."""

    name: str
    value: Node
    of: Part
    field: str
    """Where it is set in `of`, for messages."""


@dataclass(frozen=True, slots=True, repr=False)
class Component:
    name: str
    version: Minor
    flags: tuple[Setting, ...]
    """In the order of the command line, and with `-` for `_`, which the components take for the same."""
    file_gates: tuple[Setting, ...] = ()
    certain: bool = True
    """False if the version or the settings may be others."""


def components(successor: Successor) -> list[Component]:
    """Return the components of the machine that are given any flag or feature gate."""
    version, config = minor(successor.version.text()), successor.talos or successor.kubeadm
    if version is None or config is None:
        return []
    found = _of_talos(successor, version) if successor.uses_talos else _of_kubeadm(successor, config, version)
    return [each for each in found if each.flags or each.file_gates]


def _of_kubeadm(successor: Successor, config: Part, version: Minor) -> Iterator[Component]:
    """A replacement always joins, so initConfiguration does not apply to it."""
    paths = {KUBELET: ("joinConfiguration", "nodeRegistration", "kubeletExtraArgs")}
    if successor.is_control_plane:
        paths |= {name: ("clusterConfiguration", key, "extraArgs") for name, key in _CONTROL_PLANE.items()}
    for name, path in paths.items():
        listed = [(each.text("name"), Node(each.text("value"), each.place)) for each in config.spec.items(*path)]
        given = (*config.spec.entries(*path).items(), *listed)  # v1beta1 has a map, and v1beta2 a list
        field = ".".join(path)
        flags = (Setting(_flag(key), node, config, field) for key, node in given if node.value is not None)
        yield Component(name, version, tuple(flags))


def _of_talos(successor: Successor, version: Minor) -> Iterator[Component]:
    rendering, images = rendered(successor), images_by_component(successor)

    def settings(kind: str, *path: str) -> Iterator[Setting]:
        document = rendering.documents.get((kind, ""))
        for key, node in document.entries(*path).items() if document else ():
            for value in node.items() if isinstance(node.value, list) else [node]:  # a list repeats the flag
                patch, field = rendering.author(value), ".".join(filter(None, (kind, *path)))
                if patch and value.value is not None:
                    yield Setting(_flag(key), value, patch.of, f"{field} of {patch.name}")

    sections = {KUBELET: ("machine", "kubelet")}
    if successor.is_control_plane:
        sections |= {name: ("cluster", key) for name, key in _CONTROL_PLANE.items() if not _is_off(successor, name)}
    for name, section in sections.items():
        flags = (*settings(MAIN[0], *section, "extraArgs"), *settings(_DOCUMENTS[name], "extraArgs"))
        gates = (
            *settings(MAIN[0], *section, "extraConfig", "featureGates"),
            *settings(_DOCUMENTS[name], "config", "featureGates"),
        )
        # The image decides what runs, and a patch may pin it.
        tagged = minor(tag_of(images[name].image)) if name in images else None
        runs = tagged if tagged and FIRST_KUBERNETES <= tagged < (2, 0) else None
        yield Component(name, runs or version, flags, gates if name == KUBELET else (), certain=runs is not None)


def _is_off(successor: Successor, name: str) -> bool:
    rendering = rendered(successor)
    document = rendering.documents.get((_DOCUMENTS[name], ""))
    is_disabled = rendering.main.text("machine", "controlPlane", _CONTROL_PLANE[name], "disabled") == "True"
    return is_disabled or bool(document and document.text("enabled") == "False")


def _flag(name: object) -> str:
    return str(name).replace("_", "-")
