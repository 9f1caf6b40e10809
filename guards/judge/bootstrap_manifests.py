"""The rules that warn of an edit to objects which Talos creates in the cluster, but never updates or deletes.

A control-plane machine creates the objects of its *bootstrap manifests* only if they are missing, and a worker ignores
them. An edit to one still changes the machines' configuration, so Cluster API replaces them all. An add-on that is
turned on reaches the whole cluster with the first new machine, so the gate cannot limit it to one Node.

Sources: controllers/k8s/manifest_apply.go, and config/types/v1alpha1/v1alpha1_k8s_bridge.go in Talos.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.merging import UNNAMED
from guards.judge.talos.rendering import RenderedConfig, is_generated, render_config
from guards.shared.located import YamlNode
from guards.shared.versions import Version

_MANIFESTS = (
    ("inline manifests", ("inlineManifests",), "KubeInlineManifestConfig"),
    ("extra manifests", ("extraManifests",), "KubeExternalManifestConfig"),
    ("extra manifests", ("externalCloudProvider", "manifests"), ""),
    ("the CNI's manifests", ("network", "cni", "urls"), ""),
)
"""Each list of manifests, with its path below `cluster`, and the document that is an item of it from Talos 1.14 on."""
_FLANNEL_KIND = "KubeFlannelCNIConfig"
_FLANNEL_DOCUMENT_GENERATED_SINCE = Version(1, 14)
_ADDONS = (
    ("kube-proxy", ("proxy",), "KubeProxyConfig"),
    ("CoreDNS", ("coreDNS",), "KubeCoreDNSConfig"),
    ("Flannel", ("network", "cni"), _FLANNEL_KIND),
)
"""The same for the settings from which Talos generates manifests."""


def manifests_stay_old(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if the pool's machines are replaced for an edit to bootstrap manifests, which that does not apply."""
    config = successor.talos_config
    if config is None:
        return
    edits: dict[str, YamlNode | None] = {}
    for earlier in successor.earlier_talos_configs:
        edits.update(_ignored_edits(replace(successor, bootstrap=earlier), successor))
    if not edits:
        return

    node = _node_to_correct(successor, config, next(filter(None, edits.values()), None))
    text = f"new machines do not apply the change to {' and '.join(edits)}, because "
    if successor.is_control_plane:
        text += "Talos never updates or deletes existing objects"
        remedy = "run talosctl upgrade-k8s after the rollout; see docs/your-first-upgrade.md#5-update-the-add-ons"
    else:
        text += "workers ignore bootstrap manifests"
        remedy = "to keep the workers, change only the control plane's patches"
    yield RuleFinding(RuleLevel.WARNING, config, node, text, remedy=remedy)


def addon_turned_on(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if the next control-plane machine installs an add-on that was off, probably because it has a substitute."""
    config = successor.talos_config
    if config is None or not successor.is_control_plane:
        return
    earlier = [replace(successor, bootstrap=each) for each in successor.earlier_talos_configs]
    if successor.server_class and successor.before_change and successor.before_change.talos_config:
        earlier.append(successor.before_change)  # its ServerClass may have had other patches

    settings = {
        name: _values(successor, path, kind)
        for name, path, kind in _ADDONS
        if _is_on(successor, path, kind) and any(_is_on(each, path, kind) is False for each in earlier)
    }
    if not settings:
        return
    node = _node_to_correct(successor, config, next((nodes[-1] for nodes in settings.values() if nodes), None))
    verb = "turns" if render_config(successor).is_exact else "may turn"
    text = (
        f"the change {verb} on {' and '.join(settings)}, which the first new machine installs in the whole cluster "
        "at once, and which a revert does not delete"
    )
    remedy = "if the cluster runs a substitute, restore the patch that turned it off"
    yield RuleFinding(RuleLevel.WARNING, config, node, text, remedy=remedy)


def find_outdated_addons(successor: Successor, *, upgrades_kubernetes: bool, upgrades_talos: bool) -> list[str]:
    """Return the add-ons that keep their old images after such an upgrade of a Talos control plane.

    kube-proxy has the version of Kubernetes, and each release of Talos chooses those of the others.
    """
    if not (successor.uses_talos and successor.is_control_plane):
        return []
    names = []
    for name, path, kind in _ADDONS:
        has_new_image = upgrades_kubernetes if name == "kube-proxy" else upgrades_talos
        if has_new_image and (successor.talos_config is None or _is_on(successor, path, kind) is not False):
            names.append(name)
    return names


def _node_to_correct(successor: Successor, config: ConfigObject, value: YamlNode | None) -> YamlNode:
    """Return the pool's patch that has set the value, or else its whole configuration."""
    patch = render_config(successor).find_source_patch(value) if value else None
    return patch.node if patch and patch.config_object is config else config.spec


def _ignored_edits(before: Successor, after: Successor) -> Iterator[tuple[str, YamlNode | None]]:
    """Yield the name of each edited setting, and its new value. What only adds objects does take effect."""
    for name, path, kind in (*_MANIFESTS, *_ADDONS):
        nodes = _values(after, path, kind)
        new = [_without_urls(node.to_python()) for node in nodes]
        old = [_without_urls(node.to_python()) for node in _values(before, path, kind)]
        is_edited = new != old
        if (name, path, kind) in _MANIFESTS:
            only_adds = all(item in new for item in old)
        else:
            was_on = _is_on(before, path, kind)
            is_edited |= was_on != _is_on(after, path, kind)  # as by the deletion of a generated document
            only_adds = was_on is False  # an add-on that was off has no objects yet
        if is_edited and not (only_adds and after.is_control_plane):
            yield name, next((node for node in nodes if node.to_python() not in old), None)


def _values(successor: Successor, path: tuple[str, ...], kind: str) -> list[YamlNode]:
    """Return the items of a list or the one mapping at `path`, followed by the documents of that kind."""
    rendering = render_config(successor)
    values = []
    if node := rendering.main_document.at("cluster", *path):
        values += node.items() if isinstance(node.value, list) else [node]
    for (document_kind, _), document in rendering.documents.items():
        if kind and document_kind == kind:
            values.append(document)
    return values


def _without_urls(value: object) -> object:
    """Leave the URLs out of the CNI's settings, because they are compared as a list of manifests."""
    if isinstance(value, dict):
        return {key: item for key, item in value.items() if key != "urls"}
    return value


def _is_on(successor: Successor, path: tuple[str, ...], kind: str) -> bool | None:
    """Return whether Talos installs the add-on, or None if a placeholder decides that. Its document has precedence."""
    rendering = render_config(successor)
    document = rendering.documents.get((kind, UNNAMED))
    if kind == _FLANNEL_KIND:
        if document:
            return True
        if name := rendering.main_document.text("cluster", *path, "name"):
            return {"flannel": True, "none": False, "custom": False}.get(name)
        return _has_default_flannel(successor, rendering)

    switch = document.at("enabled") if document else rendering.main_document.at("cluster", *path, "disabled")
    if switch is None or switch.value is None:
        return True
    return switch.value is bool(document) if isinstance(switch.value, bool) else None


def _has_default_flannel(successor: Successor, rendering: RenderedConfig) -> bool:
    """Return whether Flannel runs although no setting names a CNI.

    It is the default of `cluster.network`, which a KubeNetworkConfig replaces. It then needs its own document, which
    is generated for a recent `talosVersion`, and has no switch: a patch must delete it.
    """
    documents = [document for patch in rendering.patches for document in patch.documents]
    if any(each.text("kind") == _FLANNEL_KIND and each.text("$patch") == "delete" for each in documents):
        return False
    if ("KubeNetworkConfig", UNNAMED) not in rendering.documents:
        return True
    config, version = successor.talos_config, rendering.target_talos_version
    return bool(config and is_generated(config)) and (version is None or version >= _FLANNEL_DOCUMENT_GENERATED_SINCE)
