"""Build a local folder as Flux's kustomize-controller does.

Flux generates a kustomization.yaml if the folder has none, and adds settings such as `patches` from its own
Kustomization object, here called `manifest`. After the build, it adds `commonMetadata` and substitutes variables
such as `${CLUSTER_NAME}`. Their ConfigMaps are looked up first among the `siblings`, the objects deployed alongside
the Kustomization.
"""

import os
from dataclasses import replace
from pathlib import PurePath

from guards.core.wording import join_truncated
from workflows.verify import shell
from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.flux_sources import read_source_ref
from workflows.verify.appliers.ignored import is_ignored
from workflows.verify.appliers.substitution import PostBuildVariables
from workflows.verify.files import YAML_SUFFIXES, path_prefixes
from workflows.verify.findings import build_and_verify_command, make_error, make_warning
from workflows.verify.kustomize import transforms
from workflows.verify.kustomize.build import Build, Overlay
from workflows.verify.objects import Object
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


def build_folder(manifest: Object, folder: str, siblings: list[Object], context: RenderContext) -> Build:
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
    for flux_key, kustomize_key in KUSTOMIZE_KEYS.items():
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
    ignore_patterns = context.ignore_patterns.get(read_source_ref(manifest), "")
    resources = []

    for path in context.list_manifest_paths(folder):
        if path.endswith(YAML_SUFFIXES) and not is_ignored(path, source_root, ignore_patterns, context.document_cache):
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
    """Apply Flux's `postBuild` variables to `build` in place, and add a finding for each that cannot be resolved."""
    value_sources = [
        (entry, context.find_values_source(entry, manifest, siblings))
        for entry in manifest.root.items("spec", "postBuild", "substituteFrom")
    ]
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
    has_checked_objects = any(resource.is_checked_kind for resource in build.objects)
    make_finding = make_error if has_checked_objects else make_warning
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
