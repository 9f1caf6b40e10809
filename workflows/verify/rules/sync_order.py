"""Read the settings that order what is applied: Argo CD's sync waves and Flux's `dependsOn`."""

from workflows.manifests.metadata import SYNC_WAVE
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode


def get_sync_wave(item: Object) -> int | None:
    """Return the object's Argo CD sync wave: 0 if absent, None if it is not a number."""
    annotation = item.annotation_node(SYNC_WAVE)
    return parse_int_annotation(annotation) if annotation else 0


def parse_int_annotation(annotation: YamlNode) -> int | None:
    """Parse an annotation as an integer.

    Return None if it is invalid or unquoted, since annotations must be strings.
    """
    try:
        return int(annotation.value) if isinstance(annotation.value, str) else None
    except ValueError:
        return None


def waits_for(tree: Tree, applier: Applier, other: Applier) -> bool:
    """Whether a Flux Kustomization or HelmRelease waits for another one, directly or not."""
    return other.manifest is not None and other.manifest.name in _transitive_dependencies(tree, applier)


def _transitive_dependencies(tree: Tree, applier: Applier) -> set[str]:
    """Return the names that `dependsOn` leads to, through the appliers with the same destination."""
    dependencies: set[str] = set()
    pending = [applier]
    while pending:
        manifest = pending.pop().manifest
        if manifest is None:
            continue
        names = {entry.text("name") for entry in manifest.root.items("spec", "dependsOn")} - dependencies
        dependencies |= names
        pending += [
            peer
            for peer in tree.appliers
            if peer.destination_cluster_id == applier.destination_cluster_id and _is_named(peer, names)
        ]
    return dependencies


def _is_named(applier: Applier, names: set[str]) -> bool:
    return applier.flux_manifest is not None and applier.flux_manifest.name in names
