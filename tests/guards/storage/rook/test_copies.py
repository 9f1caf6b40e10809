"""Which claims Rook covers, and which Nodes hold a last copy."""

import pytest

from guards.kube.ports import Object
from guards.shared.storage import Disks
from guards.storage.copies import Copies
from guards.storage.rook.copies import copies
from tests.guards.storage.rook.samples import NAMESPACE, osd_deployment
from tests.guards.storage.rook.scripted import Scripted, pod


def found(disks: Disks, **objects: list[Object]) -> Copies:
    rook = Scripted()
    rook.objects |= objects
    return copies(rook.call(disks).entry, rook)


@pytest.mark.parametrize(("disks", "claims"), [(Disks.WIPED, ["mon-a"]), (Disks.KEPT, ["mon-a", "set-0"])])
def test_claim_of_an_osd_is_covered_only_if_it_is_kept(disks: Disks, claims: list[str]) -> None:
    monitor = osd_deployment(0, "", "", "mon-a")
    monitor["metadata"]["labels"]["app"] = "rook-ceph-mon"
    deployments = [monitor, osd_deployment(1, "uuid", "a", "set-0")]
    assert found(disks, Deployment=deployments).covered == {f"{NAMESPACE}/{each}" for each in claims}


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize(
    ("nodes", "held"), [("a", "a"), ("ab", "ab"), ("aab", "a"), ("abc", ""), (["a", "b", ""], "ab")]
)
def test_node_is_held_if_the_other_monitors_are_no_majority(disks: Disks, nodes: str, held: str) -> None:
    pods = [*(pod("rook-ceph-mon", node) for node in nodes), pod("rook-ceph-mon", "z", "mon_canary")]
    assert "".join(each.node for each in found(disks, Pod=pods).last) == held


ONE, THREE = {"replicated": {"size": 1}}, {"replicated": {"size": 3}}
CODED = {"replicated": {"size": 0}, "erasureCoded": {"dataChunks": 2, "codingChunks": 1}}


@pytest.mark.parametrize(
    ("kind", "spec", "held"),
    [
        ("CephBlockPool", THREE, ""),
        ("CephBlockPool", CODED, ""),
        ("CephBlockPool", ONE, "abc"),
        ("CephBlockPool", THREE | {"failureDomain": "osd"}, "a"),
        ("CephBlockPool", CODED | {"failureDomain": "osd"}, "ab"),
        ("CephFilesystem", {"metadataPool": THREE, "dataPools": [THREE, ONE]}, "abc"),
        ("CephFilesystem", {"metadataPool": ONE, "dataPools": [THREE]}, "abc"),
        ("CephObjectStore", {"metadataPool": THREE, "dataPool": ONE}, "abc"),
        ("CephObjectStore", {"sharedPools": {}}, ""),
    ],
)
def test_node_is_held_if_a_wipe_may_take_more_than_a_pool_can_lose(kind: str, spec: Object, held: str) -> None:
    owner = {"metadata": {"name": "data", "namespace": NAMESPACE}, "spec": spec}
    objects = {kind: [owner], "Pod": [pod("rook-ceph-osd", node) for node in "aaabbc"]}
    assert [(each.node, each.name) for each in found(Disks.WIPED, **objects).last] == [
        (n, "rook-ceph/data") for n in held
    ]
    assert found(Disks.KEPT, **objects).last == ()
