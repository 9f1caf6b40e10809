"""Decide whether a Flux Kustomization takes its files from the repository being verified.

A Kustomization names a source, such as a GitRepository, which holds the URL. That object may be missing from the
checkout, and the checkout may have no git remotes, so the answer is sometimes a guess.
"""

import os
from typing import NamedTuple

from workflows.verify.appliers.context import FLUX_BOOTSTRAP_SOURCE, RenderContext
from workflows.verify.appliers.places import normalize_repo_url
from workflows.verify.objects import FLUX_KUSTOMIZE_GROUP, Object


class SourceRef(NamedTuple):
    """A reference to a Flux source, such as the GitRepository flux-system."""

    kind: str
    name: str


def is_kustomization(manifest: Object) -> bool:
    return manifest.kind == "Kustomization" and manifest.group == FLUX_KUSTOMIZE_GROUP


def read_source_ref(manifest: Object) -> SourceRef:
    return SourceRef(
        kind=manifest.root.text("spec", "sourceRef", "kind"), name=manifest.root.text("spec", "sourceRef", "name")
    )


def uses_this_repository(manifest: Object, path: str, context: RenderContext) -> bool:
    """Return whether a Flux Kustomization's source is the repository being verified.

    The source's URL is compared with the git remotes and with the repository's own Flux source. If that is
    inconclusive, the answer is inferred from the Kustomization's path.
    """
    source = read_source_ref(manifest)
    is_git = source.kind == "GitRepository"
    url = context.source_urls.get(source)
    if url and context.remote_urls and is_git:
        return normalize_repo_url(url) in context.remote_urls
    if not source.name or source.name == FLUX_BOOTSTRAP_SOURCE:
        return True
    if url and _differs_from_bootstrap_url(url, context):
        return False

    if os.path.normpath(path) != ".":
        return True
    # The path "." exists in every repository, so look for a Kustomization that uses another path of this source.
    return is_git and any(_has_local_path(other, source, context) for other in context.all_objects)


def _differs_from_bootstrap_url(url: str, context: RenderContext) -> bool:
    """Return whether the source that `flux bootstrap` created is known, and names another repository."""
    bootstrap_urls = set()
    for (_, name), source_url in context.source_urls.items():
        if name == FLUX_BOOTSTRAP_SOURCE:
            bootstrap_urls.add(normalize_repo_url(source_url))
    return bool(bootstrap_urls) and normalize_repo_url(url) not in bootstrap_urls


def _has_local_path(other: Object, source: SourceRef, context: RenderContext) -> bool:
    """Return whether `other` is a Flux Kustomization that uses `source` and whose path exists in this repository."""
    path = os.path.normpath(other.root.text("spec", "path") or ".")
    uses_source = is_kustomization(other) and read_source_ref(other) == source
    return uses_source and path != "." and context.repo_paths.find_folder(path) is not None
