"""Which claims Rook covers, and which Nodes hold a last copy."""

import pytest

from guards.kube.ports import Object
from guards.shared.storage import Disks
from guards.storage.copies import StorageReport
from guards.storage.rook.copies import copies
from tests.guards.storage.rook.samples import NAMESPACE, osd_deployment
from tests.guards.storage.rook.scripted import Scripted, pod
from tests.support.golden_cases import assert_golden

TOOLS, PORTABLE = pod("rook-ceph-tools", "b"), pod("rook-ceph-osd", "a")
OSD = PORTABLE | {"spec": PORTABLE["spec"] | {"nodeSelector": {"kubernetes.io/hostname": "a"}}}


def daemon(app: str, name: str, node: str, phase: str = "Running") -> Object:
    made = pod(f"rook-ceph-{app}", node)
    made["metadata"]["labels"]["ceph_daemon_id"] = name
    return made if phase == "Running" else made | {"status": {"phase": phase}}


def found(disks: Disks, **objects: list[Object]) -> StorageReport:
    rook = Scripted()
    rook.objects |= objects
    return copies(rook.call(disks).entry, rook)


@pytest.mark.parametrize(("disks", "claims"), [(Disks.WIPED, ["mon-a"]), (Disks.KEPT, ["mon-a", "set-0"])])
def test_claim_of_an_osd_is_covered_only_if_it_is_kept(disks: Disks, claims: list[str]) -> None:
    monitor = osd_deployment(0, "", "", "mon-a")
    monitor["metadata"]["labels"]["app"] = "rook-ceph-mon"
    deployments = [monitor, osd_deployment(1, "uuid", "a", "set-0")]
    assert found(disks, Deployment=deployments).covered_claim_names == {f"{NAMESPACE}/{each}" for each in claims}


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize(
    ("nodes", "held"), [("a", "a"), ("ab", "ab"), ("aab", "a"), ("abc", ""), (["a", "b", ""], "ab")]
)
def test_node_is_held_if_the_other_monitors_are_no_majority(disks: Disks, nodes: str, held: str) -> None:
    pods = [*(pod("rook-ceph-mon", node) for node in nodes), pod("rook-ceph-mon", "z", "mon_canary")]
    assert "".join(each.node_name for each in found(disks, Pod=pods).node_holds) == held


ONE, THREE = {"replicated": {"size": 1}}, {"replicated": {"size": 3}}
CODED = {"replicated": {"size": 0}, "erasureCoded": {"dataChunks": 2, "codingChunks": 1}}


@pytest.mark.parametrize(
    ("kind", "spec", "held"),
    [
        ("CephBlockPool", THREE, ""),
        ("CephBlockPool", CODED, ""),
        ("CephBlockPool", ONE, "abc"),
        ("CephBlockPool", {"erasureCoded": {"dataChunks": 2}}, "abc"),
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
    objects = {kind: [owner], "Pod": [TOOLS, *(pod("rook-ceph-osd", node) for node in "aaabbc")]}
    assert [(each.node_name, each.waiver_name) for each in found(Disks.WIPED, **objects).node_holds] == [
        (n, "rook-ceph/data") for n in held
    ]
    assert found(Disks.KEPT, **objects).node_holds == ()


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
@pytest.mark.parametrize(
    ("running", "finished", "held"),
    [("aa bb cc", "aa aa", ""), ("aa bb", "az", "ab"), ("", "aa aa", "a"), ("bb cc", "aa aa", "bc")],
    ids=["rebooted", "moved", "the only one is powered off", "one of three is powered off"],
)
def test_finished_pod_is_a_monitor_only_if_that_runs_nowhere(phase, running: str, finished: str, held: str) -> None:
    pods = [daemon("mon", *each) for each in running.split()]
    pods += [daemon("mon", *each, phase) for each in finished.split()]
    assert "".join(each.node_name for each in found(Disks.KEPT, Pod=pods).node_holds) == held


def test_only_ready_monitors_count_as_survivors_and_one_without_a_node_counts_as_a_member() -> None:
    pods = [daemon("mon", *each) for each in ("aa", "bb", "cc")]
    pods[2]["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
    assert [each.node_name for each in found(Disks.KEPT, Pod=pods).node_holds] == ["a", "b"]
    five = [{"metadata": {"labels": {"app": "rook-ceph-mon"}}, "spec": {"template": {"spec": {}}}}] * 5
    pods = [daemon("mon", *each) for each in ("aa", "bb", "cc")]
    assert [each.node_name for each in found(Disks.KEPT, Pod=pods, Deployment=five).node_holds] == ["a", "b", "c"]


def test_node_that_was_shut_down_is_held_for_its_pool_and_one_that_rebooted_is_not() -> None:
    pods = [TOOLS, daemon("osd", "0", "a"), *(daemon("osd", *each, "Failed") for each in ("0a", "1b", "2b"))]
    owner = {"metadata": {"name": "data", "namespace": NAMESPACE}, "spec": CODED | {"failureDomain": "osd"}}
    assert [each.node_name for each in found(Disks.WIPED, Pod=pods, CephBlockPool=[owner]).node_holds] == ["b"]


def obstacles(disks: Disks = Disks.WIPED, **objects: list[Object]) -> dict[str, str]:
    """Return the last command for each obstacle, all of which must hold Node `a`."""
    last = [each for each in found(disks, **{"Pod": [TOOLS, OSD]} | objects).node_holds if each.rule == "storage-setup"]
    assert all(each.node_name == "a" for each in last)
    return {each.waiver_name: each.remedies[-1].command for each in last}


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("toolbox", [[], [TOOLS | {"status": {}}]], ids=["absent", "not Ready"])
def test_node_with_osds_is_held_without_a_toolbox(disks: Disks, toolbox: list[Object]) -> None:
    assert list(obstacles(disks, Pod=[OSD, *toolbox])) == ["rook-ceph/rook-ceph-tools"]
    assert obstacles(disks) == {}


def test_portable_osds_need_no_step_and_so_no_toolbox() -> None:
    assert obstacles(Pod=[PORTABLE]) == {}


@pytest.mark.parametrize(
    ("health", "codes", "held"),
    [
        ("HEALTH_WARN", ["AUTH_INSECURE_CLIENT_KEY_TYPE"], True),
        ("HEALTH_OK", ["AUTH_INSECURE_CLIENT_KEY_TYPE"], False),
        ("HEALTH_WARN", ["AUTH_INSECURE_CLIENT_KEY_TYPE", "OSD_DOWN"], False),
        ("HEALTH_WARN", [], False),
    ],
)
def test_only_warnings_about_keys_are_offered_for_muting(health: str, codes: list[str], held: bool) -> None:
    ceph = {"health": health, "details": {code: {} for code in codes}}
    commands = obstacles(CephCluster=[{"metadata": {"name": "ceph"}, "status": {"ceph": ceph}}]).values()
    assert ["-- ceph health mute AUTH_INSECURE_CLIENT_KEY_TYPE --sticky" in each for each in commands] == [True] * held


def test_errors_about_keys_are_reported_but_not_offered_for_muting() -> None:
    ceph = {"health": "HEALTH_ERR", "details": {"AUTH_INSECURE_SERVICE_TICKETS": {}, "AUTH_INSECURE_KEYS_ALLOWED": {}}}
    (commands,) = obstacles(CephCluster=[{"metadata": {"name": "ceph"}, "status": {"ceph": ceph}}]).values()
    assert "health detail" in commands
    assert "health mute" not in commands


@pytest.mark.parametrize(
    ("host_network", "status", "held"),
    [
        (True, {"hostIP": "10.0.0.9"}, True),
        (True, {"hostIP": "fd00::9", "hostIPs": [{"ip": "10.0.0.1"}]}, False),
        (True, {"hostIP": "10.0.0.9"} | TOOLS["status"], False),
        (True, {}, False),
        (False, {"hostIP": "10.0.0.9"}, False),
    ],
    ids=["new address", "same address", "second network", "not started", "pod network"],
)
def test_monitor_that_has_lost_its_address_is_to_be_stopped(host_network: bool, status: Object, held: bool) -> None:
    monitor = daemon("mon", "b", "b") | {"status": status}
    monitor["spec"] |= {"hostNetwork": host_network, "containers": [{"args": ["--id=b", "--public-addr=10.0.0.1"]}]}
    stop = "kubectl -n rook-ceph scale deployment rook-ceph-mon-b --replicas=0"
    assert list(obstacles(Pod=[TOOLS, OSD, daemon("mon", "a", "a"), monitor]).values()) == [stop] * held


@pytest.mark.parametrize(
    ("code", "missing"),
    [("OBJECT_UNFOUND", True), ("PG_DEGRADED", True), ("OSD_DOWN", True), ("OBJECT_MISPLACED", False)],
)
def test_copies_are_missing_by_cephs_codes_even_if_they_are_muted(code: str, missing: bool) -> None:
    ceph = {"health": "HEALTH_OK", "details": {code: {"message": "why"}}}
    shortages = found(Disks.KEPT, CephCluster=[{"metadata": {}, "status": {"ceph": ceph}}]).replica_shortages
    assert [each.text.endswith(f"{code} (why)") for each in shortages] == [True] * missing


def test_only_a_pinned_osd_has_its_data_on_a_node() -> None:
    assert found(Disks.KEPT, Pod=[TOOLS, OSD]).data_node_names == {"a"}
    assert found(Disks.KEPT, Pod=[TOOLS, PORTABLE]).data_node_names == set()


@pytest.mark.parametrize("codes", ["OSD_DOWN", "AUTH_INSECURE_A AUTH_INSECURE_B"])
def test_advice(codes: str) -> None:
    ceph = {"health": "HEALTH_WARN", "details": {code: {"message": "why"} for code in codes.split()}}
    result = found(
        Disks.WIPED,
        Pod=[OSD, daemon("mon", "a", "a")],
        CephCluster=[{"metadata": {"name": "ceph"}, "status": {"ceph": ceph}}],
        CephBlockPool=[{"metadata": {"name": "data", "namespace": NAMESPACE}, "spec": ONE}],
    )
    assert_golden("rook", codes, result)


def test_monitor_that_announces_no_address_is_not_to_be_stopped() -> None:
    monitor = daemon("mon", "b", "b") | {"status": {"hostIP": "10.0.0.9"}}
    monitor["spec"]["hostNetwork"] = True
    assert obstacles(Pod=[TOOLS, OSD, monitor]) == {}
