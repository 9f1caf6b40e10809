"""Work out which objects a Flux Kustomization applies, without a cluster.

A Kustomization names a source, such as a GitRepository, and a path in it. If the source is the repository being
verified, that folder is built. Any other source is only recorded, with a command to inspect it.
The source's object may be missing from the checkout, and the checkout may have no git remotes, so that is sometimes a
guess. Flux leaves out the files that match a `.sourceignore` file or the source's `spec.ignore`.

Flux generates a kustomization.yaml if the folder has none, and adds settings such as `patches` from its own
Kustomization object, here called `manifest`. After the build, it adds `commonMetadata` and substitutes variables
such as `${CLUSTER_NAME}`. Their ConfigMaps are looked up first among the `siblings`, the objects deployed alongside
the Kustomization.
"""

import os
import re
import warnings
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from pathlib import PurePath
from typing import NamedTuple

from pathspec import PathSpec, Pattern, lookup_pattern

from guards.core.wording.phrases import join_truncated
from guards.shared.located import YamlNode, to_node
from workflows.gitops.appliers.context import FLUX_BOOTSTRAP_SOURCE, RenderContext
from workflows.gitops.appliers.model import Applier, Engine, ExternalSource
from workflows.gitops.appliers.places import normalize_repo_url
from workflows.gitops.appliers.substitution import PostBuildVariables
from workflows.gitops.findings import build_and_verify_command, make_error, make_warning
from workflows.gitops.kustomize import transforms
from workflows.gitops.kustomize.build import Build, Overlay
from workflows.gitops.objects import FLUX_KUSTOMIZE_GROUP, Object
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import YAML_SUFFIXES, path_prefixes
from workflows.terminal import shell

_KUSTOMIZE_KEYS = {
    "targetNamespace": "namespace",
    "namePrefix": "namePrefix",
    "nameSuffix": "nameSuffix",
    "images": "images",
    "patches": "patches",
    "patchesJson6902": "patchesJson6902",
    "components": "components",
}
"""Maps a Flux Kustomization's spec keys to the kustomization.yaml keys that Flux writes them to."""

_DEFAULT_IGNORED_NAMES = (
    ".sops.yaml",
    ".goreleaser.yml",
    ".flux.yaml",
    ".travis.yml",
    ".gitlab-ci.yml",
    "appveyor.yml",
    ".drone.yml",
    "cloudbuild.yaml",
    "codeship-services.yml",
    "codeship-steps.yml",
    ".github",
    ".circleci",
)
"""The files and folders that Flux excludes unless a pattern includes them. See `sourceignore` in fluxcd/pkg."""


class SourceRef(NamedTuple):
    """A reference to a Flux source, such as the GitRepository flux-system."""

    kind: str
    name: str


def render_kustomization(manifest: Object, siblings: list[Object], context: RenderContext) -> Applier:
    path = manifest.root.text("spec", "path") or "."
    return Applier(
        f"Kustomization {manifest.name}",
        Engine.FLUX,
        _build_path(manifest, path, siblings, context),
        manifest=manifest,
        default_namespace=manifest.root.text("spec", "targetNamespace"),
        destination_cluster_id=kubeconfig_name(manifest),
    )


def kubeconfig_name(manifest: Object) -> str:
    """Return the name of the kubeconfig Secret or ConfigMap, which identifies the target cluster. Empty if none."""
    config = manifest.root.at("spec", "kubeConfig")
    if config is None:
        return ""
    name = config.text("secretRef", "name") or config.text("configMapRef", "name")
    return f"{manifest.namespace}/{name}" if name and manifest.namespace else name


def _build_path(manifest: Object, path: str, siblings: list[Object], context: RenderContext) -> list[Build]:
    """Build the folder at a Flux Kustomization's `spec.path`.

    A missing path is an error. A path in another repository is not built, but added to `context.external_sources`.
    """
    source = _read_source_ref(manifest)
    url = context.source_urls.get(source, "")
    path_node = manifest.root.at("spec", "path")
    if path_node and source not in context.pinned_source_keys:  # a pinned revision may have a path that this one lacks
        failed_build = context.report_missing_path(manifest, path_node, url)
        if failed_build:
            return [failed_build]

    if _uses_this_repository(manifest, path, context):
        folder = context.repo_paths.find_folder(path)
        if folder:
            return [_build_folder(manifest, folder, siblings, context)]

    source_label = f"{source.kind} {source.name}".strip() or "another source"
    source_node = manifest.root.find_nearest("spec", "sourceRef")[0]
    command = _inspect_command(manifest, source.kind, url)
    context.external_sources.append(ExternalSource(manifest, f"{path} of {source_label}", source_node, command))
    return []


def _inspect_command(manifest: Object, kind: str, url: str) -> str:
    """Return a shell command with which the user can inspect a Flux source outside this repository.

    For a git source, the command clones it and runs `capi-rollout verify`. For any other source, the command is `flux
    tree`, which lists the Kustomization's objects in the cluster.
    """
    if kind == "GitRepository" and url:
        return f'built=$(mktemp -d) && git clone -- {shell.quote_word(url)} "$built" && capi-rollout verify "$built"'
    namespace = shell.name_or_placeholder(manifest.namespace or "flux-system", "NAMESPACE")
    name = shell.name_or_placeholder(manifest.name, "KUSTOMIZATION")
    return f"flux --namespace {namespace} tree kustomization {name}"


def is_kustomization(manifest: Object) -> bool:
    return manifest.kind == "Kustomization" and manifest.group == FLUX_KUSTOMIZE_GROUP


def _read_source_ref(manifest: Object) -> SourceRef:
    return SourceRef(
        kind=manifest.root.text("spec", "sourceRef", "kind"), name=manifest.root.text("spec", "sourceRef", "name")
    )


def _uses_this_repository(manifest: Object, path: str, context: RenderContext) -> bool:
    """Return whether a Flux Kustomization's source is the repository being verified.

    The source's URL is compared with the git remotes and with the repository's own Flux source. If that is
    inconclusive, the answer is inferred from the Kustomization's path.
    """
    source = _read_source_ref(manifest)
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
    uses_source = is_kustomization(other) and _read_source_ref(other) == source
    return uses_source and path != "." and context.repo_paths.find_folder(path) is not None


def _build_folder(manifest: Object, folder: str, siblings: list[Object], context: RenderContext) -> Build:
    """Build the folder as Flux does: run kustomize, add `commonMetadata`, then substitute the variables."""
    overlay = _kustomize_overrides(manifest)
    if "components" in overlay and manifest.root.text("spec", "ignoreMissingComponents") == "True":
        overlay["components"] = context.existing_components(overlay["components"], folder)

    generated_kustomization = None
    if not context.has_kustomization(folder):
        generated_kustomization = _default_kustomization(manifest, folder, context)
    command = _build_command(manifest, folder)
    cached = context.flux_builder.build(folder, overlay or None, generated_kustomization, command)

    # Other Kustomizations may share the cached build, so change only a copy.
    build = replace(cached, objects=list(cached.objects), findings=list(cached.findings))
    for field in ("labels", "annotations"):
        entries = manifest.root.entries("spec", "commonMetadata", field)
        build.objects = [transforms.add_metadata_entries(resource, field, entries) for resource in build.objects]
    _substitute_variables(manifest, build, siblings, context)
    return build


def _kustomize_overrides(manifest: Object) -> Overlay:
    """Return the settings that Flux writes into the folder's kustomization before it builds it."""
    overlay = {}
    for flux_key, kustomize_key in _KUSTOMIZE_KEYS.items():
        if node := manifest.root.at("spec", flux_key):
            overlay[kustomize_key] = node
    if merge_patches := manifest.root.at("spec", "patchesStrategicMerge"):
        # Flux has objects under this key, but kustomize expects strings. So they are passed as inline `patches`.
        inline = [YamlNode({"patch": patch}, patch.place) for patch in merge_patches.items()]
        overlay["patches"] = YamlNode([*manifest.root.items("spec", "patches"), *inline], merge_patches.place)
    return overlay


def _default_kustomization(manifest: Object, folder: str, context: RenderContext) -> YamlNode:
    """Return the kustomization that Flux generates for a folder that has none.

    It lists all YAML files. A subfolder with its own kustomization is listed as one entry, in place of its files.
    """
    # Ignore patterns are relative to the source's root, which is one level up for each part of `spec.path`.
    depth = len(PurePath(f"./{manifest.root.text('spec', 'path')}").parts)
    source_root = os.path.normpath(folder + "/.." * depth)
    ignore_patterns = context.ignore_patterns.get(_read_source_ref(manifest), "")
    resources = []

    for path in context.list_manifest_paths(folder):
        if path.endswith(YAML_SUFFIXES) and not _is_ignored(path, source_root, ignore_patterns, context.document_cache):
            resources.append(_resource_for(path, folder, context))
    return to_node({"resources": list(dict.fromkeys(resources))}, manifest.place("spec", "path"))


def _resource_for(path: str, folder: str, context: RenderContext) -> str:
    """Return the file's outermost subfolder with a kustomization, or else the file, relative to `folder`."""
    *subfolders, file = path_prefixes(os.path.relpath(path, folder))
    for subfolder in subfolders:
        if context.has_kustomization(os.path.normpath(f"{folder}/{subfolder}")):
            return subfolder
    return file


def _substitute_variables(manifest: Object, build: Build, siblings: list[Object], context: RenderContext) -> None:
    entries = manifest.root.items("spec", "postBuild", "substituteFrom")
    value_sources = [(entry, context.find_values_source(entry, manifest, siblings)) for entry in entries]
    variables = PostBuildVariables(manifest.root, value_sources)
    if manifest.root.at("spec", "postBuild"):
        build.unsubstituted_objects = build.objects
        build.value_sources = value_sources
    build.objects = [variables.substitute(resource) for resource in build.objects]
    build.unresolved_object_keys = variables.unresolved_object_keys
    _report_variable_problems(manifest, build, variables)


def _report_variable_problems(manifest: Object, build: Build, variables: PostBuildVariables) -> None:
    """Add findings to `build` for the variables that are invalid, unset, or may come from an unread source."""
    for node in variables.invalid_nodes:
        message = "`${` starts no valid variable, so Flux fails; write `$${`, or turn substitution off for the object"
        build.findings.append(make_error("build", manifest, node.place, message))

    # An unset variable is only a warning in a build without Clusters, pools or other kinds that `verify` checks.
    make_finding = make_error if build.has_checked_objects else make_warning
    for name, node in variables.unset_nodes_by_name.items():
        message = f"{name} has no value and no default, so Flux 2.9 and later fail; set it, or write `$${{{name}}}`"
        build.findings.append(make_finding("build", manifest, node.place, message))

    if variables.uncertain_names:
        names = join_truncated(sorted(variables.uncertain_names))
        message = (
            f"{names} may come from {join_truncated(variables.unreadable_source_names)}, which verify does not read"
        )
        place = manifest.place("spec", "postBuild", "substituteFrom")
        command = build_and_verify_command(_build_command(manifest, build.folder))
        build.findings.append(make_warning("unread", manifest, place, message, next=command))


def _build_command(manifest: Object, folder: str) -> str:
    name = shell.name_or_placeholder(manifest.name, "KUSTOMIZATION")
    return f"flux build kustomization {name} --path {shell.quote_path(folder)}"


def _is_ignored(file: str, root: str, spec_ignore: str, document_cache: DocumentCache) -> bool:
    """Return whether Flux excludes `file` from the source whose top folder is `root`.

    Flux applies its defaults, then each `.sourceignore` from `root` down to the file, then the source's `spec.ignore`.
    The last matching pattern decides. Unlike in git, it can include a file again below an excluded folder.
    """
    path_parts = os.path.relpath(file, root).split("/")
    ignored = any(part in _DEFAULT_IGNORED_NAMES for part in path_parts)

    for depth in range(len(path_parts)):
        ignore_file = os.path.join(root, *path_parts[:depth], ".sourceignore")
        patterns = document_cache.read_text(ignore_file) or ""
        # The patterns of a `.sourceignore` are relative to its own folder.
        ignored = _is_excluded_by(patterns, path_parts[depth:], default=ignored)

    return _is_excluded_by(spec_ignore, path_parts, default=ignored)


def _is_excluded_by(patterns: str, path_parts: list[str], *, default: bool) -> bool:
    """Return whether the last pattern that matches the file excludes it, or `default` if none matches."""
    file = "/".join(path_parts)
    # The parent folders are checked too, because in pathspec `/*` matches a folder but not the files in it.
    parents = ["/".join(path_parts[:depth]) + "/" for depth in range(1, len(path_parts))]

    results = _compile_patterns(patterns).check_files([file, *parents])
    matches = [result for result in results if result.index is not None]
    if not matches:
        return default

    last_match = max(matches, key=lambda match: match.index or 0)
    # pathspec sets `include` if the path belongs to the ignored files, and clears it for a `!` pattern.
    return bool(last_match.include)


@lru_cache(maxsize=64)
def _compile_patterns(text: str) -> PathSpec[Pattern]:
    """Compile gitignore patterns. As in git, a malformed line matches nothing."""
    patterns = []
    for line in text.splitlines():
        with suppress(ValueError, re.error), warnings.catch_warnings(action="ignore"):  # re warns about `[[`
            if line.strip("!/ "):  # pathspec would match everything with a lone slash
                patterns.append(lookup_pattern("gitignore")(line))
    return PathSpec(patterns, backend="simple")
