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


def is_kustomization(item: Object) -> bool:
    return item.kind == "Kustomization" and item.group == FLUX


def kustomization(item: Object, around: list[Object], context: Context) -> Applier:
    """Render a Flux Kustomization, and return it together with the objects that it applies.

    `around` holds the objects that are deployed alongside the Kustomization. They are searched for objects that it
    refers to, such as a ConfigMap of variables.
    """
    path = item.root.text("spec", "path") or "."
    builds = _builds(item, path, around, context)
    namespace = item.root.text("spec", "targetNamespace")
    realm = _kubeconfig(item)
    return Applier(f"Kustomization {item.name}", Engine.FLUX, builds, item, namespace, realm)


def _kubeconfig(item: Object) -> str:
    """Return the name of the kubeconfig Secret or ConfigMap, which identifies the target cluster. Empty if none."""
    config = item.root.at("spec", "kubeConfig")
    if config is None:
        return ""
    name = config.text("secretRef", "name") or config.text("configMapRef", "name")
    return f"{item.namespace}/{name}" if name and item.namespace else name


def _source(item: Object) -> tuple[str, str]:
    return item.root.text("spec", "sourceRef", "kind"), item.root.text("spec", "sourceRef", "name")


def _builds(item: Object, path: str, around: list[Object], context: Context) -> list[Build]:
    """Build the folder at a Flux Kustomization's `spec.path`.

    A missing path is an error. A path in another repository is not built, but added to `context.elsewhere`.
    """
    source = _source(item)
    url = context.repositories.get(source, "")
    path_node = item.root.at("spec", "path")
    if path_node and source not in context.pinned and (build := context.gone(item, path_node, url)):
        return [build]
    if _is_ours(item, path, context) and (folder := context.places.find(path)):
        return [_build_folder(item, folder, around, context)]
    description = f"{path} of {' '.join(source).strip() or 'another source'}"
    at = item.root.nearest("spec", "sourceRef")[0]
    context.elsewhere.append(Elsewhere(item, description, at, _inspect_command(item, source[0], url)))
    return []


def _is_ours(item: Object, path: str, context: Context) -> bool:
    """Return whether a Flux Kustomization's source is the repository being verified.

    The source's URL is compared with the git remotes and with the repository's own Flux source. If that is
    inconclusive, the answer is inferred from the Kustomization's path.
    """
    kind, name = source = _source(item)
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
    # Every repository has a root, so only another path of the same source can tell.
    return kind == "GitRepository" and any(_leads_here(other, source, context) for other in context.known)


def _leads_here(other: Object, source: tuple[str, str], context: Context) -> bool:
    """Return whether `other` is a Flux Kustomization that uses `source` and whose path exists in this repository."""
    path = os.path.normpath(other.root.text("spec", "path") or ".")
    return (
        is_kustomization(other) and _source(other) == source and path != "." and context.places.find(path) is not None
    )


def _build_folder(item: Object, folder: str, around: list[Object], context: Context) -> Build:
    overlay = _overlay(item)
    if "components" in overlay and item.root.text("spec", "ignoreMissingComponents") == "True":
        overlay["components"] = context.there(overlay["components"], folder)
    content = None if context.kustomized(folder) else _default_kustomization(item, folder, context)
    cached = context.flux_builder.build(folder, overlay or None, content, _build_command(item, folder))
    build = replace(cached, objects=list(cached.objects), problems=list(cached.problems))
    for field in ("labels", "annotations"):
        pairs = item.root.entries("spec", "commonMetadata", field)
        build.objects = [transforms.with_pairs(built, field, pairs) for built in build.objects]
    _substitute(item, build, around, context)
    return build


def _overlay(item: Object) -> Overlay:
    """Return the settings that Flux writes into the folder's kustomization before it builds it."""
    overlay = {}
    for flux_key, kustomize_key in WRITTEN.items():
        if node := item.root.at("spec", flux_key):
            overlay[kustomize_key] = node
    if strategic := item.root.at("spec", "patchesStrategicMerge"):  # Flux has objects here, kustomize has strings
        inline = [Node({"patch": patch}, patch.place) for patch in strategic.items()]
        overlay["patches"] = Node([*item.root.items("spec", "patches"), *inline], strategic.place)
    return overlay


def _default_kustomization(item: Object, folder: str, context: Context) -> Node:
    """Return the kustomization that Flux generates for a folder that has none.

    It lists all YAML files. A subfolder with its own kustomization is listed as one entry, in place of its files.
    """
    depth = len(PurePath(f"./{item.root.text('spec', 'path')}").parts)
    root = os.path.normpath(folder + "/.." * depth)
    ignore = context.ignores.get(_source(item), "")
    resources = []
    for path in context.walked(folder):
        if path.endswith(YAML) and not is_ignored(path, root, ignore, context.sources):
            resources.append(_resource_for(path, folder, context))
    return written({"resources": list(dict.fromkeys(resources))}, item.place("spec", "path"))


def _resource_for(path: str, folder: str, context: Context) -> str:
    """Return the file's outermost subfolder with a kustomization, or else the file, relative to `folder`."""
    *subfolders, file = trail_of(os.path.relpath(path, folder))
    for subfolder in subfolders:
        if context.kustomized(os.path.normpath(f"{folder}/{subfolder}")):
            return subfolder
    return file


def _substitute(item: Object, build: Build, around: list[Object], context: Context) -> None:
    """Apply Flux's `postBuild` variables to `build` in place, and add a problem for each that cannot be resolved."""
    sources = [
        (entry, context.referred(entry, item, around))
        for entry in item.root.items("spec", "postBuild", "substituteFrom")
    ]
    variables = Variables(item.root, sources)
    if item.root.at("spec", "postBuild"):
        build.unfilled = build.objects
        build.supplied = sources
    build.objects = [variables.put_into(built) for built in build.objects]
    build.unresolved = variables.unresolved
    for node in variables.broken:
        text = "`${` starts no valid variable, so Flux fails; write `$${`, or turn substitution off for the object"
        build.problems.append(finding("build", item, node.place, text))
    report = finding if any(built.judged for built in build.objects) else warning
    for name, node in variables.unset.items():
        text = f"{name} has no value and no default, so Flux 2.9 and later fail; set it, or write `$${{{name}}}`"
        build.problems.append(report("build", item, node.place, text))
    if variables.guessed:
        text = f"{few(sorted(variables.guessed))} may come from {few(variables.unknown)}, which verify does not read"
        place = item.place("spec", "postBuild", "substituteFrom")
        build.problems.append(
            warning("unread", item, place, text, next=verify_what(_build_command(item, build.folder)))
        )


def release(item: Object, around: list[Object], context: Context) -> Applier:
    """Render a Flux HelmRelease, and return it together with the objects that it would deploy.

    A chart from outside this repository is not rendered, and is only recorded in `context.elsewhere`.
    """
    namespace = item.root.text("spec", "targetNamespace") or item.namespace
    chart = item.root.at("spec", "chart", "spec") or item.root.at("spec", "chartRef") or item.root
    source = chart.text("sourceRef", "kind"), chart.text("sourceRef", "name")
    is_local = source[0] == "GitRepository" and context.is_ours(context.repositories.get(source, ""))
    folder = context.places.find(chart.text("chart") or ".") if is_local else None
    applier = Applier(f"HelmRelease {item.name}", Engine.HELM, [], item, namespace, _kubeconfig(item))
    if folder is None or folder not in context.charts.folders:
        description = f"chart {chart.text('chart') or chart.text('name')}"
        context.elsewhere.append(Elsewhere(item, description, chart, _verify_command(item), is_chart=True))
        return applier
    context.charts.used.add(folder)
    build = context.charts.build(folder, _release(item, namespace, chart, around, context))
    build.supplied = [(entry, context.referred(entry, item, around)) for entry in item.root.items("spec", "valuesFrom")]
    for entry in item.root.items("spec", "postRenderers"):
        if kustomize := entry.at("kustomize"):
            build = context.flux_builder.transformed(build, kustomize)
    applier.builds = [build]
    return applier


def _release(item: Object, namespace: str, chart: Node, around: list[Object], context: Context) -> Release:
    """Return the Helm release with its values. Unlike in Argo CD, values files are relative to the repository root."""
    files = [(entry, context.places.file(str(entry.value))) for entry in chart.items("valuesFiles")]
    texts = context.values(
        item, files, _verify_command(item), optional=chart.text("ignoreMissingValuesFiles") == "True"
    )
    for entry in item.root.items("spec", "valuesFrom"):
        source = context.referred(entry, item, around)
        if entry.text("kind") == "ConfigMap" and source is not None and not entry.text("targetPath"):
            texts.append(source.root.text("data", entry.text("valuesKey") or "values.yaml"))
        else:
            description = f"values of {entry.text('kind')} {entry.text('name')}"
            context.elsewhere.append(Elsewhere(item, description, entry, _verify_command(item), is_values=True))
    if values := item.root.at("spec", "values"):
        texts.append(as_text(values))
    target = item.root.text("spec", "targetNamespace")
    name = item.root.text("spec", "releaseName") or (f"{target}-{item.name}" if target else item.name)
    return Release(name, namespace, tuple(filter(None, texts)), chart, files=tuple(path for _, path in files if path))


def _inspect_command(item: Object, kind: str, url: str) -> str:
    """Return a shell command with which the user can inspect a Flux source outside this repository.

    For a git source, the command clones it and runs `capi-rollout verify`. For any other source, the command is `flux
    tree`, which lists the Kustomization's objects in the cluster.
    """
    if kind == "GitRepository" and url:
        return f'built=$(mktemp -d) && git clone -- {shell.word(url)} "$built" && capi-rollout verify "$built"'
    namespace = shell.name(item.namespace or "flux-system", "NAMESPACE")
    return f"flux --namespace {namespace} tree kustomization {shell.name(item.name, 'KUSTOMIZATION')}"


def _build_command(item: Object, folder: str) -> str:
    return f"flux build kustomization {shell.name(item.name, 'KUSTOMIZATION')} --path {shell.path(folder)}"


def _verify_command(item: Object) -> str:
    namespace = shell.name(item.namespace, "NAMESPACE")
    name = shell.name(item.name, "RELEASE")
    return verify_what(f"helm -n {namespace} get manifest {name}")
