"""Work out which objects a Flux Kustomization applies, without a cluster.

A Kustomization names a source, such as a GitRepository, and a path in it. If the source is the repository being
verified, that folder is built. Any other source is only recorded, with a command to inspect it.
"""

from workflows.verify import shell
from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.flux_build import build_folder
from workflows.verify.appliers.flux_sources import read_source_ref, uses_this_repository
from workflows.verify.appliers.model import Applier, Engine, ExternalSource
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object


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


def _build_path(manifest: Object, path: str, siblings: list[Object], context: RenderContext) -> list[Build]:
    """Build the folder at a Flux Kustomization's `spec.path`.

    A missing path is an error. A path in another repository is not built, but added to `context.external_sources`.
    """
    source = read_source_ref(manifest)
    url = context.source_urls.get(source, "")
    path_node = manifest.root.at("spec", "path")
    if path_node and source not in context.pinned_source_keys:  # a pinned revision may have a path that this one lacks
        failed_build = context.report_missing_path(manifest, path_node, url)
        if failed_build:
            return [failed_build]

    if uses_this_repository(manifest, path, context) and (folder := context.repo_paths.find_folder(path)):
        return [build_folder(manifest, folder, siblings, context)]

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
