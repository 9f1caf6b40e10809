"""Which volumes are node-local, and to which Node they belong."""

import pytest

from guards.shared.workload_access import LOCAL_VOLUME_ACCESS
from guards.storage.local_volumes import read_ephemeral_claims, read_local_volumes
from guards.storage.volumes import MAX_NAMESPACE_REQUESTS, VolumeSource, list_pods_in, read_node, read_volume
from tests.support.storage.cloudnativepg import VOLUMES, World, on

CSI, LOCAL, HOST_PATH = {"csi": {"driver": "any"}}, {"local": {"path": "/a"}}, {"hostPath": {"path": "/a"}}


def terms(*each: dict) -> dict:
    return {"nodeAffinity": {"required": {"nodeSelectorTerms": list(each)}}}


def rule(key: str, operator: str, *values: str) -> dict:
    return {"key": key, "operator": operator, "values": list(values)}


CASES = {
    "local": (LOCAL | on("w1"), "w1"),
    "by field": (HOST_PATH | on("w2", "metadata.name", "matchFields"), "w2"),
    "a label whose value is not the name": (CSI | on("c", "disk"), "w3"),
    "a zone of several Nodes": (CSI | on("a", "zone"), ""),
    "several values, of which one exists": (CSI | on("w1,w9"), "w1"),
    "all but one Node are excluded": (CSI | on("w1,w2", operator="NotIn"), "w3"),
    "a number": (CSI | on("6", "rack", operator="Gt"), "w3"),
    "a lower number": (CSI | on("7", "rack", operator="Lt"), "w2"),
    "an unknown operator": (CSI | terms({"matchExpressions": [rule("disk", "Exists"), rule("disk", "Like")]}), ""),
    "several values, of which none exists": (CSI | on("w8,w9"), ""),
    "rules are combined": (CSI | terms({"matchExpressions": [rule("zone", "In", "a"), rule("disk", "Exists")]}), "w3"),
    "terms are alternatives": (
        CSI | terms(*({"matchFields": [rule("metadata.name", "In", name)]} for name in ("w1", "w3"))),
        "",
    ),
    "an empty term selects nothing": (CSI | terms({}, {"matchExpressions": [rule("zone", "DoesNotExist")]}), "w1"),
    "its Node was deleted": (LOCAL | on("w9"), "w9"),
    "network storage": (CSI, ""),
    "hostPath without affinity": (HOST_PATH, "w2"),
    "local with a wide affinity": (LOCAL | on("a", "zone"), "w2"),
}


def nodes_of(world: World) -> list[str]:
    return [each.node_name for each in read_local_volumes(world.account(LOCAL_VOLUME_ACCESS))]


@pytest.mark.parametrize("case", CASES)
def test_a_volume_belongs_to_the_only_node_that_has_its_data(case: str) -> None:
    spec, expected = CASES[case]
    world = World(["w1"])
    world.node("w2", zone="a", rack="6")
    world.node("w3", zone="a", rack="7", disk="c")
    world.claim("data", spec)
    for claim, node in (("data", "w2"), ("data", ""), ("other", "w1")):
        volumes = [{"persistentVolumeClaim": {"claimName": claim}}, {"emptyDir": {}}]
        world.add("pods", f"{claim}-{node}", "db", spec={"nodeName": node, "volumes": volumes})
    assert nodes_of(world) == expected.split()


@pytest.mark.parametrize("phase", ["Available", "Released", "Failed"])
def test_a_volume_that_is_not_bound_is_left_out(phase: str) -> None:
    world = World()
    world.claim("data", LOCAL | on("w1"))
    world.objects[VOLUMES, "pv-data"]["status"]["phase"] = phase
    assert nodes_of(world) == []


def test_a_volume_that_ends_with_its_pod_is_left_out() -> None:
    world = World()
    world.claim("scratch", LOCAL | on("w1"), {"ownerReferences": [{"kind": "Pod", "controller": True}]})
    world.claim("data", LOCAL | on("w2"), {"ownerReferences": [{"kind": "StatefulSet", "controller": True}]})
    assert nodes_of(world) == ["w2"]


def test_paths_without_affinity_are_found_in_any_number_of_namespaces() -> None:
    world = World()
    names = [f"app-{number}" for number in range(MAX_NAMESPACE_REQUESTS + 1)]
    for name in names:
        world.claim(name, HOST_PATH, namespace=name)
        world.add(
            "pods", name, name, spec={"nodeName": "w2", "volumes": [{"persistentVolumeClaim": {"claimName": name}}]}
        )
    assert nodes_of(world) == ["w2"] * len(names)


def test_identity_and_source_of_a_volume_are_read() -> None:
    attributes = {"server": "nas", "clusterID": "ceph", "example.org/repl": "1"}
    csi = {"driver": "any", "volumeAttributes": attributes, "nodeStageSecretRef": {"namespace": "rook"}}
    world = World([])
    world.claim("data", {"csi": csi})
    item = world.objects[VOLUMES, "pv-data"]
    item["metadata"] |= {"annotations": {"EXPORT_block": ""}, "deletionTimestamp": "2026-06-01T00:00:00Z"}
    volume = read_volume(item)
    assert (volume.name, volume.uid, volume.resource_version, volume.is_deleting) == ("pv-data", "uid-2", "1", True)
    assert volume.source == VolumeSource("any", "nas", True, "ceph", "rook", replica_count=1)


@pytest.mark.parametrize(
    ("attributes", "expected"), [({"dataLocality": "strict-local"}, 1), ({"repl": "2", "other": "1"}, 2), ({}, None)]
)
def test_attributes_show_the_replica_count(attributes: dict, expected: int | None) -> None:
    item = World([]).add(VOLUMES, "pv", spec={"csi": {"volumeAttributes": attributes}})
    assert read_volume(item).source.replica_count == expected


def test_addresses_of_a_node_are_read() -> None:
    item = World([]).add("nodes", "w1", status={"addresses": [{"address": "10.0.0.1"}]})
    assert read_node(item).addresses == ("10.0.0.1",)


@pytest.mark.parametrize("empty_namespaces", [0, MAX_NAMESPACE_REQUESTS])
def test_pods_of_exactly_the_wanted_namespaces_are_read(empty_namespaces: int) -> None:
    world = World([])
    for name in "abc":
        world.add("pods", name, name)
    namespaces = {"a", "b", *map(str, range(empty_namespaces))}
    assert list_pods_in(world.account(LOCAL_VOLUME_ACCESS), namespaces, lambda pod: pod["metadata"]["name"]) == [
        "a",
        "b",
    ]


def test_claim_without_an_owner_is_not_ephemeral() -> None:
    world = World([])
    world.claim("data", LOCAL)
    assert read_ephemeral_claims(world.account(LOCAL_VOLUME_ACCESS)) == set()


def test_volume_that_no_pod_mounts_is_placed_by_a_field() -> None:
    world = World()
    world.claim("data", CSI | on("w3", "metadata.name", "matchFields"))
    assert nodes_of(world) == ["w3"]


def test_volume_without_a_claim_reference_has_no_claim() -> None:
    assert read_volume({"metadata": {"name": "spare", "uid": "uid-spare"}, "spec": LOCAL}).claim_key == ""
