"""The precondition `unguarded-volume`, one poll at a time."""

from dataclasses import replace

import pytest

from guards.core.advice.reports.unchecked import unchecked_preconditions
from guards.probes.workload_reads import FailedRead
from guards.shared.check_specs import Check, PrometheusCheck, encode_checks
from guards.shared.storage import (
    Data,
    Disks,
    StorageEntry,
    StorageKind,
    VolumeDeclaration,
    encode_storage,
    encode_volumes,
)
from guards.shared.workload_access import (
    EXTERNAL_CEPH_ACCESS,
    LOCAL_VOLUME_ACCESS,
    STORAGE_CLASS_ACCESS,
    STORAGE_SYSTEM_ACCESS,
)
from guards.storage.affinity import AffinityTerm
from guards.storage.unguarded.advice import question_remedies
from guards.storage.unguarded.decision import holds_rollout
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.unguarded.reading import read_unguarded
from tests.guards.probes.test_volumes import HOLDS, IN_PLACE, NEVER_READY, NODES, evaluated, held, prober
from tests.support.gate.objections import against
from tests.support.gate.polls import OLD, cases, machine_of, make_poll
from tests.support.gate.preconditions import permitted
from tests.support.storage.cloudnativepg import KEPT, VOLUMES, World, on, serve
from workflows.plan.preconditions import unmet_precondition_notices

RULE = "unguarded-volume"
LONGHORN, LINSTOR, ROOK = "driver.longhorn.io", "linstor.csi.linbit.com", "rook-ceph.rbd.csi.ceph.com"
GRANTS = (*LOCAL_VOLUME_ACCESS, *EXTERNAL_CEPH_ACCESS, *STORAGE_CLASS_ACCESS, *STORAGE_SYSTEM_ACCESS)
ALL = {"all_volumes": True}
LOCAL = {"local": {}, "storageClassName": "fast"}
NFS = {"nfs": {"server": "nas.example.org"}}


@pytest.fixture
def world(monkeypatch):
    return serve(World(NODES), monkeypatch)


def csi(driver, **attributes):
    return {"csi": {"driver": driver, "volumeAttributes": attributes}}


def linstor(world, name="replicated", **parameters):
    """Return a volume with the attributes that linstor-csi writes. None is a count, which only its class has."""
    attributes = {"uses-volume-context": "true", "mount-options": "", "post-mount-xfs-opts": ""}
    attributes["remote-access-policy"] = "true"
    source = csi(LINSTOR, **{f"{LINSTOR}/{key}": value for key, value in attributes.items()})
    return source | world.storage_class(name, LINSTOR, {f"{LINSTOR}/{key}": value for key, value in parameters.items()})


def check(name="copies", pool=""):
    return Check(name, 60, PrometheusCheck("https://prometheus.test", "up"), pool)


def probed(*lines, **state):
    return evaluated(make_poll(preconditions="localVolumes", volumes=encode_volumes(lines), **state))


def waits(*lines, **state):
    return sorted({wait.key for wait in held(probed(*lines, **{"w": OLD} | state))})


def questions(world, *entries):
    policy = VolumePolicy(guards_local_volumes=True, guards_all_volumes=True, storage_entries=entries)
    return read_unguarded(world.account(GRANTS), policy).questions


@pytest.mark.parametrize(
    "driver", [LONGHORN, LINSTOR, ROOK, "storage.cephfs.csi.ceph.com", "io.openebs.csi-mayastor", "pxd.portworx.com"]
)
def test_a_system_on_the_machines_holds_an_earlier_config_too(world, driver):
    world.claim("data", csi(driver))
    assert waits() == [f"{RULE}/{driver}"]


UNKNOWN = {
    "csi.example.org": csi("csi.example.org"),
    "rbd.csi.ceph.com": csi("rbd.csi.ceph.com"),
    "nfs": NFS,
    "iscsi": {"capacity": {"storage": "1Gi"}, "iscsi": {}},
    "rbd": {"rbd": {}},
    "vendor/flex": {"flexVolume": {"driver": "vendor/flex"}},
}


@pytest.mark.parametrize("driver", UNKNOWN)
def test_an_unknown_driver_holds_a_new_config_until_it_has_a_line_and_only_warns_an_earlier_one(world, driver):
    world.claim("data", UNKNOWN[driver])
    assert waits(**ALL) == [f"{RULE}/{driver}"]
    assert waits(VolumeDeclaration(driver, data=Data.EXTERNAL), **ALL) == []
    earlier = probed(cp=OLD, w=OLD)
    assert permitted(earlier)
    assert [note.key for note in unchecked_preconditions(earlier)] == ["warning"]


def test_external_reclaimed_and_ephemeral_volumes_need_no_line(world):
    world.claim("cloud", csi("ebs.csi.aws.com"))
    world.claim("old", csi(LONGHORN) | {"persistentVolumeReclaimPolicy": "Delete"})
    world.objects[VOLUMES, "pv-old"]["status"]["phase"] = "Released"
    pod = {"apiVersion": "v1", "kind": "Pod", "name": "job", "uid": "1", "controller": True}
    world.claim("scratch", csi(LONGHORN), {"ownerReferences": [pod]})
    assert permitted(probed(w=OLD, **ALL))


@pytest.mark.parametrize(("_machine", "state"), **cases(HOLDS))
def test_every_removal_that_can_destroy_data_is_held(world, _machine, state):
    world.claim("data", csi(LONGHORN))
    assert permitted(probed(**state)) == []
    assert permitted(probed(VolumeDeclaration(LONGHORN, data=Data.DISPOSABLE), **state))


@pytest.mark.parametrize("state", [{"w": OLD} | IN_PLACE, {"w": "old+broken new new"} | NEVER_READY])
def test_a_removal_that_wipes_no_data_is_not_held(world, state):
    world.claim("data", csi(LONGHORN))
    assert permitted(probed(**state, **ALL))


def test_a_remediation_deletes_no_machine(world):
    world.claim("data", csi(LONGHORN))
    poll = probed(w="new+broken new new")
    (objection,) = against(machine_of(poll, "w-1"), poll, rules=("R-data",))
    assert LONGHORN in objection


@pytest.mark.parametrize(
    ("existing", "is_held"),
    [
        (check(), False),
        (check(pool="workers/w"), False),
        (check(pool="control-plane"), True),
        (check("storage-rook/health"), True),
    ],
    ids=str,
)
def test_only_a_users_check_on_the_pool_excuses_an_earlier_config_and_none_a_new_one(world, existing, is_held):
    world.claim("data", linstor(world, placementCount="2"))
    assert bool(waits(checks=encode_checks([existing]))) == is_held
    assert waits(checks=encode_checks([existing]), **ALL)


def test_a_later_pool_without_a_check_holds_the_first_pool(world):
    world.claim("data", csi(LINSTOR))
    poll = probed(cp=OLD, w=OLD, checks=encode_checks([check(pool="control-plane")]))
    assert {wait.pool for wait in held(poll)} == {pool.reference for pool in poll.pools}


@pytest.mark.parametrize(
    ("existing", "is_held"), [(check(), False), (check("other"), True), (check(pool="workers/w"), True)], ids=str
)
def test_a_line_counts_only_if_its_check_holds_every_pool(world, existing, is_held):
    world.claim("data", linstor(world, placementCount="2"))
    assert bool(waits(VolumeDeclaration(LINSTOR, check="copies"), checks=encode_checks([existing]), **ALL)) == is_held


@pytest.mark.parametrize(("storage_class", "is_held"), [("fast", False), ("slow", True), ("", True)])
def test_a_line_for_a_class_covers_no_other(world, storage_class, is_held):
    world.claim("data", csi(LONGHORN) | {"storageClassName": "fast"})
    assert bool(waits(VolumeDeclaration(LONGHORN, storage_class, Data.DISPOSABLE))) == is_held


@pytest.mark.parametrize(
    ("first", "state"),
    [
        (csi("ebs.csi.aws.com"), ALL),
        (LOCAL | on("node-w-3"), {}),
        (LOCAL | on("node-w-3"), {"waive": "local-volume/db/a"} | ALL),
        (LOCAL | on("node-w-3") | {"storageClassName": "scratch"}, ALL),
    ],
    ids=["external", "on a later machine", "waived", "disposable"],
)
def test_a_volume_that_holds_nothing_does_not_hide_the_next_one(world, first, state):
    world.claim("a", first)
    world.claim("b", csi(LONGHORN))
    assert waits(VolumeDeclaration(None, "scratch", Data.DISPOSABLE), **state) == [f"{RULE}/{LONGHORN}"]


def test_a_single_replica_on_a_known_node_holds_only_that_machine_for_an_earlier_config(world):
    world.claim("data", csi(LINSTOR) | on("node-w-3"))
    assert waits() == []


def test_a_run_takes_its_entries_from_the_storage_parameter(world):
    world.claim("data", csi(LONGHORN))
    storage = encode_storage([StorageEntry(StorageKind.LONGHORN, Disks.WIPED, "longhorn-system")])
    assert questions(world, *VolumePolicy.from_parameters(make_poll(storage=storage).parameters).storage_entries) == ()


def test_an_entry_covers_only_its_own_system(world):
    world.claim("a", csi(LONGHORN))
    world.claim("b", csi(LINSTOR))
    (question,) = questions(world, StorageEntry(StorageKind.LONGHORN, Disks.WIPED, "elsewhere"))
    assert question.waiver_name == LINSTOR


def test_a_database_entry_covers_its_local_volumes_but_not_a_storage_system_below_it(world):
    world.cluster("node-w-1", "node-w-2")
    assert waits(storage=encode_storage([KEPT]), **ALL) == []
    world.claim("pg-1", csi(LONGHORN), world.owned("pg-1"))
    assert waits(storage=encode_storage([KEPT])) == [f"{RULE}/{LONGHORN}"]


@pytest.mark.parametrize(
    "source",
    [
        csi(ROOK, clusterID="second")["csi"],
        csi(ROOK, clusterID="0f" * 16)["csi"] | {"nodeStageSecretRef": {"namespace": "second"}},
        {"driver": "second.rbd.csi.ceph.com"},
        csi("rbd.csi.ceph.com", clusterID="second")["csi"],
    ],
    ids=["cluster ID", "RADOS namespace", "prefix", "no prefix"],
)
def test_a_rook_entry_covers_only_the_ceph_of_its_namespace(world, source):
    world.claim("data", {"csi": source})
    entry = StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph")
    assert [question.backend.namespace for question in questions(world, entry)] == ["second"]
    assert questions(world, replace(entry, namespace="second")) == ()


def test_a_ceph_is_external_only_if_its_own_ceph_cluster_can_be_read_and_says_so(world):
    world.add("cephclusters", "far", "far", spec={"external": {"enable": True}})
    world.add("cephclusters", "near", "near", spec={})
    world.claim("a", csi(ROOK, clusterID="far"))
    assert waits(**ALL) == [f"{RULE}/system/rook/near"]
    assert questions(world), "this account may not list CephClusters"
    world.claim("b", csi(ROOK, clusterID="near"))
    assert waits() == [f"{RULE}/{ROOK}"]


@pytest.mark.parametrize(
    ("source", "is_offered"),
    [(NFS, True), (csi(ROOK), True), (csi(LONGHORN), False), (LOCAL, False), (LOCAL | on("node-w-1"), False)],
)
def test_the_line_for_external_data_is_never_offered_for_data_that_must_be_on_the_machines(world, source, is_offered):
    world.claim("data", source)
    (question,) = questions(world)
    assert any("data: external" in remedy.text for remedy in question_remedies(question, VolumePolicy())) is is_offered


def test_a_line_for_the_nfs_driver_outranks_one_for_all_nfs(world):
    world.claim("data", csi("nfs.csi.k8s.io", server="nas.example.org"))
    general = VolumeDeclaration("nfs", None, Data.EXTERNAL)
    assert waits(general, **ALL) == []
    assert waits(general, VolumeDeclaration("nfs.csi.k8s.io", None, check="missing"), **ALL) == [f"{RULE}/nfs"]


def test_all_nfs_volumes_are_one_question(world):
    world.claim("a", NFS)
    world.claim("b", csi("nfs.csi.k8s.io", server="192.0.2.1") | {"storageClassName": "media"})
    assert waits(**ALL) == [f"{RULE}/nfs"]
    assert waits(VolumeDeclaration("nfs", data=Data.EXTERNAL), **ALL) == []


@pytest.mark.parametrize(
    ("server", "annotations"),
    [
        ("files.shop.svc.cluster.local", {}),
        ("node-w-2", {}),
        ("192.0.2.7", {}),
        ("[2001:db8::7]", {}),
        ("10.96.0.9", {"EXPORT_block": "x"}),
    ],
)
def test_a_line_for_nfs_does_not_cover_a_server_in_the_cluster(world, server, annotations):
    world.objects["nodes", "node-w-1"]["status"]["addresses"] = [{"address": "192.0.2.7"}, {"address": "2001:db8::7"}]
    world.claim("data", {"nfs": {"server": server}})
    world.objects[VOLUMES, "pv-data"]["metadata"]["annotations"] = annotations
    assert waits(VolumeDeclaration("nfs", data=Data.EXTERNAL), **ALL) == [f"{RULE}/nfs-in-cluster"]


def test_node_local_volumes_are_one_question_whose_waiver_still_holds_each_machine(world):
    for machine in ("w-1", "w-3"):
        world.claim(machine, LOCAL | on(f"node-{machine}"))
    assert permitted(probed(cp=OLD, w=OLD, **ALL)) == []
    assert waits(**ALL) == [f"{RULE}/fast"]
    assert waits(waive=f"{RULE}/fast", **ALL) == ["local-volume/db/w-1"]
    assert waits(waive="local-volume/db/*", **ALL) == []
    assert waits(VolumeDeclaration(None, "fast", Data.DISPOSABLE), **ALL) == []


def test_a_node_local_volume_that_the_rollout_does_not_reach_holds_only_its_machine(world):
    world.claim("data", LOCAL | on("node-cp-1"))
    assert permitted(probed(w=OLD, **ALL))
    assert [wait.key for wait in held(probed(cp="new new new new", **ALL))] == ["local-volume/db/data"]


@pytest.mark.parametrize("driver", [LINSTOR, "io.openebs.csi-mayastor"])
def test_a_check_for_a_whole_system_does_not_give_up_its_single_replicas(world, driver):
    world.claim("data", csi(driver) | on("node-w-1"))
    assert waits(VolumeDeclaration(driver, check="copies"), checks=encode_checks([check()]), **ALL) == [
        "local-volume/db/data"
    ]


def test_volumes_that_cannot_be_listed_hold_even_if_the_local_ones_are_waived():
    assert waits(waive="local-volume", **ALL) == [f"{RULE}/w"]


@pytest.mark.parametrize(
    ("state", "level"), [({"cp": OLD, "w": OLD} | ALL, "error"), (ALL, "warning"), ({"cp": OLD, "w": OLD}, "warning")]
)
def test_plan_asks_once_and_fails_only_if_a_rollout_would_be_held(world, state, level):
    world.claim("data", NFS)
    assert [insight.level for insight in unmet_precondition_notices(probed(**state)) if insight.rule == RULE] == [level]


@pytest.mark.thorough
def test_the_work_does_not_grow_with_volumes_times_nodes(monkeypatch):
    world = World(f"n{number}" for number in range(200))
    for number in range(1000):
        world.claim(f"data-{number}", LOCAL | on(f"n{number % 200}"))
    compared, selects = [], AffinityTerm.selects
    monkeypatch.setattr(AffinityTerm, "selects", lambda term, node: compared.append(node) or selects(term, node))
    assert [len(question.volumes) for question in questions(world)] == [1000]
    assert len(compared) <= 1000


@pytest.mark.parametrize("source", [LOCAL | on("no-such-node"), LOCAL], ids=["unmatched affinity", "not mounted"])
def test_a_volume_on_an_unknown_machine_holds_a_new_config_despite_the_waiver_for_its_class(world, source):
    world.claim("a", LOCAL | on("node-w-3"))
    world.claim("b", source)
    assert waits(waive=f"{RULE}/fast", **ALL) == [f"{RULE}/fast/unplaced"]
    assert waits() == []


def test_a_replicated_volume_with_an_outdated_affinity_holds_an_earlier_config_too(world):
    world.claim("data", csi(LINSTOR) | on("no-such-node"))
    assert waits() == [f"{RULE}/{LINSTOR}"]


def test_a_pinned_volume_holds_the_machine_of_its_deleted_node_although_its_system_only_warns(world):
    world.claim("data", linstor(world, placementCount="2") | on("node-w-1"))
    world.wipe("node-w-1")
    assert waits(checks=encode_checks([check()])) == ["local-volume/db/data"]


def test_the_line_for_an_idle_path_covers_no_other_class(world):
    world.claim("idle", {"hostPath": {}})
    (question,) = questions(world)
    world.claim("data", {"hostPath": {}, "storageClassName": "local-path"} | on("node-w-1"))
    assert waits(VolumeDeclaration(*question.selector, Data.DISPOSABLE), **ALL) == [f"{RULE}/local-path"]


def test_the_waiver_for_pinned_volumes_without_a_class_does_not_cover_their_whole_driver(world):
    world.claim("pinned", csi(LINSTOR) | on("node-w-3"))
    (waiver,) = waits(**ALL)
    world.claim("spread", csi(LINSTOR))
    assert waits(waive=waiver, **ALL) == [f"{RULE}/{LINSTOR}"]


@pytest.mark.parametrize(("source", "is_held"), [(csi(LONGHORN), True), (NFS, False)])
def test_a_failed_read_ends_no_hold_of_an_earlier_config_that_waives_local_volumes(world, monkeypatch, source, is_held):
    world.claim("data", source)
    poll = make_poll(preconditions="localVolumes", w=OLD, waive="local-volume/*")
    of_the_pod = prober(poll)
    of_the_pod.with_results(poll.snapshot)
    monkeypatch.setattr(
        "guards.probes.local_volumes.read_workload_cluster", lambda *_: FailedRead("no result within 4s")
    )
    assert bool(held(replace(poll, snapshot=of_the_pod.with_results(poll.snapshot, fresh=True)))) == is_held


@pytest.mark.parametrize("is_enabled", [True, False])
def test_question_holds_only_if_the_precondition_for_volumes_is_on(world, is_enabled):
    world.claim("data", csi(LONGHORN))
    (question,) = questions(world)
    assert holds_rollout(question, VolumePolicy(guards_local_volumes=is_enabled), ["workers/w"]) is is_enabled
