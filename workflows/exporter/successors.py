"""Give the rules of `guards.judge` the pools that `export` is about to write.

Those rules decide whether a new machine would work, from its versions, images and Talos configuration. Their input is a
`Successor`: the specs from which the pool's next machine will be made, as YAML nodes with a file and a line.
"""

from collections.abc import Sequence
from dataclasses import replace

from guards.judge.successor import Capabilities, ConfigObject, Successor, parse_patch_text
from guards.kube.capi.control_planes.talos import TALOS, TalosAdapter
from guards.shared.located import SourceLocation, YamlNode, to_node
from workflows.manifests import cluster as manifests
from workflows.site import Cluster, ControlPlane, Pool, Site
from workflows.site.patches import PatchSource

_CONFIG_FILE_LOCATION = SourceLocation("", 0)
"""The location of a key of the config file. Only patches keep their lines, so findings name the pool instead."""


class _UserPatches:
    """A pool's patches as they were read, so that a finding names the user's file and line."""

    def __init__(self, patches: Sequence[PatchSource]) -> None:
        self._patches = patches
        self.nodes = [YamlNode(patch.text, patch.place) for patch in patches]

    def parse_documents(self, node: YamlNode) -> list[YamlNode]:
        """Return the YAML documents in a node's text. Those of `nodes` were already parsed, with their lines."""
        for patch_node, patch in zip(self.nodes, self._patches, strict=True):
            if patch_node is node:
                return list(patch.documents)
        return parse_patch_text(node)


def build_successor(
    site: Site, cluster: Cluster, pool: Pool, patches: Sequence[PatchSource], capabilities: Capabilities
) -> Successor:
    """Describe a pool's next machine, from the manifests that are exported for the pool.

    `capabilities` holds the tools that the rules may use, such as talosctl.
    """
    adapter = site.adapter_of(cluster)
    talos = adapter if isinstance(adapter, TalosAdapter) else TALOS
    if isinstance(pool, ControlPlane):
        pool_manifest = manifests.talos_control_plane(cluster, pool, talos)
        bootstrap_manifest = pool_manifest  # a TalosControlPlane contains its own Talos configuration
        config_path = talos.config_path
    else:
        pool_manifest = manifests.machine_deployment(cluster, pool)
        bootstrap_manifest = manifests.talos_config_template(cluster, pool, talos)
        config_path = ("spec", "template", "spec")

    user_patches = _UserPatches(patches)
    config_spec = dict(to_node(bootstrap_manifest, _CONFIG_FILE_LOCATION).entries(*config_path))
    if patches:
        config_spec["strategicPatches"] = YamlNode(user_patches.nodes, _CONFIG_FILE_LOCATION)

    pool_spec = to_node(pool_manifest["spec"], _CONFIG_FILE_LOCATION)
    bootstrap_spec = YamlNode(config_spec, _CONFIG_FILE_LOCATION)
    is_control_plane = isinstance(pool, ControlPlane)
    successor = Successor(
        pool=ConfigObject(pool_manifest["kind"], pool.name, pool_spec),
        is_control_plane=is_control_plane,
        version=YamlNode(pool.version, _CONFIG_FILE_LOCATION),
        bootstrap_kind=talos.bootstrap.name,
        bootstrap=ConfigObject(bootstrap_manifest["kind"], bootstrap_manifest["metadata"]["name"], bootstrap_spec),
        infrastructure_kind=cluster.infrastructure[0].templates,
        capabilities=replace(capabilities, parse_documents=user_patches.parse_documents),
    )
    if is_control_plane or cluster.control_plane is None:
        return successor

    # Some rules compare a worker with its control plane, for example their Kubernetes versions.
    control_plane = build_successor(site, cluster, cluster.control_plane, patches=(), capabilities=capabilities)
    return replace(successor, control_plane=control_plane)
