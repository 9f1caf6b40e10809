"""Give the rules of `guards.judge` the pools that `export` is about to write."""

from collections.abc import Sequence
from dataclasses import replace

from guards.judge.successor import Means, Part, Successor, parsed
from guards.kube.capi.control_planes.talos import TALOS, Talos
from workflows.manifests import cluster as manifests
from workflows.site import Cluster, ControlPlane, Pool, Site
from workflows.site.patch_source import PatchSource
from workflows.yamls.located import Node, Place, written

CONFIG_FILE = Place("", 0)
"""The location of a key of the config file. Only patches keep their lines, so findings name the pool instead."""


def successor_of(site: Site, cluster: Cluster, pool: Pool, patches: Sequence[PatchSource], means: Means) -> Successor:
    """Return a pool's next machine, from the manifests that are exported for it."""
    adapter = found if isinstance(found := site.adapter_of(cluster), Talos) else TALOS
    is_control_plane = isinstance(pool, ControlPlane)
    if isinstance(pool, ControlPlane):
        own = config = manifests.talos_control_plane(cluster, pool, adapter)
        path = adapter.config_path
    else:
        own, config = (
            manifests.machine_deployment(cluster, pool),
            manifests.talos_config_template(cluster, pool, adapter),
        )
        path = "spec", "template", "spec"
    texts = [Node(each.text, each.place) for each in patches]
    documents = {id(text): list(each.documents) for text, each in zip(texts, patches, strict=True)}
    spec = written(config, CONFIG_FILE).entries(*path) | (
        {"strategicPatches": Node(texts, CONFIG_FILE)} if texts else {}
    )
    successor = Successor(
        Part(own["kind"], pool.name, written(own["spec"], CONFIG_FILE)),
        is_control_plane,
        Node(pool.version, CONFIG_FILE),
        adapter.bootstrap.name,
        Part(config["kind"], config["metadata"]["name"], Node(spec, CONFIG_FILE)),
        cluster.infrastructure[0].templates,
        provider=adapter.provider,
        means=replace(means, documents=lambda text: documents[id(text)] if id(text) in documents else parsed(text)),
    )
    if is_control_plane or cluster.control_plane is None:
        return successor
    above = successor_of(site, cluster, cluster.control_plane, (), means)
    return replace(successor, control_plane=above)
