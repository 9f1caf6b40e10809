"""The exported files with a cluster's pools: their objects, and how two versions of them differ.

`verify` uses this module too, so it must not import Hera, which takes a second to load.
"""

from pathlib import PurePosixPath

from guards.core.wording.phrases import join_truncated
from guards.kube.capi.control_planes.talos import TALOS, TalosAdapter
from workflows.exporter.checksums import Pools, group_by_pool
from workflows.manifests.cluster import machine_deployment, talos_config_template, talos_control_plane
from workflows.manifests.metadata import Manifest
from workflows.site import Cluster, Site
from workflows.yamls.header import TEMPLATE_PATH

WORKER_CONFIG_FILE = "talos-config-template.yaml"
_WORKER_POOL_FILE = "machine-deployment.yaml"
CONTROL_PLANE_FILE = "talos-control-plane.yaml"
CLUSTER_FILES = (WORKER_CONFIG_FILE, _WORKER_POOL_FILE, CONTROL_PLANE_FILE)
_PATCHES = "strategicPatches"

_Fields = dict[tuple[str, ...], object]  # the values of an object that are no mappings, by their path


def build_cluster_files(site: Site, cluster: Cluster) -> dict[str, list[Manifest]]:
    """Return the documents of each file, by its path below overlay/management. Empty without `overlay`."""
    if not (cluster.overlay and cluster.control_plane):
        return {}
    adapter = site.adapter_of(cluster)
    talos = adapter if isinstance(adapter, TalosAdapter) else TALOS
    documents_by_name = {
        WORKER_CONFIG_FILE: [talos_config_template(cluster, pool, talos) for pool in cluster.workers],
        _WORKER_POOL_FILE: [machine_deployment(cluster, pool) for pool in cluster.workers],
        CONTROL_PLANE_FILE: [talos_control_plane(cluster, cluster.control_plane, talos)],
    }
    return {f"{cluster.overlay}/{name}": documents_by_name[name] for name in cluster_file_names(cluster)}


def cluster_file_names(cluster: Cluster) -> tuple[str, ...]:
    return CLUSTER_FILES if cluster.workers else (CONTROL_PLANE_FILE,)


def build_pool_files(site: Site) -> dict[PurePosixPath, Pools]:
    """Return the objects of all files with pools, by their path relative to the config file."""
    files = (file for cluster in site.clusters for file in build_cluster_files(site, cluster).items())
    return {TEMPLATE_PATH.parents[1] / path: group_by_pool(documents) for path, documents in files}


def describe_difference(pool: str, old: Pools, new: Pools) -> str:
    """Say what the export would do to the pool. Patches can hold secrets, so they are not quoted."""
    if pool not in old:
        return "would be added again"
    if pool not in new or len(old[pool]) > 1:
        return "would lose an object"
    differences = []
    for path, (before, after) in _differing_fields(pool, old, new).items():
        values = "" if _PATCHES in path else f" ({before} → {after})"
        differences.append(".".join(path) + values)
    return f"would change in {join_truncated(differences)}"


def _differing_fields(pool: str, old: Pools, new: Pools) -> dict[tuple[str, ...], tuple[object, object]]:
    before, after = _flatten(old[pool][-1]), _flatten(new[pool][-1])
    values = {path: (before.get(path, "absent"), after.get(path, "absent")) for path in before | after}
    return {path: pair for path, pair in values.items() if pair[0] != pair[1]}


def _flatten(value: object, path: tuple[str, ...] = ()) -> _Fields:
    if not isinstance(value, dict) or not value:
        return {path: value}
    fields: _Fields = {}
    for key, child in value.items():
        fields |= _flatten(child, (*path, str(key)))
    return fields
