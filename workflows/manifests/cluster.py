"""Generate one cluster's manifests: TalosConfigTemplates, MachineDeployments and the TalosControlPlane.

Argo CD sync waves apply the workers' objects first and the TalosControlPlane last, because its update starts the run.
The rollout strategies suit a cluster without a spare machine: they replace one machine at a time, and delete the old
one first.
"""

import hashlib
import json

from guards.kube.access import BOOTSTRAP_GROUP, MACHINE_DEPLOYMENT, TALOS_CONFIG_TEMPLATE, Kind
from guards.kube.capi.control_planes.talos import TALOS, TalosAdapter
from guards.shared.naming import CLUSTER_LABEL
from workflows.manifests.metadata import SYNC_WAVE, Manifest, build_manifest
from workflows.site import Cluster, ControlPlane, Pool

DEPLOYMENT_LABEL = "cluster.x-k8s.io/deployment-name"
_ARGOCD_PREFIX = "argocd.argoproj.io"
_NAME_HASH_CHARS = 8


def talos_config_template(cluster: Cluster, pool: Pool, adapter: TalosAdapter = TALOS) -> Manifest:
    """Return a worker pool's TalosConfigTemplate, in sync wave -2.

    It is immutable, so its name includes a content hash, and old ones are not pruned because MachineSets may refer to
    them.
    """
    return build_manifest(
        _api_version(adapter.bootstrap_template),
        TALOS_CONFIG_TEMPLATE.name,
        _metadata(
            cluster,
            _config_name(pool),
            wave="-2",
            annotations={
                f"{_ARGOCD_PREFIX}/sync-options": "Prune=false",
                f"{_ARGOCD_PREFIX}/compare-options": "IgnoreExtraneous",
            },
        ),
        spec={"template": {"spec": _config("worker", pool)}},
    )


def machine_deployment(cluster: Cluster, pool: Pool) -> Manifest:
    """Return a worker pool's MachineDeployment, in sync wave -1."""
    labels = {CLUSTER_LABEL: cluster.name, DEPLOYMENT_LABEL: pool.name}
    return build_manifest(
        _api_version(MACHINE_DEPLOYMENT),
        MACHINE_DEPLOYMENT.name,
        _metadata(cluster, pool.name, wave="-1"),
        spec={
            "clusterName": cluster.name,
            "replicas": pool.replicas,
            "selector": {"matchLabels": dict(labels)},
            "rollout": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "clusterName": cluster.name,
                    "version": pool.version,
                    "bootstrap": {
                        "configRef": {
                            "apiGroup": BOOTSTRAP_GROUP,
                            "kind": TALOS_CONFIG_TEMPLATE.name,
                            "name": _config_name(pool),
                        }
                    },
                    "infrastructureRef": {
                        "apiGroup": cluster.infrastructure[0].group,
                        "kind": cluster.infrastructure[0].templates,
                        "name": pool.machine_template,
                    },
                },
            },
        },
    )


def talos_control_plane(cluster: Cluster, pool: ControlPlane, adapter: TalosAdapter = TALOS) -> Manifest:
    """Return the TalosControlPlane manifest.

    Its sync wave (0) comes after the workers', because changing it starts the run.
    """
    return build_manifest(
        _api_version(adapter.kind),
        adapter.kind.name,
        _metadata(cluster, pool.name, wave="0"),
        spec={
            "replicas": pool.replicas,
            "version": pool.version,
            "rolloutStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0}},
            **_infrastructure_reference(cluster, pool, adapter),
            "controlPlaneConfig": {"controlplane": _config("controlplane", pool)},
        },
    )


def _infrastructure_reference(cluster: Cluster, pool: ControlPlane, adapter: TalosAdapter) -> Manifest:
    """Return the part of a TalosControlPlane's spec that refers to its infrastructure machine template.

    The Talos providers differ in the fields of this reference and in its path, and `adapter` supplies both.
    """
    provider = cluster.infrastructure[0]
    reference: Manifest
    if "apiVersion" in adapter.required_reference_fields:
        reference = {
            "apiVersion": f"{provider.group}/{provider.version}",
            "kind": provider.templates,
            "name": pool.machine_template,
            "namespace": cluster.namespace,
        }
    else:
        reference = {"apiGroup": provider.group, "kind": provider.templates, "name": pool.machine_template}

    # Nest the reference under each key of its path below `spec`.
    for key in reversed(adapter.infrastructure_path[1:]):
        reference = {key: reference}
    return reference


def _api_version(kind: Kind) -> str:
    return f"{kind.group}/{kind.versions[0]}"


def _metadata(cluster: Cluster, name: str, wave: str, annotations: dict[str, str] | None = None) -> Manifest:
    return {
        "name": name,
        "namespace": cluster.namespace,
        "labels": {CLUSTER_LABEL: cluster.name},
        "annotations": {SYNC_WAVE: wave, **(annotations or {})},
    }


def _config(generate_type: str, pool: Pool) -> Manifest:
    """Return a pool's Talos configuration. `generate_type` is `worker` or `controlplane`."""
    config: Manifest = {"generateType": generate_type, "talosVersion": pool.talos_version}
    if pool.strategic_patches:
        config["strategicPatches"] = list(pool.strategic_patches)
    if pool.image_factory and pool.image_factory.spec:
        config["imageFactory"] = pool.image_factory.spec
    return config


def _config_name(pool: Pool) -> str:
    """Return the TalosConfigTemplate's name, which ends in a hash of its content.

    The hash omits the API version. Otherwise a switch to another Talos provider would change the name and replace the
    machines.
    """
    content = json.dumps(_config("worker", pool), sort_keys=True).encode()
    digest = hashlib.sha256(content).hexdigest()
    return f"{pool.name}-{digest[:_NAME_HASH_CHARS]}"
