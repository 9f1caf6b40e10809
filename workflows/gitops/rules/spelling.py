"""Detect what would pass every other rule: a misspelt group or kind, a too new API version, or another one's field."""

from collections.abc import Iterable, Iterator
from difflib import get_close_matches, ndiff
from functools import lru_cache

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, Kind
from guards.kube.capi.control_planes import registry
from workflows.gitops.clusters.references import BOOTSTRAP_REF_PATH, INFRASTRUCTURE_REF_PATH
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import CHECKED_KINDS, Object
from workflows.gitops.tree import Tree

type _Path = tuple[str, ...]

_REFERENCES = (
    (MACHINE_DEPLOYMENT, BOOTSTRAP_REF_PATH),
    (MACHINE_DEPLOYMENT, INFRASTRUCTURE_REF_PATH),
    (CLUSTER, ("spec", "controlPlaneRef")),
)
_KINDS_BY_NAME = {kind.name: kind for kind in CHECKED_KINDS}
_TYPO_SIMILARITY = 0.87
"""The similarity above which an API group counts as a typo: a letter or two.

Other projects have kinds with the same names, but in less similar groups.
"""
_MAX_TYPO_EDITS = 2
_MAX_COMPARED_CHARACTERS = 64  # of a kind's name, because comparing very long texts is slow
_KUBERMATIC_API_VERSION = "cluster.k8s.io/v1alpha1"
"""Kubermatic's API version, which is valid although it looks like a typo of Cluster API's."""


def check_spelling(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each object with a mistyped apiVersion or kind, or with a field of another API version."""
    for _, manifest in tree.readable_objects:
        if not manifest.is_checked_kind:
            yield from _check_unrecognized_kind(manifest)
        yield from check_moved_fields(manifest)


def check_api_versions(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a warning for each object that the other rules leave out because its API version is too new."""
    for _, manifest in tree.checked_objects:
        if reason := manifest.unknown_version_reason:
            text = f"{reason}; its spec is not verified until you upgrade capi-rollout"
            yield make_warning("unread", manifest, manifest.place("apiVersion"), text)


def _check_unrecognized_kind(manifest: Object) -> Iterator[VerifyFinding]:
    """Yield an error if only a typo in its apiVersion or kind keeps an object from being checked."""
    kind = _KINDS_BY_NAME.get(manifest.kind)
    api_version = manifest.root.text("apiVersion")
    if kind and api_version != _KUBERMATIC_API_VERSION and _is_mistyped_version(manifest, kind):
        text = f"apiVersion is {api_version!r}, expected {kind.group}/VERSION; nothing else of it is verified"
        yield make_error("malformed", manifest, manifest.place("apiVersion"), text)
        return

    written_kind = manifest.kind.lower()[:_MAX_COMPARED_CHARACTERS]
    if intended_kind := _nearest_kind(manifest.group, written_kind):
        text = f"kind is {manifest.kind!r}, expected {intended_kind}; nothing else of it is verified"
        yield make_error("malformed", manifest, manifest.place("kind"), text)


@lru_cache(1024)
def _nearest_kind(group: str, name: str) -> str | None:
    """Return the known Kubernetes kind of which `name` is probably a misspelling, or None.

    A name counts as a misspelling if at most two letters are added or dropped. Two different real kinds are never that
    similar.
    """
    for kind in CHECKED_KINDS:
        if kind.group == group:
            edits = sum(line[0] in "+-" for line in ndiff(name, kind.name.lower()))
            if edits <= _MAX_TYPO_EDITS:
                return kind.name
    return None


def _is_mistyped_version(manifest: Object, kind: Kind) -> bool:
    """Return whether the object's apiVersion is probably a mistaken form of the one that `kind` requires.

    It may be incomplete, name another Cluster API group, or contain a typo.
    """
    # An apiVersion without a slash is parsed as a version, whether it is `v1beta1` or `cluster.x-k8s.io`.
    group = (manifest.group or manifest.version).lower()
    is_cluster_api_group = f".{group}".endswith(f".{CLUSTER.group}")
    is_similar = bool(get_close_matches(group, [kind.group], cutoff=_TYPO_SIMILARITY))
    return group in kind.versions or is_cluster_api_group or is_similar


def _list_spellings(manifest: Object) -> Iterator[tuple[_Path, Iterable[_Path]]]:
    """Yield each required field that has moved: its path in the object's API version, and its paths in all."""
    if adapter := manifest.control_plane_adapter:
        if adapter.version == manifest.version:
            paths = dict.fromkeys(other.infrastructure_path for other in registry.adapters_for_kind(manifest.kind))
            yield adapter.infrastructure_path, paths
        return

    # In v1beta2, a reference has an `apiGroup` in place of an `apiVersion`.
    for kind, path in _REFERENCES:
        if manifest.is_kind(kind):
            old, new = (*path, "apiVersion"), (*path, "apiGroup")
            yield (new if manifest.version == "v1beta2" else old), (old, new)


def check_moved_fields(manifest: Object) -> Iterator[VerifyFinding]:
    """Yield an error for each required field that is written where another API version has it."""
    for expected, paths in _list_spellings(manifest):
        for misplaced in paths:
            if manifest.root.at(*misplaced) and not manifest.root.at(*expected):
                text = f"{manifest.version} has no field {'.'.join(misplaced)}, expected {'.'.join(expected)}"
                yield make_error("malformed", manifest, manifest.place(*misplaced), text)
