"""Load a GitOps repository into a `Tree`: parse its files, and work out what applies which of them.

A folder that no Argo CD or Flux object refers to may be applied by hand, or may only be a sample. This module decides
which to assume.

`_find_appliers` works in three steps:

1. Build every *root* (a kustomization that no other one includes) and every folder of plain files, as if a person
   applied them. These are the *entry points*.
2. Follow the Argo CD and Flux objects in the entry points to what they apply.
3. Classify the folders and charts that step 2 has not reached. For example, if an Application deploys the pools in
   `clusters/prod`, then `samples/` counts as not deployed. In a repository without Argo CD or Flux, both are deployed.
"""

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from guards.kube.access import ARGO_GROUP, CLUSTER
from guards.shared.groups import group_pairs
from workflows.gitops.appliers import discovery
from workflows.gitops.appliers.argo_cds import find_setting_nodes
from workflows.gitops.appliers.context import RenderContext
from workflows.gitops.appliers.flux import is_kustomization
from workflows.gitops.appliers.model import Applier, Engine
from workflows.gitops.appliers.places import RepoPaths
from workflows.gitops.charts import Charts
from workflows.gitops.kustomize import fallback
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.kustomize.transforms import Identity, object_identity
from workflows.gitops.objects import Object
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.tree import BUILD_OPTIONS_KEY, CLUSTERCTL_VARIABLE, Tree, is_component, may_have_unread_appliers
from workflows.manifests.kustomize import FILE_NAMES
from workflows.manifests.metadata import SYNC_WAVE

_NO_LOAD_RESTRICTIONS = "LoadRestrictionsNone"
"""The option with which kustomize may read files outside a kustomization's folder."""


def load_tree(document_cache: DocumentCache, folder: str, top: str | None, remotes: set[str], helm: str | None) -> Tree:
    """Load the GitOps repository in `folder`, including the files outside that folder that its kustomizations use.

    `top` is the local path of the git repository's root, if known, and `remotes` are its URLs. They serve to find the
    local folder that an Application's source refers to. `helm` is the program that renders charts, if there is one.

    Raises YamlLimitExceeded if the repository exceeds a size limit.
    """
    root = top or folder
    all_files = list(document_cache.file_reader.list_files(folder))
    charts = Charts(all_files, helm, root, document_cache.file_reader)
    templates = {path for path in all_files if charts.is_template(path)}
    files = [path for path in all_files if path not in templates]

    manifest_paths = document_cache.select_manifest_paths(files)
    documents = []
    for path in manifest_paths:
        documents += document_cache.read_documents(path) or []
    kustomize_folders = _kustomization_folders(document_cache, manifest_paths)
    tree = Tree(
        folder=folder,
        paths=manifest_paths,
        documents=documents,
        document_cache=document_cache,
        kustomize_folders=kustomize_folders,
        charts=charts,
        chart_template_paths=templates,
    )

    restricted = _has_load_restrictions(tree)
    kustomize_command = fallback.find_build_command(root)
    context = RenderContext(
        document_cache=document_cache,
        manifest_paths=[path for path in manifest_paths if charts.find_chart_folder(path) is None],
        file_paths=files,
        repo_paths=RepoPaths(folder, manifest_paths, top, remotes),
        kustomize_builder=KustomizeBuilder(document_cache, restricted=restricted, kustomize=kustomize_command),
        flux_builder=KustomizeBuilder(document_cache, restricted=False, kustomize=kustomize_command),
        charts=charts,
        all_objects=tree.raw_objects,
        folder=folder,
    )
    tree.appliers = list(_find_appliers(tree, context))
    tree.external_sources = context.external_sources
    tree.has_known_url = bool(context.remote_urls)
    tree.checked_appliers = tree.appliers
    return tree


def _has_load_restrictions(tree: Tree) -> bool:
    """Return whether a kustomization that no Flux object is known to build may read only the files of its folder.

    Argo CD keeps the restrictions unless its settings lift them. Flux always lifts them, and it can apply any folder
    through a source that is not read, such as an OCI artifact of this repository.
    """
    if any(map(is_kustomization, tree.raw_objects)) and not any(map(_is_application, tree.raw_objects)):
        return False
    build_options = find_setting_nodes(tree.documents, BUILD_OPTIONS_KEY)
    return not any(_NO_LOAD_RESTRICTIONS in str(node.value) for node in build_options)


def _is_application(resource: Object) -> bool:
    return resource.kind.startswith("Application") and resource.group == ARGO_GROUP


def _find_appliers(tree: Tree, context: RenderContext) -> Iterator[Applier]:
    """Yield everything that applies objects: Applications, Kustomizations, HelmReleases and plain folders.

    An unreferenced folder is assumed to be deployed by hand, unless Argo CD or Flux deploys the Clusters or pools
    (control planes and MachineDeployments), and `verify` could read every Argo CD and Flux object.
    """
    roots = _find_root_kustomizations(tree, context)
    plain_files = [path for path in context.manifest_paths if not tree.is_under_kustomization(path)]
    entry_points = _build_manual_appliers(context, roots, plain_files, tree.folder)
    # Step 2 looks up sources and ConfigMaps among these objects, both patched and as written.
    context.all_objects = [*_objects_of(entry_points), *tree.raw_objects]
    gitops_appliers = discovery.find_gitops_appliers(entry_points, context)
    yield from gitops_appliers

    # If Argo CD or Flux deploys only other things, such as workflows, the clusters may still be applied by hand.
    gitops_deploys_clusters = any(
        resource.is_pool or resource.is_kind(CLUSTER) for resource in _objects_of(gitops_appliers)
    )
    only_gitops_deploys = gitops_deploys_clusters and _are_all_references_known(tree, context)
    engine = Engine.FLUX if _has_only_flux(tree) else Engine.UNKNOWN
    for applier in _find_unreferenced(tree, context, gitops_appliers, roots, plain_files):
        yield from _classify_unreferenced(replace(applier, gitops_engine=engine), only_gitops_deploys)

    unreferenced_charts = context.charts.folders - context.charts.used_folders
    installable_charts = sorted(chart for chart in unreferenced_charts if _is_installable(tree, chart))
    if builds := context.charts.build_unused(installable_charts):
        yield Applier("charts", engine, builds, is_deployed=not only_gitops_deploys)


def _are_all_references_known(tree: Tree, context: RenderContext) -> bool:
    """Return whether `verify` knows every folder that an Argo CD or Flux object refers to."""
    return not (context.may_apply_any_folder or may_have_unread_appliers(tree))


def _objects_of(appliers: list[Applier]) -> Iterator[Object]:
    for applier in appliers:
        yield from applier.objects


def _find_unreferenced(
    tree: Tree, context: RenderContext, gitops_appliers: list[Applier], roots: list[str], plain_files: list[str]
) -> list[Applier]:
    """Return the kustomizations among `roots`, and the folders of `plain_files`, that Argo CD and Flux do not read."""
    referenced_files = set()
    referenced_folders = set()
    for applier in gitops_appliers:
        referenced_files |= applier.file_paths
        referenced_folders |= applier.kustomize_folders
    unreferenced_roots = [folder for folder in roots if folder not in referenced_folders]
    unreferenced_files = [path for path in plain_files if path not in referenced_files]
    return _build_manual_appliers(context, unreferenced_roots, unreferenced_files, tree.folder)


def _has_only_flux(tree: Tree) -> bool:
    """Return whether the tree has Flux objects, and no sign of Argo CD: no Application or sync wave."""
    for resource in tree.raw_objects:
        if _is_application(resource) or resource.annotation_node(SYNC_WAVE):
            return False
    return any(".fluxcd." in f".{resource.group}" for resource in tree.raw_objects)


def _is_installable(tree: Tree, chart: str) -> bool:
    """Return whether the chart can be installed. A library chart only provides templates for other charts."""
    metadata = tree.document_cache.read_documents(os.path.normpath(f"{chart}/Chart.yaml")) or []
    return all(document.text("type") != "library" for document in metadata)


def _classify_unreferenced(applier: Applier, only_gitops_deploys: bool) -> Iterator[Applier]:
    """Yield a folder or kustomization that nothing refers to, marked as deployed or not.

    `only_gitops_deploys` is true if Argo CD or Flux deploys the pools, and all their objects could be read.
    An unreferenced folder then normally counts as not deployed.
    """
    if templates := _find_clusterctl_templates(applier):
        yield from _split_off_templates(applier, templates, only_gitops_deploys)
    else:
        # A kustomization with an Application or a Flux Kustomization in it is applied by hand, to bootstrap GitOps.
        build = applier.builds[0]  # a folder or kustomization has exactly one build
        bootstraps = bool(build.kustomize_folders) and any(map(discovery.is_applier, build.objects))
        yield replace(applier, is_deployed=bootstraps or not only_gitops_deploys)


def _find_clusterctl_templates(applier: Applier) -> set[str]:
    """Return the files of a plain folder in which an object's name has a variable, such as ${CLUSTER_NAME}."""
    if not applier.is_plain_folder:
        return set()
    return {resource.file_path for resource in applier.builds[0].objects if CLUSTERCTL_VARIABLE in resource.name}


def _split_off_templates(applier: Applier, templates: set[str], only_gitops_deploys: bool) -> Iterator[Applier]:
    """Yield the folder without its clusterctl templates, and then each template, which never counts as deployed."""
    build = applier.builds[0]
    manifests = []
    objects_by_template: dict[str, list[Object]] = {}
    for resource in build.objects:
        if resource.file_path in templates:
            objects_by_template.setdefault(resource.file_path, []).append(resource)
        else:
            manifests.append(resource)

    without_templates = replace(build, objects=manifests, file_paths=build.file_paths - templates)
    yield replace(applier, builds=[without_templates], is_deployed=not only_gitops_deploys)
    for path, objects in objects_by_template.items():
        template_build = replace(build, objects=objects, file_paths={path})
        yield Applier(f"template {path}", applier.gitops_engine, [template_build], is_deployed=False)


def _kustomization_folders(document_cache: DocumentCache, manifest_paths: list[str]) -> set[str]:
    candidates = {os.path.dirname(path) or "." for path in manifest_paths if os.path.basename(path) in FILE_NAMES}
    return {folder for folder in candidates if document_cache.read_kustomization(folder) is not None}


def _find_root_kustomizations(tree: Tree, context: RenderContext) -> list[str]:
    """Return the folders of the kustomizations that no other kustomization includes."""
    candidates = sorted(folder for folder in tree.kustomize_folders if not is_component(tree.document_cache, folder))
    included = set()
    for folder in candidates:
        included |= context.kustomize_builder.build_without_fallback(folder).kustomize_folders - {folder}

    # If two kustomizations include each other, the one that is built first remains a root and reports the cycle.
    return [folder for folder in candidates if folder not in included]


def _build_manual_appliers(context: RenderContext, roots: list[str], plain_files: list[str], top: str) -> list[Applier]:
    """Build the kustomizations and manifest folders that nothing in the repository refers to.

    A user may apply any of them by hand, so each is returned as a separate source of deployed objects.
    """
    appliers = []
    for root in roots:
        appliers.append(Applier(f"kustomization {root}", Engine.UNKNOWN, [context.kustomize_builder.build(root)]))
    for folder, paths in _group_files(context, plain_files, top).items():
        build = Build(folder, _read_objects(context, paths), file_paths=set(paths))
        appliers.append(Applier(f"folder {folder}", Engine.UNKNOWN, [build], is_plain_folder=True))
    return appliers


def _group_files(context: RenderContext, paths: list[str], top: str) -> dict[str, list[str]]:
    """Split the files into groups that a user may apply together, keyed by folder.

    Normally all files form one group. But two folders that define the same object are assumed to be separate
    installations.

    For example, if `sites/a` and `sites/b` define the same object, there are up to four groups: `sites/a`, `sites/b`,
    the rest of `sites`, and the files outside `sites`.
    """
    by_folder = group_pairs((_first_folder(path, top), path) for path in paths)
    identities = {}
    definition_counts = Counter[Identity]()
    for folder, files in by_folder.items():
        identities[folder] = [object_identity(item) for item in _read_objects(context, files) if item.is_checked_kind]
        definition_counts.update(identities[folder])

    common_files: list[str] = []
    separate_groups: dict[str, list[str]] = {}
    for folder, files in by_folder.items():
        if folder != top and any(definition_counts[key] > 1 for key in identities[folder]):
            separate_groups |= _group_files(context, files, folder)
        else:
            common_files += files
    return {top: common_files, **separate_groups} if common_files else separate_groups


def _first_folder(path: str, top: str) -> str:
    """Return the subfolder of `top` that leads to the file, or `top` if the file is right there."""
    first, slash, _ = os.path.relpath(path, top).partition("/")
    return os.path.normpath(f"{top}/{first}") if slash else top


def _read_objects(context: RenderContext, paths: list[str]) -> list[Object]:
    objects = []
    for path in paths:
        objects += context.document_cache.read_objects(path)
    return objects
