"""The rule that warns of an edit to objects which Talos creates in the cluster, but never updates.

A control-plane machine creates the objects of its *bootstrap manifests* only if they are missing, and a worker ignores
them. An edit to one still changes the machines' configuration, so Cluster API replaces them all.

Source: controllers/k8s/manifest_apply.go in Talos.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos.rendering import render_config
from guards.shared.located import YamlNode

_MANIFESTS = (
    ("inline manifests", ("inlineManifests",), "KubeInlineManifestConfig"),
    ("extra manifests", ("extraManifests",), "KubeExternalManifestConfig"),
    ("extra manifests", ("externalCloudProvider", "manifests"), ""),
    ("the CNI's manifests", ("network", "cni", "urls"), ""),
)
"""Each list of manifests, with its path below `cluster`, and the document that is an item of it from Talos 1.14 on."""
_ADDONS = (
    ("kube-proxy", ("proxy",), "KubeProxyConfig"),
    ("CoreDNS", ("coreDNS",), "KubeCoreDNSConfig"),
    ("Flannel", ("network", "cni"), "KubeFlannelCNIConfig"),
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

    new_value = next(filter(None, edits.values()), None)
    patch = render_config(successor).find_source_patch(new_value) if new_value else None
    node = patch.node if patch and patch.config_object is config else config.spec
    text = f"new machines do not apply the change to {' and '.join(edits)}, because "
    if successor.is_control_plane:
        text += "Talos never updates or deletes existing objects"
        remedy = "run talosctl upgrade-k8s after the rollout; see docs/your-first-upgrade.md#5-update-the-add-ons"
    else:
        text += "workers ignore bootstrap manifests"
        remedy = "to keep the workers, change only the control plane's patches"
    yield RuleFinding(RuleLevel.WARNING, config, node, text, remedy=remedy)


def _ignored_edits(before: Successor, after: Successor) -> Iterator[tuple[str, YamlNode | None]]:
    """Yield the name of each edited setting, and its new value. What only adds objects does take effect."""
    for name, path, kind in (*_MANIFESTS, *_ADDONS):
        nodes = _values(after, path, kind)
        new = [_without_urls(node.to_python()) for node in nodes]
        old = [_without_urls(node.to_python()) for node in _values(before, path, kind)]
        if new == old:
            continue
        if (name, path, kind) in _MANIFESTS:
            only_adds = all(item in new for item in old)
        else:
            only_adds = any(_is_turned_off(settings) for settings in old)  # an add-on that was off has no objects yet
        if not (only_adds and after.is_control_plane):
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


def _is_turned_off(settings: object) -> bool:
    if not isinstance(settings, dict):
        return False
    is_other_cni = settings.get("name") in ("none", "custom")
    return is_other_cni or settings.get("disabled") is True or settings.get("enabled") is False
