"""Work out which objects a Flux Kustomization applies, without a cluster.

A *Kustomization* is Flux's object, which names a source (such as a GitRepository) and a path in it. A lowercase
*kustomization* is the file kustomization.yaml at that path. `render_kustomization` takes these steps:

1. Decide whether the source is the repository being verified. Any other is only recorded, with a command to inspect it.
2. Generate a kustomization if the folder has none.
3. Build the folder with the Kustomization's own settings, such as `patches`, added as an *overlay*.
4. Add `commonMetadata`, and substitute variables such as `${CLUSTER_NAME}`.
"""

import os
from dataclasses import replace
from pathlib import PurePath
from typing import NamedTuple

from guards.core.wording import join_truncated
from workflows.verify import shell
from workflows.verify.appliers.context import FLUX_BOOTSTRAP_SOURCE, RenderContext
from workflows.verify.appliers.ignored import is_ignored
from workflows.verify.appliers.model import Applier, Engine, ExternalSource
from workflows.verify.appliers.places import normalize_repo_url
from workflows.verify.appliers.substitution import PostBuildVariables
from workflows.verify.files import YAML_SUFFIXES, path_prefixes
from workflows.verify.findings import build_and_verify_command, make_error, make_warning
from workflows.verify.kustomize import transforms
from workflows.verify.kustomize.build import Build, Overlay
from workflows.verify.objects import FLUX_KUSTOMIZE_GROUP, Object
from workflows.yamls.located import YamlNode, to_node

KUSTOMIZE_KEYS = {
    "targetNamespace": "namespace",
    "namePrefix": "namePrefix",
    "nameSuffix": "nameSuffix",
    "images": "images",
    "patches": "patches",
    "patchesJson6902": "patchesJson6902",
    "components": "components",
}
"""Maps a Flux Kustomization's spec keys to the kustomization.yaml keys that Flux writes them to."""


class SourceRef(NamedTuple):
    """A reference to a Flux source, such as the GitRepository flux-system."""

    kind: str
    name: str


def is_kustomization(manifest: Object) -> bool:
    return manifest.kind == "Kustomization" and manifest.group == FLUX_KUSTOMIZE_GROUP


def render_kustomization(manifest: Object, siblings: list[Object], context: RenderContext) -> Applier:
    """Render a Flux Kustomization, and return it together with the objects that it applies.

    `siblings` are deployed alongside the Kustomization. They are searched for the objects that it refers to, such as a
    ConfigMap of variables.
    """
    path = manifest.root.text("spec", "path") or "."
    builds = _build_path(manifest, path, siblings, context)
    namespace = manifest.root.text("spec", "targetNamespace")
    label = f"Kustomization {manifest.name}"
    return Applier(
        label,
        Engine.FLUX,
        builds,
        manifest=manifest,
        default_namespace=namespace,
        destination_cluster_id=kubeconfig_name(manifest),
    )


def kubeconfig_name(manifest: Object) -> str:
    """Return the name of the kubeconfig Secret or ConfigMap, which identifies the target cluster. Empty if none."""
    config = manifest.root.at("spec", "kubeConfig")
    if config is None:
        return ""
    name = config.text("secretRef", "name") or config.text("configMapRef", "name")
    return f"{manifest.namespace}/{name}" if name and manifest.namespace else name


def _source_ref(manifest: Object) -> SourceRef:
    return SourceRef(
        kind=manifest.root.text("spec", "sourceRef", "kind"), name=manifest.root.text("spec", "sourceRef", "name")
    )


def _build_path(manifest: Object, path: str, siblings: list[Object], context: RenderContext) -> list[Build]:
    """Build the folder at a Flux Kustomization's `spec.path`.

    A missing path is an error. A path in another repository is not built, but added to `context.external_sources`.
    """
    source = _source_ref(manifest)
    url = context.source_urls.get(source, "")
    path_node = manifest.root.at("spec", "path")
    if path_node and source not in context.pinned_source_keys:  # a pinned revision may have a path that this one lacks
        failed_build = context.report_missing_path(manifest, path_node, url)
        if failed_build:
            return [failed_build]

    if _uses_this_repository(manifest, path, context) and (folder := context.repo_paths.find_folder(path)):
        return [_build_folder(manifest, folder, siblings, context)]

    source_label = f"{source.kind} {source.name}".strip() or "another source"
    source_node = manifest.root.find_nearest("spec", "sourceRef")[0]
    command = _inspect_command(manifest, source.kind, url)
    context.external_sources.append(ExternalSource(manifest, f"{path} of {source_label}", source_node, command))
    return []


def _uses_this_repository(manifest: Object, path: str, context: RenderContext) -> bool:
    """Return whether a Flux Kustomization's source is the repository being verified.

    The source's URL is compared with the git remotes and with the repository's own Flux source. If that is
    inconclusive, the answer is inferred from the Kustomization's path.
    """
    source = _source_ref(manifest)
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
    uses_source = is_kustomization(other) and _source_ref(other) == source
    return uses_source and path != "." and context.repo_paths.find_folder(path) is not None


def _build_folder(manifest: Object, folder: str, siblings: list[Object], context: RenderContext) -> Build:
    """Build the folder as Flux does: run kustomize, add `commonMetadata`, then substitute the variables."""
    overlay = _kustomize_overrides(manifest)
    if "components" in overlay and manifest.root.text("spec", "ignoreMissingComponents") == "True":
        overlay["components"] = context.existing_components(overlay["components"], folder)

    kustomization = None
    if not context.has_kustomization(folder):
        kustomization = _default_kustomization(manifest, folder, context)
    command = _build_command(manifest, folder)
    cached = context.flux_builder.build(folder, overlay or None, kustomization, command)

    build = replace(cached, objects=list(cached.objects), findings=list(cached.findings))
    for field in ("labels", "annotations"):
        pairs = manifest.root.entries("spec", "commonMetadata", field)
        build.objects = [transforms.add_metadata_entries(item, field, pairs) for item in build.objects]
    _substitute(manifest, build, siblings, context)
    return build


def _kustomize_overrides(manifest: Object) -> Overlay:
    """Return the settings that Flux writes into the folder's kustomization before it builds it."""
    overlay = {}
    for flux_key, kustomize_key in KUSTOMIZE_KEYS.items():
        if node := manifest.root.at("spec", flux_key):
            overlay[kustomize_key] = node
    if strategic := manifest.root.at("spec", "patchesStrategicMerge"):  # Flux has objects here, kustomize has strings
        inline = [YamlNode({"patch": patch}, patch.place) for patch in strategic.items()]
        overlay["patches"] = YamlNode([*manifest.root.items("spec", "patches"), *inline], strategic.place)
    return overlay


def _default_kustomization(manifest: Object, folder: str, context: RenderContext) -> YamlNode:
    """Return the kustomization that Flux generates for a folder that has none.

    It lists all YAML files. A subfolder with its own kustomization is listed as one entry, in place of its files.
    """
    # Ignore patterns are relative to the source's root, which is one level up for each part of `spec.path`.
    depth = len(PurePath(f"./{manifest.root.text('spec', 'path')}").parts)
    root = os.path.normpath(folder + "/.." * depth)
    ignore = context.ignore_patterns.get(_source_ref(manifest), "")
    resources = []

    for path in context.list_manifest_paths(folder):
        if path.endswith(YAML_SUFFIXES) and not is_ignored(path, root, ignore, context.document_cache):
            resources.append(_resource_for(path, folder, context))
    return to_node({"resources": list(dict.fromkeys(resources))}, manifest.place("spec", "path"))


def _resource_for(path: str, folder: str, context: RenderContext) -> str:
    """Return the file's outermost subfolder with a kustomization, or else the file, relative to `folder`."""
    *subfolders, file = path_prefixes(os.path.relpath(path, folder))
    for subfolder in subfolders:
        if context.has_kustomization(os.path.normpath(f"{folder}/{subfolder}")):
            return subfolder
    return file


def _substitute(manifest: Object, build: Build, siblings: list[Object], context: RenderContext) -> None:
    """Apply Flux's `postBuild` variables to `build` in place, and add a problem for each that cannot be resolved."""
    sources = [
        (entry, context.find_values_source(entry, manifest, siblings))
        for entry in manifest.root.items("spec", "postBuild", "substituteFrom")
    ]
    variables = PostBuildVariables(manifest.root, sources)
    if manifest.root.at("spec", "postBuild"):
        build.unsubstituted_objects = build.objects
        build.value_sources = sources
    build.objects = [variables.substitute(item) for item in build.objects]
    build.unresolved_object_keys = variables.unresolved_object_keys
    _report_variable_problems(manifest, build, variables)


def _report_variable_problems(manifest: Object, build: Build, variables: PostBuildVariables) -> None:
    """Add findings to `build` for the variables that are invalid, unset, or may come from an unread source."""
    for node in variables.invalid_nodes:
        text = "`${` starts no valid variable, so Flux fails; write `$${`, or turn substitution off for the object"
        build.findings.append(make_error("build", manifest, node.place, text))

    has_checked_objects = any(item.is_checked_kind for item in build.objects)
    make_finding = make_error if has_checked_objects else make_warning
    for name, node in variables.unset_nodes_by_name.items():
        text = f"{name} has no value and no default, so Flux 2.9 and later fail; set it, or write `$${{{name}}}`"
        build.findings.append(make_finding("build", manifest, node.place, text))

    if variables.uncertain_names:
        names = join_truncated(sorted(variables.uncertain_names))
        text = f"{names} may come from {join_truncated(variables.unreadable_source_names)}, which verify does not read"
        place = manifest.place("spec", "postBuild", "substituteFrom")
        command = build_and_verify_command(_build_command(manifest, build.folder))
        build.findings.append(make_warning("unread", manifest, place, text, next=command))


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


def _build_command(manifest: Object, folder: str) -> str:
    name = shell.name_or_placeholder(manifest.name, "KUSTOMIZATION")
    return f"flux build kustomization {name} --path {shell.quote_path(folder)}"
