"""Last copies that a bound PersistentVolume does not show: a count that only the class has, and Released volumes."""

import pytest

from guards.kube.errors import Forbidden
from guards.shared.storage import Data, Disks, StorageEntry, StorageKind, VolumeDeclaration, encode_storage
from guards.shared.workload_access import STORAGE_CLASS_ACCESS
from guards.storage.unguarded.advice import question_remedies
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.unguarded.reading import read_unguarded
from tests.guards.probes.test_informed_answers import CHECKED, FAST, advice, last_waiver
from tests.guards.probes.test_unguarded import (
    ALL,
    GRANTS,
    LINSTOR,
    LOCAL,
    LONGHORN,
    RULE,
    check,
    csi,
    linstor,
    questions,
    waits,
)
from tests.guards.probes.test_unguarded import world as world
from tests.support.storage.cloudnativepg import CLAIMS, KEPT, VOLUMES, on, serve
from workflows import Site
from workflows.connect.accounts import required_accounts
from workflows.connect.volumes import survey_volumes

OF_LINSTOR, OF_CLASS = VolumeDeclaration(LINSTOR, check="copies"), VolumeDeclaration(None, "fast", check="copies")
SINGLE, UNKNOWN = [f"{RULE}/fast/single-replica"], [f"{RULE}/fast/replica-count"]
DECKHOUSE = "replicated.csi.storage.deckhouse.io"
LOCAL_PATH = {"hostPath": {"path": "/var/mnt/photos"}} | FAST


@pytest.mark.parametrize("state", [ALL, {}], ids=["allVolumes", "localVolumes"])
@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        ({}, SINGLE),
        ({"placementCount": "1"}, SINGLE),
        ({"autoplace": ""}, SINGLE),
        ({"placementCount": "3", "layerList": "storage"}, SINGLE),
        ({"placementCount": "3", "placementPolicy": "Balanced"}, SINGLE),
        ({"placementCount": "3", "nodeList": "node-w-1"}, UNKNOWN),
        ({"resourceGroup": "mine"}, UNKNOWN),
        ({"placementCount": "2"}, []),
    ],
    ids=str,
)
def test_class_gives_the_replicas_of_a_linstor_volume(world, parameters, expected, state):
    world.claim("data", linstor(world, "fast", **parameters))
    assert waits(OF_LINSTOR, **CHECKED, **state) == expected
    assert waits(OF_LINSTOR, OF_CLASS, **CHECKED, **state) == []


@pytest.mark.parametrize(
    ("driver", "key"),
    [
        ("cstor.csi.openebs.io", "replicaCount"),
        ("pxd.portworx.com", "repl"),
        (DECKHOUSE, f"{DECKHOUSE}/placementCount"),
    ],
)
def test_class_gives_the_replicas_of_other_drivers_that_do_not_copy_it(world, driver, key):
    for parameters, expected in (({key: "1"}, SINGLE), ({}, UNKNOWN), ({key: "2"}, [])):
        world.claim("data", csi(driver) | world.storage_class("fast", driver, parameters))
        assert waits(VolumeDeclaration(driver, check="copies"), **CHECKED) == expected


@pytest.mark.parametrize("state", [ALL, {}], ids=["allVolumes", "localVolumes"])
@pytest.mark.parametrize("driver", ["jiva.csi.openebs.io", LONGHORN, "rook-ceph.rbd.csi.ceph.com", "csi.example.org"])
def test_count_that_shows_nowhere_is_unknown_and_its_waiver_is_printed_with_the_check(world, driver, state):
    world.claim("data", csi(driver) | FAST)
    assert UNKNOWN[0] in advice(**ALL)
    of_driver = VolumeDeclaration(driver, check="copies")
    assert waits(of_driver, **CHECKED, **state) == UNKNOWN
    assert waits(of_driver, waive=UNKNOWN[0], **CHECKED, **state) == []


def test_mayastor_has_one_replica_by_default(world):
    world.claim("data", csi("io.openebs.csi-mayastor", protocol="nvmf") | FAST)
    assert waits(VolumeDeclaration("io.openebs.csi-mayastor", check="copies"), **CHECKED) == SINGLE


def test_check_without_a_line_guards_no_single_replica_of_linstor(world):
    world.claim("data", linstor(world, "fast"))
    assert waits(**CHECKED) == [f"{RULE}/{LINSTOR}"]


@pytest.mark.parametrize(("year", "expected"), [(2024, []), (2025, []), (2026, UNKNOWN)])
def test_class_that_was_created_again_says_nothing_about_older_volumes(world, year, expected):
    world.claim("data", linstor(world, "fast", placementCount="2"))
    world.objects[VOLUMES, "pv-data"]["metadata"]["creationTimestamp"] = "2025-01-01T00:00:00Z"
    world.objects["storageclasses", "fast"]["metadata"]["creationTimestamp"] = f"{year}-01-01T00:00:00Z"
    assert waits(OF_LINSTOR, **CHECKED) == expected


def test_waiver_for_an_unknown_count_does_not_cover_a_known_single_replica(world):
    world.claim("data", csi(LINSTOR) | FAST)
    assert UNKNOWN[0] in advice(OF_LINSTOR, **CHECKED)
    assert "may not list" not in advice(OF_LINSTOR, **CHECKED)
    assert waits(OF_LINSTOR, waive=UNKNOWN[0], **CHECKED) == []
    world.storage_class("fast", LINSTOR, {})
    assert waits(OF_LINSTOR, waive=UNKNOWN[0], **CHECKED) == SINGLE


def test_waiver_for_an_unknown_count_does_not_cover_a_single_replica_of_the_same_class(world):
    driver = "pxd.portworx.com"
    world.claim("a", csi(driver) | FAST)
    world.claim("b", csi(driver, repl="1") | FAST)
    assert waits(VolumeDeclaration(driver, check="copies"), waive=UNKNOWN[0], **CHECKED) == SINGLE


def test_missing_right_to_count_replicas_holds_the_rollout_and_names_connect(world, monkeypatch):
    world.claim("data", linstor(world, "fast", placementCount="2"))
    assert waits(OF_LINSTOR, **CHECKED, **ALL) == []
    serve(world, monkeypatch, without=STORAGE_CLASS_ACCESS)
    assert waits(OF_LINSTOR, waive=UNKNOWN[0], **CHECKED, **ALL) != []
    assert "capi-rollout connect" in advice(OF_LINSTOR, **CHECKED)


def test_doctor_asks_for_the_right_that_connect_grants(world):
    kinds = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
    config = {"image": {"name": "example.org/guards", "tag": "1"}, "enforce": True}
    config |= {"preconditions": {"localVolumes": True}, "clusters": [{"name": "lab", "infrastructure": kinds}]}
    site = Site.model_validate(config)
    grants = set(required_accounts(site, site.clusters[0])[0].grants)
    policy = VolumePolicy(guards_local_volumes=True, declarations=(OF_LINSTOR,), user_checks=(check(),))
    world.claim("data", linstor(world, placementCount="2"))

    assert survey_volumes(world.account(grants), policy, ["workers"]).questions == ()
    with pytest.raises(Forbidden):
        survey_volumes(world.account(grants - set(STORAGE_CLASS_ACCESS)), policy, ["workers"])


def release(world, claim, spec, policy="Retain", phase="Released"):
    """Add a volume named `old-CLAIM`, whose claim has been deleted."""
    reference = {"namespace": "db", "name": claim, "uid": "deleted"}
    spec = spec | {"persistentVolumeReclaimPolicy": policy, "claimRef": reference}
    return world.add(VOLUMES, f"old-{claim}", spec=spec, status={"phase": phase})


@pytest.mark.parametrize("phase", ["Released", "Failed", "Available"])
@pytest.mark.parametrize("state", [ALL, {}], ids=["allVolumes", "localVolumes"])
@pytest.mark.parametrize("source", [LOCAL_PATH, csi("topolvm.io") | FAST], ids=["local-path", "TopoLVM"])
def test_retained_volume_holds_until_it_is_deleted_waived_or_disposable(world, source, state, phase):
    volume = release(world, "photos", source | on("node-w-1"), phase=phase)
    text = advice(**state)
    assert "unbound volume" in text
    assert "kubectl delete persistentvolume old-photos" in text
    assert "check" not in text
    assert waits(waive=last_waiver(text), **state) == []
    assert waits(VolumeDeclaration(None, "fast", Data.DISPOSABLE), **state) == []
    volume["metadata"]["deletionTimestamp"] = "2026-06-01T00:00:00Z"
    assert waits(**state) == []


@pytest.mark.parametrize("state", [ALL, {}], ids=["allVolumes", "localVolumes"])
def test_pre_bound_volume_may_have_data_but_is_not_called_released(world, state):
    volume = release(world, "photos", LOCAL_PATH | on("node-w-1"), phase="Available")
    del volume["spec"]["claimRef"]["uid"]
    text = advice(**state)
    assert "db/photos" in text
    assert "Released" not in text
    assert "deleted" not in text


PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"


def offer(world, annotations, available_since="00:00:02", policy="Retain", spec=None):
    """Add an Available volume without a `claimRef`, which was created at midnight."""
    volume = release(world, "photos", spec or LOCAL_PATH | on("node-w-1"), policy, phase="Available")
    del volume["spec"]["claimRef"]
    volume["metadata"] |= {"annotations": annotations, "creationTimestamp": "2026-01-01T00:00:00Z"}
    if available_since:
        volume["status"]["lastPhaseTransitionTime"] = f"2026-01-01T{available_since}Z"


@pytest.mark.parametrize(
    ("spec", "state"), [(None, ALL), (None, {}), (LOCAL_PATH, ALL)], ids=["allVolumes", "localVolumes", "unknown Node"]
)
@pytest.mark.parametrize(
    ("annotations", "available_since"),
    [({PROVISIONED_BY: "topolvm.io"}, ""), ({"pv.kubernetes.io/bound-by-controller": "yes"}, ""), ({}, "09:00:00")],
    ids=["provisioned", "bound by the controller", "Available only later"],
)
def test_retained_volume_still_holds_after_its_claim_ref_is_removed(world, annotations, available_since, spec, state):
    offer(world, annotations, available_since, spec=spec)
    text = advice(**state)
    assert "kubectl delete persistentvolume old-photos" in text
    assert waits(waive=last_waiver(text), **state) == []


@pytest.mark.parametrize(
    ("annotations", "available_since", "policy"),
    [
        ({PROVISIONED_BY: "local-volume-provisioner-node-w-1"}, "00:00:02", "Retain"),
        ({PROVISIONED_BY: "topolvm.io"}, "09:00:00", "Delete"),
    ],
    ids=["discovered disk", "not retained"],
)
def test_volume_without_a_claim_holds_nothing_if_it_is_unused_or_not_kept(world, annotations, available_since, policy):
    offer(world, annotations, available_since, policy)
    assert waits(**ALL) == []


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
@pytest.mark.parametrize(
    ("spec", "state"),
    [(None, {}), (LOCAL | on("node-w-1"), ALL), (LOCAL_PATH, ALL), (csi("zfs.csi.openebs.io") | on("node-w-1"), ALL)],
    ids=["hostPath", "local", "unknown Node", "imported"],
)
def test_volume_that_a_person_has_made_may_have_files_before_its_first_claim(world, spec, state, policy):
    offer(world, {}, policy=policy, spec=spec)
    text = advice(**state)
    assert "old-photos" in text
    assert waits(waive=last_waiver(text), **state) == []


def test_raw_device_without_a_claim_holds_nothing(world):
    offer(world, {}, spec=LOCAL | on("node-w-1") | {"volumeMode": "Block"})
    assert waits(**ALL) == []


@pytest.mark.parametrize(
    ("source", "policy"),
    [
        (LOCAL_PATH | on("node-w-1"), "Delete"),
        (LOCAL_PATH | on("node-cp-1"), "Retain"),
        (LOCAL_PATH | on("replaced-long-ago"), "Retain"),
        (csi("ebs.csi.aws.com"), "Retain"),
    ],
    ids=["not retained", "on a machine that stays", "left over", "external"],
)
def test_released_volume_without_data_on_a_machine_that_would_go_holds_nothing(world, source, policy):
    release(world, "photos", source, policy)
    assert waits(**ALL) == []


def test_retained_volume_is_asked_about_apart_from_the_bound_ones_of_its_class(world):
    world.claim("data", LOCAL_PATH | on("node-w-1"))
    release(world, "photos", LOCAL_PATH | on("node-w-1"))
    bound, retained = questions(world)
    assert (bound.waiver_name, retained.waiver_name) == ("fast", "fast/released-node-local")
    assert question_remedies(retained, VolumePolicy())[0].command == "kubectl delete persistentvolume old-photos"


def test_retained_and_bound_volumes_of_a_storage_system_share_its_question(world):
    world.claim("data", csi(LONGHORN, numberOfReplicas="3"))
    release(world, "photos", csi(LONGHORN, numberOfReplicas="3"))
    (question,) = questions(world)
    assert len(question.volumes) == 2


def test_retained_volume_holds_the_machine_that_has_lost_its_node(world):
    release(world, "photos", LOCAL_PATH | on("node-w-1"))
    world.wipe("node-w-1")
    assert waits(**ALL) == ["local-volume/db/photos"]


def test_retained_path_is_not_placed_by_the_pod_of_a_new_claim(world):
    release(world, "photos", LOCAL_PATH)
    mounts = [{"persistentVolumeClaim": {"claimName": "photos"}}]
    world.add("pods", "app", "db", spec={"nodeName": "node-cp-1", "volumes": mounts})
    assert waits(**ALL) == [f"{RULE}/fast/released"]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (LOCAL | on("node-w-1"), ["local-volume/db/log"]),
        (csi("csi.example.org") | FAST | on("node-w-1"), ["local-volume/db/log"]),
        (csi(LONGHORN, numberOfReplicas="1") | FAST, [f"{RULE}/fast/released"]),
        (csi(LONGHORN, numberOfReplicas="3") | FAST, []),
    ],
    ids=["local", "pinned", "one replica", "three replicas"],
)
def test_check_of_an_application_does_not_guard_the_only_copy_of_a_retained_volume(world, source, expected):
    release(world, "log", source)
    assert waits(OF_CLASS, **CHECKED, **ALL) == expected


def test_retained_volume_of_a_storage_system_needs_its_entry(world):
    release(world, "photos", csi(LONGHORN, numberOfReplicas="3"))
    release(world, "pinned", csi(LONGHORN, dataLocality="strict-local") | on("node-w-3"))
    assert waits() == [f"{RULE}/{LONGHORN}"]
    entry = StorageEntry(StorageKind.LONGHORN, Disks.WIPED, "longhorn-system")
    policy = VolumePolicy(guards_all_volumes=True, storage_entries=(entry,))
    result = read_unguarded(world.account(GRANTS), policy)
    assert (result.questions, result.local_volumes) == ((), ())


def test_waiver_for_a_retained_volume_does_not_give_up_the_new_claim_of_that_name(world):
    release(world, "photos", LOCAL_PATH | on("node-w-1"))
    world.claim("photos", LOCAL_PATH | on("node-w-1"))
    assert waits() == ["local-volume/db/photos", "local-volume/db/photos/old-photos"]
    assert waits(waive="local-volume/db/photos/old-photos") == ["local-volume/db/photos"]


def test_database_entry_does_not_cover_the_retained_volume_of_an_earlier_instance(world):
    world.cluster("node-w-2", "node-w-3")
    world.add(CLAIMS, "pg-3", "db", world.owned("pg-3"))
    release(world, "pg-3", LOCAL | on("node-w-1"))
    assert waits(storage=encode_storage([KEPT])) == ["local-volume/db/pg-3"]
