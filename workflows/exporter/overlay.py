"""Rendering of all exported files as text. The same config always produces the same bytes.

The files go into these folders below overlay/management:

    argo-workflows/  the WorkflowTemplates
    capi-rollout/    RBAC, the gate, settings, triggers and monitoring
    argo-cd/         patches with health checks and sync windows
    OVERLAY/         the pools of one cluster, if it sets `overlay`

`render_overlay` returns the files that every `export` overwrites. They include the kustomizations of capi-rollout and
argo-cd. The other kustomizations belong to the user: `export` writes them once, from `render_initial_kustomizations`.
After that it finds them by `kustomization_paths`, and reports what they lack compared with `required_kustomizations`.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter
from pathlib import PurePosixPath

from workflows import template
from workflows.exporter.checksums import format_checksums, group_by_pool
from workflows.exporter.pool_files import CLUSTER_FILES, build_cluster_files, cluster_file_names
from workflows.manifests import argocd, backstop, kustomize, monitoring, rbac, settings, sizes
from workflows.manifests.admission import health, objects
from workflows.manifests.argo.template_text import format_workflow_template
from workflows.manifests.hooks import templates as hooks
from workflows.manifests.metadata import Manifest
from workflows.sensor import trigger
from workflows.site import RESERVED_OVERLAYS, Site, SiteError
from workflows.site.model import as_exportable_site
from workflows.yamls import plain as yamls
from workflows.yamls.header import GENERATED_HEADER, TEMPLATE_PATH

OVERLAY_ROOT = PurePosixPath("overlay/management")
BUNDLE_FOLDER = PurePosixPath("overlay/install")
"""The folder of the kustomization that installs everything with one `kubectl apply -k`.

It is outside overlay/management, so that a GitOps tool that scans that folder does not apply the same objects twice.
"""

_USER_OWNED_HEADER = "# Yours: `capi-rollout export` wrote it once, and from now on only says what it lacks.\n"

TEMPLATE_FILE = TEMPLATE_PATH.name
DRILL_FILE = "capi-rollout-drill-workflowtemplate.yaml"
BACKSTOP_TEMPLATE_FILE = "capi-rollout-backstop-workflowtemplate.yaml"
_MONITORING_FILES = {
    "PrometheusRule": "prometheus-rule-capi-rollout.yaml",
    "ConfigMap": "grafana-dashboard-capi-rollout.yaml",
}
_BACKSTOP_FILE = "cron-workflow-capi-rollout.yaml"
SETTINGS_FILE = "cluster-settings.yaml"
_TRIGGER_FILES = {
    "EventBus": "event-bus-capi-rollout.yaml",
    "Sensor": "sensor-capi-rollout.yaml",
    "EventSource": "event-source-capi-rollout.yaml",
}
KUSTOMIZATION_FILE = kustomize.FILE_NAMES[0]
_HEALTH_FILE = "argocd-cm-health.yaml"
_WINDOWS_FILE = "sync-windows.yaml"
FULLY_GENERATED_FOLDERS = ("capi-rollout", "argo-cd")
"""The exported folders whose kustomization file is overwritten by every `export`. Users have no reason to edit it."""

_File = tuple[str, list[Manifest]]  # a path below `OVERLAY_ROOT`, and the documents of that file


def render_overlay(site: Site) -> dict[PurePosixPath, str]:
    """Return the text of every file that `export` overwrites, keyed by its path in the repository.

    Raises SiteError if a generated Kubernetes object is too large.
    """
    files = {OVERLAY_ROOT / path: documents for path, documents in _build_files(site)}
    if site.bundle:
        bundle = kustomize.bundle_kustomization("../management/argo-workflows", "../management/capi-rollout")
        files[BUNDLE_FOLDER / KUSTOMIZATION_FILE] = [bundle]
    return {path: _render_file(path, documents) for path, documents in files.items()}


def installation_manifests(site: Site) -> list[Manifest]:
    """Return the orchestrator's own objects, in the order in which they are applied."""
    files = [*_argo_workflows_files(site), *_capi_rollout_files(site)]
    applied = [documents for path, documents in files if not path.endswith(kustomize.SECRET_GENERATOR_FILE)]
    return [each for documents in applied for each in documents if "metadata" in each]  # kustomize's own have none


def _render_file(path: PurePosixPath, documents: list[Manifest]) -> str:
    texts = []
    for document in documents:
        if document.get("kind") == "WorkflowTemplate":
            texts.append(format_workflow_template(document))
        else:
            texts.append(yamls.dump(document))
    checksums = format_checksums(group_by_pool(documents)) if path.name in CLUSTER_FILES else ""
    return GENERATED_HEADER + "---\n".join(texts) + checksums


def required_kustomizations(site: Site) -> dict[PurePosixPath, Manifest]:
    """Return the required content of each folder's kustomization, by path, whether it is generated or the user's."""
    rollout_files = dict(_capi_rollout_files(site))
    by_folder = _build_kustomizations(site, rollout_files)
    return {_kustomization_path(folder): content for folder, content in by_folder}


def kustomization_paths(site: Site) -> list[PurePosixPath]:
    """Return the path of each overlay folder's kustomization file, without the cost of building any manifests."""
    cluster_folders = [cluster.overlay for cluster in site.clusters if cluster.overlay]
    return [_kustomization_path(folder) for folder in ("argo-workflows", "capi-rollout", *cluster_folders, "argo-cd")]


def render_initial_kustomizations(site: Site) -> dict[PurePosixPath, str]:
    """Return the initial text, by path, of the kustomizations that `export` writes once and the user then maintains.

    One of them pins the container image, which Renovate updates. Each of the others lists the user's own files for a
    cluster.
    """
    by_folder = [("argo-workflows", _argo_kustomization(site)), *_cluster_kustomizations(site)]
    return {_kustomization_path(folder): _USER_OWNED_HEADER + yamls.dump(content) for folder, content in by_folder}


def exported_folders(site: Site) -> tuple[PurePosixPath, ...]:
    folders = [OVERLAY_ROOT / name for name in RESERVED_OVERLAYS]
    folders += [OVERLAY_ROOT / cluster.overlay for cluster in site.clusters if cluster.overlay]
    return (*folders, BUNDLE_FOLDER)


def _build_files(site: Site) -> Iterator[_File]:
    rollout_files = dict(_capi_rollout_files(site))
    installation = [*_argo_workflows_files(site), *rollout_files.items()]
    _check_sizes(installation)
    yield from installation

    for cluster in site.clusters:
        yield from build_cluster_files(site, cluster).items()

    yield f"argo-cd/{_HEALTH_FILE}", [argocd.health_patch(health.build_health_checks(site))]
    if site.windows:
        yield f"argo-cd/{_WINDOWS_FILE}", [argocd.sync_windows_patch(site.windows)]

    for folder, content in _build_kustomizations(site, rollout_files):
        if folder in FULLY_GENERATED_FOLDERS:
            yield f"{folder}/{KUSTOMIZATION_FILE}", [content]


def _check_sizes(files: Iterable[_File]) -> None:
    """Raise SiteError if a Kubernetes object is too large. `patch_checks` does that for the pools."""
    errors = []
    for path, documents in files:
        for document in documents:
            if "kind" not in document:  # a configuration file of kustomize
                continue
            if excess := sizes.describe_exceeded_limit(document):
                errors.append(f"{OVERLAY_ROOT / path}: {document['kind']} {document['metadata']['name']} {excess}")

    if errors:
        subject = "1 object is" if len(errors) == 1 else f"{len(errors)} objects are"
        heading = f"{subject} too large. Nothing was written."
        advice = "Next: shorten its settings, or split the clusters into two installations (docs/configuration.md)"
        raise SiteError("\n  ".join([heading, *errors]) + f"\n{advice}")


def _argo_workflows_files(site: Site) -> Iterator[_File]:
    """Yield the WorkflowTemplates, and the files that configure kustomize for them."""
    folder = "argo-workflows"
    hook_templates = hooks.build_templates(as_exportable_site(site))
    yield f"{folder}/{TEMPLATE_FILE}", [template.build_run_template(site, hook_templates)]
    yield f"{folder}/{DRILL_FILE}", [template.build_drill_template(site, hook_templates)]
    if site.backstop_mode:
        yield f"{folder}/{BACKSTOP_TEMPLATE_FILE}", backstop.exported_templates(site)
    yield f"{folder}/{kustomize.CONFIGURATION_FILE}", [kustomize.transformer_config(site)]
    if site.secrets:
        yield f"{folder}/{kustomize.SECRET_GENERATOR_FILE}", [kustomize.secret_generator(site)]


def _capi_rollout_files(site: Site) -> Iterator[_File]:
    """Yield what runs need around them: RBAC, the gate, settings, triggers and monitoring."""
    yield "capi-rollout/rbac.yaml", rbac.build_manifests(site)
    for name, documents in objects.build_gate_files(site).items():
        yield f"capi-rollout/{name}", documents
    if semaphore := settings.semaphore_manifests(site):
        yield "capi-rollout/semaphore.yaml", semaphore
    if config_maps := settings.config_maps(site):
        yield f"capi-rollout/{SETTINGS_FILE}", config_maps

    yield from _files_by_kind(_TRIGGER_FILES, trigger(site))
    if site.backstop_mode:
        yield f"capi-rollout/{_BACKSTOP_FILE}", [backstop.cron_workflow(site)]
    if site.monitoring:
        yield from _files_by_kind(_MONITORING_FILES, monitoring.build_manifests(site))


def _files_by_kind(file_name_by_kind: dict[str, str], documents: Iterable[Manifest]) -> Iterator[_File]:
    """Yield one file for each kind of document. Documents of the same kind must be adjacent."""
    for kind, group in groupby(documents, itemgetter("kind")):
        yield f"capi-rollout/{file_name_by_kind[kind]}", list(group)


def _build_kustomizations(site: Site, rollout_files: Iterable[str]) -> Iterator[tuple[str, Manifest]]:
    """Yield the name and the kustomization of each exported overlay folder.

    `rollout_files` lists the files of the capi-rollout folder. It is an argument because generating those files again
    would be slow for many clusters.
    """
    yield "argo-workflows", _argo_kustomization(site)
    resources = (PurePosixPath(path).name for path in rollout_files)
    yield "capi-rollout", kustomize.kustomization(*resources)
    yield from _cluster_kustomizations(site)
    yield "argo-cd", kustomize.patch_component(_HEALTH_FILE)


def _argo_kustomization(site: Site) -> Manifest:
    templates = [TEMPLATE_FILE]
    if site.backstop_mode:
        templates.append(BACKSTOP_TEMPLATE_FILE)
    return kustomize.template_kustomization(site, *templates, DRILL_FILE)


def _cluster_kustomizations(site: Site) -> Iterator[tuple[str, Manifest]]:
    for cluster in site.clusters:
        if cluster.overlay:
            yield cluster.overlay, kustomize.kustomization(*cluster_file_names(cluster))


def _kustomization_path(folder: str) -> PurePosixPath:
    return OVERLAY_ROOT / folder / KUSTOMIZATION_FILE
