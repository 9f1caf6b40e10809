"""Read Flux Kustomizations, including the kustomization that Flux edits or generates, and HelmReleases."""

import os
from dataclasses import replace
from pathlib import PurePath

from guards.core.wording import few
from workflows.verify import shell
from workflows.verify.appliers.context import OWN, Context
from workflows.verify.appliers.ignored import is_ignored
from workflows.verify.appliers.model import Applier, Elsewhere, Engine
from workflows.verify.appliers.places import address
from workflows.verify.appliers.substitution import Variables
from workflows.verify.charts import Release, as_text
from workflows.verify.files import YAML, trail_of
from workflows.verify.findings import finding, verify_what, warning
from workflows.verify.kustomize import transforms
from workflows.verify.kustomize.build import Build, Overlay
from workflows.verify.objects import FLUX, Object
from workflows.yamls.located import Node, written

WRITTEN = {
    "targetNamespace": "namespace",
    **{key: key for key in ("namePrefix", "nameSuffix", "images", "patches", "patchesJson6902", "components")},
}
"""Maps a Flux Kustomization's spec keys to the kustomization.yaml keys that Flux writes them to."""


def is_kustomization(manifest: Object) -> bool:
    return manifest.kind == "Kustomization" and manifest.group == FLUX


def kustomization(manifest: Object, siblings: list[Object], context: Context) -> Applier:
    """Render a Flux Kustomization, and return it together with the objects that it applies.

    `siblings` are deployed alongside the Kustomization. They are searched for the objects that it refers to, such as a
    ConfigMap of variables.
    """
    path = manifest.root.text("spec", "path") or "."
    builds = _build_path(manifest, path, siblings, context)
    namespace = manifest.root.text("spec", "targetNamespace")
    label = f"Kustomization {manifest.name}"
    return Applier(label, Engine.FLUX, builds, by=manifest, namespace=namespace, realm=_kubeconfig_name(manifest))


def _kubeconfig_name(manifest: Object) -> str:
    """Return the name of the kubeconfig Secret or ConfigMap, which identifies the target cluster. Empty if none."""
    config = manifest.root.at("spec", "kubeConfig")
    if config is None:
        return ""
    name = config.text("secretRef", "name") or config.text("configMapRef", "name")
    return f"{manifest.namespace}/{name}" if name and manifest.namespace else name


def _source_ref(manifest: Object) -> tuple[str, str]:
    return manifest.root.text("spec", "sourceRef", "kind"), manifest.root.text("spec", "sourceRef", "name")


def _build_path(manifest: Object, path: str, siblings: list[Object], context: Context) -> list[Build]:
    """Build the folder at a Flux Kustomization's `spec.path`.

    A missing path is an error. A path in another repository is not built, but added to `context.elsewhere`.
    """
    source = _source_ref(manifest)
    url = context.repositories.get(source, "")
    path_node = manifest.root.at("spec", "path")
    if path_node and source not in context.pinned and (build := context.gone(manifest, path_node, url)):
        return [build]
    if _uses_this_repository(manifest, path, context) and (folder := context.places.find(path)):
        return [_build_folder(manifest, folder, siblings, context)]

    description = f"{path} of {' '.join(source).strip() or 'another source'}"
    source_node = manifest.root.nearest("spec", "sourceRef")[0]
    context.elsewhere.append(Elsewhere(manifest, description, source_node, _inspect_command(manifest, source[0], url)))
    return []


def _uses_this_repository(manifest: Object, path: str, context: Context) -> bool:
    """Return whether a Flux Kustomization's source is the repository being verified.

    The source's URL is compared with the git remotes and with the repository's own Flux source. If that is
    inconclusive, the answer is inferred from the Kustomization's path.
    """
    source = _source_ref(manifest)
    kind, name = source
    url = context.repositories.get(source)
    if url and context.remotes and kind == "GitRepository":
        return address(url) in context.remotes
    if name in (OWN, ""):
        return True

    bootstrap_addresses = {address(url) for (_, other), url in context.repositories.items() if other == OWN}
    if url and bootstrap_addresses and address(url) not in bootstrap_addresses:
        return False
    if os.path.normpath(path) != ".":
        return True
    # The path "." exists in every repository, so look for a Kustomization that uses another path of this source.
    return kind == "GitRepository" and any(_has_local_path(other, source, context) for other in context.known)


def _has_local_path(other: Object, source: tuple[str, str], context: Context) -> bool:
    """Return whether `other` is a Flux Kustomization that uses `source` and whose path exists in this repository."""
    path = os.path.normpath(other.root.text("spec", "path") or ".")
    uses_source = is_kustomization(other) and _source_ref(other) == source
    return uses_source and path != "." and context.places.find(path) is not None


def _build_folder(manifest: Object, folder: str, siblings: list[Object], context: Context) -> Build:
    """Build the folder as Flux does: run kustomize, add `commonMetadata`, then substitute the variables."""
    overlay = _kustomize_overrides(manifest)
    if "components" in overlay and manifest.root.text("spec", "ignoreMissingComponents") == "True":
        overlay["components"] = context.there(overlay["components"], folder)
    content = None if context.kustomized(folder) else _default_kustomization(manifest, folder, context)
    cached = context.flux_builder.build(folder, overlay or None, content, _build_command(manifest, folder))

    build = replace(cached, objects=list(cached.objects), problems=list(cached.problems))
    for field in ("labels", "annotations"):
        pairs = manifest.root.entries("spec", "commonMetadata", field)
        build.objects = [transforms.with_pairs(built, field, pairs) for built in build.objects]
    _substitute(manifest, build, siblings, context)
    return build


def _kustomize_overrides(manifest: Object) -> Overlay:
    """Return the settings that Flux writes into the folder's kustomization before it builds it."""
    overlay = {}
    for flux_key, kustomize_key in WRITTEN.items():
        if node := manifest.root.at("spec", flux_key):
            overlay[kustomize_key] = node
    if strategic := manifest.root.at("spec", "patchesStrategicMerge"):  # Flux has objects here, kustomize has strings
        inline = [Node({"patch": patch}, patch.place) for patch in strategic.items()]
        overlay["patches"] = Node([*manifest.root.items("spec", "patches"), *inline], strategic.place)
    return overlay


def _default_kustomization(manifest: Object, folder: str, context: Context) -> Node:
    """Return the kustomization that Flux generates for a folder that has none.

    It lists all YAML files. A subfolder with its own kustomization is listed as one entry, in place of its files.
    """
    depth = len(PurePath(f"./{manifest.root.text('spec', 'path')}").parts)
    root = os.path.normpath(folder + "/.." * depth)
    ignore = context.ignores.get(_source_ref(manifest), "")
    resources = []

    for path in context.walked(folder):
        if path.endswith(YAML) and not is_ignored(path, root, ignore, context.sources):
            resources.append(_resource_for(path, folder, context))
    return written({"resources": list(dict.fromkeys(resources))}, manifest.place("spec", "path"))


def _resource_for(path: str, folder: str, context: Context) -> str:
    """Return the file's outermost subfolder with a kustomization, or else the file, relative to `folder`."""
    *subfolders, file = trail_of(os.path.relpath(path, folder))
    for subfolder in subfolders:
        if context.kustomized(os.path.normpath(f"{folder}/{subfolder}")):
            return subfolder
    return file


def _substitute(manifest: Object, build: Build, siblings: list[Object], context: Context) -> None:
    """Apply Flux's `postBuild` variables to `build` in place, and add a problem for each that cannot be resolved."""
    sources = [
        (entry, context.referred(entry, manifest, siblings))
        for entry in manifest.root.items("spec", "postBuild", "substituteFrom")
    ]
    variables = Variables(manifest.root, sources)
    if manifest.root.at("spec", "postBuild"):
        build.unfilled = build.objects
        build.supplied = sources
    build.objects = [variables.put_into(built) for built in build.objects]
    build.unresolved = variables.unresolved

    for node in variables.broken:
        text = "`${` starts no valid variable, so Flux fails; write `$${`, or turn substitution off for the object"
        build.problems.append(finding("build", manifest, node.place, text))
    report = finding if any(built.judged for built in build.objects) else warning
    for name, node in variables.unset.items():
        text = f"{name} has no value and no default, so Flux 2.9 and later fail; set it, or write `$${{{name}}}`"
        build.problems.append(report("build", manifest, node.place, text))

    if variables.guessed:
        text = f"{few(sorted(variables.guessed))} may come from {few(variables.unknown)}, which verify does not read"
        place = manifest.place("spec", "postBuild", "substituteFrom")
        command = verify_what(_build_command(manifest, build.folder))
        build.problems.append(warning("unread", manifest, place, text, next=command))


def release(manifest: Object, siblings: list[Object], context: Context) -> Applier:
    """Render a Flux HelmRelease, and return it together with the objects that it would deploy.

    A chart from outside this repository is not rendered, and is only recorded in `context.elsewhere`.
    """
    namespace = manifest.root.text("spec", "targetNamespace") or manifest.namespace
    chart = manifest.root.at("spec", "chart", "spec") or manifest.root.at("spec", "chartRef") or manifest.root
    source = chart.text("sourceRef", "kind"), chart.text("sourceRef", "name")
    is_local = source[0] == "GitRepository" and context.is_ours(context.repositories.get(source, ""))
    folder = context.places.find(chart.text("chart") or ".") if is_local else None

    label = f"HelmRelease {manifest.name}"
    applier = Applier(label, Engine.HELM, builds=[], by=manifest, namespace=namespace, realm=_kubeconfig_name(manifest))
    if folder is None or folder not in context.charts.folders:
        description = f"chart {chart.text('chart') or chart.text('name')}"
        context.elsewhere.append(Elsewhere(manifest, description, chart, _verify_command(manifest), is_chart=True))
        return applier

    context.charts.used.add(folder)
    build = context.charts.build(folder, _helm_release(manifest, namespace, chart, siblings, context))
    values_from = manifest.root.items("spec", "valuesFrom")
    build.supplied = [(entry, context.referred(entry, manifest, siblings)) for entry in values_from]

    for entry in manifest.root.items("spec", "postRenderers"):
        if kustomize := entry.at("kustomize"):
            build = context.flux_builder.transformed(build, kustomize)
    applier.builds = [build]
    return applier


def _helm_release(manifest: Object, namespace: str, chart: Node, siblings: list[Object], context: Context) -> Release:
    """Return the Helm release with its values. Unlike in Argo CD, values files are relative to the repository root."""
    files = [(entry, context.places.file(str(entry.value))) for entry in chart.items("valuesFiles")]
    optional = chart.text("ignoreMissingValuesFiles") == "True"
    texts = context.values(manifest, files, _verify_command(manifest), optional=optional)

    for entry in manifest.root.items("spec", "valuesFrom"):
        source = context.referred(entry, manifest, siblings)
        if entry.text("kind") == "ConfigMap" and source is not None and not entry.text("targetPath"):
            texts.append(source.root.text("data", entry.text("valuesKey") or "values.yaml"))
        else:
            description = f"values of {entry.text('kind')} {entry.text('name')}"
            context.elsewhere.append(Elsewhere(manifest, description, entry, _verify_command(manifest), is_values=True))
    if values := manifest.root.at("spec", "values"):
        texts.append(as_text(values))

    target = manifest.root.text("spec", "targetNamespace")
    name = manifest.root.text("spec", "releaseName") or (f"{target}-{manifest.name}" if target else manifest.name)
    paths = tuple(path for _, path in files if path)
    return Release(name, namespace, values=tuple(filter(None, texts)), at=chart, files=paths)


def _inspect_command(manifest: Object, kind: str, url: str) -> str:
    """Return a shell command with which the user can inspect a Flux source outside this repository.

    For a git source, the command clones it and runs `capi-rollout verify`. For any other source, the command is `flux
    tree`, which lists the Kustomization's objects in the cluster.
    """
    if kind == "GitRepository" and url:
        return f'built=$(mktemp -d) && git clone -- {shell.word(url)} "$built" && capi-rollout verify "$built"'
    namespace = shell.name(manifest.namespace or "flux-system", "NAMESPACE")
    return f"flux --namespace {namespace} tree kustomization {shell.name(manifest.name, 'KUSTOMIZATION')}"


def _build_command(manifest: Object, folder: str) -> str:
    return f"flux build kustomization {shell.name(manifest.name, 'KUSTOMIZATION')} --path {shell.path(folder)}"


def _verify_command(manifest: Object) -> str:
    namespace = shell.name(manifest.namespace, "NAMESPACE")
    name = shell.name(manifest.name, "RELEASE")
    return verify_what(f"helm -n {namespace} get manifest {name}")
