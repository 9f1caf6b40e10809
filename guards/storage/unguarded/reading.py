"""Read what the decision needs from a workload cluster."""

from collections.abc import Set

from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotServed
from guards.kube.fields import flag, text
from guards.storage.rook.objects import CEPH_CLUSTER
from guards.storage.unguarded.decision import BoundVolume, Policy, Unguarded, unguarded
from guards.storage.unguarded.drivers import backend_of, is_ceph
from guards.storage.volumes import NODE, VOLUME, ephemeral_claims, nodes_by_volume, read_node, read_volume


def read_unguarded(reader: Client, policy: Policy, covered: Set[str] = frozenset()) -> Unguarded:
    """Return the volumes that nothing accounts for; see `unguarded`. Raises KubeError."""
    volumes = _bound_volumes(reader)
    result = unguarded(volumes, policy, covered)
    if result == Unguarded():  # saves the list of all claims, for which a large cluster may not have the time
        return result
    ephemeral = ephemeral_claims(reader)
    return unguarded([bound for bound in volumes if bound.volume.claim_uid not in ephemeral], policy, covered)


def _bound_volumes(reader: Client) -> list[BoundVolume]:
    volumes = [volume for volume in reader.list(VOLUME, "", "", read_volume) if volume.bound]
    if not volumes:
        return []
    nodes = reader.list(NODE, "", "", read_node)
    addresses: set[str] = set()
    for node in nodes:
        addresses.update((node.name, *node.addresses))
    external_cephs = _external_cephs(reader) if any(is_ceph(volume.source) for volume in volumes) else set()
    placed = nodes_by_volume(reader, volumes, nodes)
    return [
        BoundVolume(volume, backend_of(volume.source, addresses, external_cephs), frozenset(placed[volume.name]))
        for volume in volumes
    ]


def _external_cephs(reader: Client) -> set[str]:
    try:
        clusters = reader.list(CEPH_CLUSTER, "", "", dict)
    except (Forbidden, NotServed):  # an earlier `connect` did not grant it; no Ceph then counts as external
        return set()
    external, internal = set[str](), set[str]()
    for cluster in clusters:
        namespaces = external if flag(cluster, "spec", "external", "enable") else internal
        namespaces.add(text(cluster, "metadata", "namespace"))
    return external - internal
