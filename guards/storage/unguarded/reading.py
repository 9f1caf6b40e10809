"""Read what the decision needs from a workload cluster."""

from collections.abc import Collection, Set
from dataclasses import dataclass, replace

from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotServed
from guards.kube.fields import flag, text
from guards.storage.rook.objects import CEPH_CLUSTER, MONITORS, OSDS
from guards.storage.rook.operator import OPERATOR
from guards.storage.unguarded.decision import BoundVolume, Policy, Unguarded, unguarded
from guards.storage.unguarded.drivers import Backend, Cephs, Place, backend_of, is_ceph
from guards.storage.unguarded.signs import systems_on_the_machines
from guards.storage.unguarded.systems import system_questions
from guards.storage.volumes import (
    NODE,
    POD,
    VOLUME,
    LocalVolume,
    Node,
    ephemeral_claims,
    local_volumes,
    nodes_by_volume,
    read_node,
    read_volume,
)


@dataclass(frozen=True, slots=True)
class Inventory:
    volumes: list[BoundVolume]
    systems: list[Backend]

    def unguarded(self, policy: Policy, covered: Set[str] = frozenset()) -> Unguarded:
        result = unguarded(self.volumes, policy, covered)
        of_systems = system_questions(self.systems, self.volumes, result.questions, policy)
        return replace(result, questions=(*result.questions, *of_systems))


def read_unguarded(reader: Client, policy: Policy, covered: Set[str] = frozenset()) -> Unguarded:
    """Return the volumes and systems that nothing accounts for; see `unguarded`. Raises KubeError."""
    return read_inventory(reader, policy, covered).unguarded(policy, covered)


def read_inventory(reader: Client, policy: Policy, covered: Set[str] = frozenset()) -> Inventory:
    """Return the systems and the volumes that outlive their pod, unless all are accounted for. Raises KubeError."""
    volumes = _bound_volumes(reader)
    systems = systems_on_the_machines(reader, policy) if policy.all_volumes else []
    if not systems and unguarded(volumes, policy, covered) == Unguarded():
        return Inventory([], [])  # this saves the list of all claims
    ephemeral = ephemeral_claims(reader)
    return Inventory([bound for bound in volumes if bound.volume.claim_uid not in ephemeral], systems)


def volumes_on_disks(reader: Client, nodes: Collection[Node] | None = None) -> list[LocalVolume]:
    """Return `local_volumes` without those of an external Ceph, whose zone may have one Node. Raises KubeError."""
    pinned = local_volumes(reader, nodes)
    if not any(is_ceph(local.volume.source) for local in pinned):
        return pinned
    cephs = _cephs(reader)
    return [local for local in pinned if backend_of(local.volume.source, set(), cephs).place is not Place.EXTERNAL]


def _bound_volumes(reader: Client) -> list[BoundVolume]:
    volumes = [volume for volume in reader.list(VOLUME, "", "", read_volume) if volume.bound]
    if not volumes:
        return []
    nodes = reader.list(NODE, "", "", read_node)
    addresses: set[str] = set()
    for node in nodes:
        addresses.update((node.name, *node.addresses))
    cephs = _cephs(reader) if any(is_ceph(volume.source) for volume in volumes) else Cephs()
    placed = nodes_by_volume(reader, volumes, nodes)
    names = {node.name for node in nodes}
    bound = []
    for volume in volumes:
        backend = backend_of(volume.source, addresses, cephs)
        pinned = frozenset(placed[volume.name])
        bound.append(BoundVolume(volume, backend, pinned, is_located=bool(pinned & names)))
    return bound


def _cephs(reader: Client) -> Cephs:
    try:
        clusters = reader.list(CEPH_CLUSTER, "", "", dict)
    except NotServed:
        return Cephs()
    except Forbidden:  # an earlier `connect` did not grant it
        return Cephs(others=Place.UNKNOWN) if _rook_runs_no_ceph(reader) else Cephs()
    external, internal = set[str](), set[str]()
    for cluster in clusters:
        namespaces = external if flag(cluster, "spec", "external", "enable") else internal
        namespaces.add(text(cluster, "metadata", "namespace"))
    return Cephs(external - internal)


def _rook_runs_no_ceph(reader: Client) -> bool:
    """The operator's pod shows that Rook is in service, and has the labels that are expected here."""
    if any(reader.list(POD, "", labels, bool) for labels in (MONITORS, OSDS)):
        return False
    return bool(reader.list(POD, "", OPERATOR, bool))
