"""An answer about volumes gives up only what the user has seen, and covers only what it can guard."""

import re
from dataclasses import replace

import pytest
import yaml

from guards.kube.errors import Unreachable
from guards.shared.check_specs import encode_checks
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.preconditions import validate_waiver
from guards.shared.storage import Data, Disks, StorageEntry, StorageKind, VolumeDeclaration
from guards.shared.workload_access import EXTERNAL_CEPH_ACCESS, LOCAL_VOLUME_ACCESS, STORAGE_SYSTEM_ACCESS
from guards.storage.cloudnativepg.profile import profile
from guards.storage.cloudnativepg.steps import record
from guards.storage.copies import copies_of
from guards.storage.local_volumes import read_local_volumes
from guards.storage.unguarded.advice import describe_question, question_remedies
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.unguarded.reading import read_unguarded
from tests.guards.probes.test_unguarded import (
    ALL,
    GRANTS,
    LINSTOR,
    LOCAL,
    LONGHORN,
    ROOK,
    RULE,
    check,
    csi,
    probed,
    questions,
    waits,
)  # fmt: skip
from tests.guards.probes.test_unguarded import world as world
from tests.guards.probes.test_volumes import held
from tests.support.connect.volumes import printed_lines
from tests.support.gate.polls import OLD
from tests.support.gate.preconditions import permitted
from tests.support.storage.cloudnativepg import WIPED, Account, on, serve
from tests.support.storage.wipes import lost

FAST, CHECKED = {"storageClassName": "fast"}, {"checks": encode_checks([check()])}
SINGLE = csi(LONGHORN, numberOfReplicas="1") | FAST
OF_LONGHORN = VolumeDeclaration(LONGHORN, check="copies")


def advice(*lines, **state):
    wait = next(iter(held(probed(*lines, w=OLD, **state))))
    return format_with_remedies(wait.reason, wait.remedies)


def last_waiver(text):
    return validate_waiver(re.findall(r"add (\S+) to preconditions.waive", text)[-1])


def printed(text, word):
    (line,) = [line for line, _ in printed_lines(text) if word in line]
    (keys,) = yaml.safe_load(line)
    data = Data(keys["data"]) if "data" in keys else None
    return VolumeDeclaration(keys.get("driver"), keys.get("storageClass"), data, keys.get("check"))


@pytest.mark.parametrize("source", [LOCAL | on("node-w-1"), LOCAL, csi(LONGHORN)], ids=["local", "unplaced", "spread"])
def test_claims_are_named_and_the_waiver_for_one_comes_first(world, source):
    for name in ("cache", "photos"):
        world.claim(name, source)
    text = advice(**ALL)
    assert text.index("NAMESPACE/CLAIM") < text.index("2 claims (db/cache, db/photos)") < text.index("disposable")
    cache, photos = (last_waiver(text).replace("NAMESPACE/CLAIM", name) for name in ("db/cache", "db/photos"))
    assert last_waiver(advice(waive=cache, **ALL)) == photos
    assert waits(waive=f"{cache},{photos}", **ALL) == []


def test_line_names_every_claim_that_it_would_decide_and_no_other(world):
    world.claim("cache", LOCAL | on("node-w-1"))
    world.claim("idle", LOCAL)
    world.claim("later", LOCAL | on("node-cp-1"))
    world.claim("other", LOCAL | on("node-w-1") | {"storageClassName": "slow"})
    world.claim("own-line", csi(LONGHORN) | FAST)
    text = advice(VolumeDeclaration(LONGHORN, "fast", check="copies"), **CHECKED, **ALL)
    assert "3 claims (db/cache, db/idle, db/later)" in text


def test_no_shortened_message_has_the_line_without_the_claims(world):
    for number in range(25):
        world.claim(f"data-{number:02}", LOCAL | on("node-w-1"))
    (question,) = questions(world)
    texts = [
        format_with_remedies(describe_question(question), question_remedies(question, VolumePolicy()), limit)
        for limit in range(200, 2000, 50)
    ]
    assert {("disposable" in text, "db/data-19, and 5 more" in text) for text in texts} == {(False,) * 2, (True,) * 2}


def test_pattern_for_drivers_waives_no_claim(world):
    world.claim("data", csi(LONGHORN))
    assert waits(waive=f"{RULE}/c*,local-volume", **ALL) == [f"{RULE}/{LONGHORN}"]


@pytest.mark.parametrize("state", [ALL, {}], ids=["allVolumes", "localVolumes"])
@pytest.mark.parametrize(
    ("driver", "attribute", "one", "more"),
    [
        (LONGHORN, "numberOfReplicas", "1", "2"),
        ("io.openebs.csi-mayastor", "repl", "1", "3"),
        ("lvm.hwameistor.io", "replicaNumber", "1", "2"),
        ("csi.example.org", "replicaCount", "1", "10"),
    ],
)
def test_only_the_check_of_its_class_guards_a_single_replica(world, driver, attribute, one, more, state):
    of_driver = VolumeDeclaration(driver, check="copies")
    world.claim("safe", csi(driver, **{attribute: more}))
    assert waits(of_driver, **CHECKED, **state) == []
    world.claim("data", csi(driver, **{attribute: one}) | FAST)
    assert waits(of_driver, **CHECKED, **state) == [f"{RULE}/fast/single-replica"]
    assert waits(of_driver, VolumeDeclaration(None, "fast", check="copies"), **CHECKED, **state) == []


def test_single_replica_is_not_offered_the_drivers_check_and_can_be_waived(world):
    world.claim("data", SINGLE)
    text = advice(OF_LONGHORN, **CHECKED)
    assert printed(text, "check") == VolumeDeclaration(None, "fast", check="NAME")
    assert waits(OF_LONGHORN, waive=last_waiver(text), **CHECKED) == []
    assert waits(VolumeDeclaration(LONGHORN, data=Data.DISPOSABLE)) == []


def test_entry_judges_single_replicas_itself(world):
    world.claim("data", SINGLE)
    entry = StorageEntry(StorageKind.LONGHORN, Disks.WIPED, "longhorn-system")
    policy = VolumePolicy(
        guards_all_volumes=True, storage_entries=(entry,), declarations=(OF_LONGHORN,), user_checks=(check(),)
    )
    assert read_unguarded(world.account(GRANTS), policy).questions == ()


def test_pinned_single_replica_of_an_unknown_driver_holds_its_machine(world):
    world.claim("data", csi("csi.example.org", repl="1") | on("node-w-1"))
    assert waits(VolumeDeclaration("csi.example.org", check="copies"), **CHECKED, **ALL) == ["local-volume/db/data"]


@pytest.mark.parametrize(
    ("plural", "namespace", "name", "entry"),
    [
        ("cephclusters", "s3", "rook/s3", 'rook, namespace: "s3"'),
        ("nodes.longhorn.io", "longhorn-system", "longhorn", "longhorn"),
        ("linstorsatellites", "", "linstor", "linstor"),
    ],
)
def test_system_without_volumes_holds_until_it_has_an_answer(world, plural, namespace, name, entry):
    world.add(plural, "one", namespace)
    assert waits() == []
    assert waits(**CHECKED, **ALL) == [f"{RULE}/system/{name}"]
    text = advice(**CHECKED, **ALL)
    assert printed_lines(text)[0] == (f"- {{kind: {entry}, disks: wiped}}", "storage")
    assert waits(printed(text, "check"), **CHECKED, **ALL) == []
    assert waits(printed(text, "check"), **ALL), "the check does not exist"
    assert waits(VolumeDeclaration("nfs", check="copies"), **CHECKED, **ALL)
    assert waits(waive=last_waiver(text), **ALL) == []


@pytest.mark.parametrize("missing", [*EXTERNAL_CEPH_ACCESS, *STORAGE_SYSTEM_ACCESS], ids=lambda rule: rule.group)
def test_missing_right_to_look_for_a_storage_system_holds_every_machine(world, monkeypatch, missing):
    assert permitted(probed(w=OLD, **ALL))
    serve(world, monkeypatch, without=(missing,))
    assert not permitted(probed(w=OLD, **ALL))
    assert "capi-rollout connect" in advice(**ALL)


def test_strictly_local_volume_of_longhorn_has_one_replica(world):
    world.claim("data", csi(LONGHORN, dataLocality="strict-local") | FAST)
    assert waits(OF_LONGHORN, **CHECKED) == [f"{RULE}/fast/single-replica"]


def test_missing_right_to_see_where_ceph_is_holds_a_rollout_with_a_ceph_volume(world, monkeypatch):
    world.add("pods", "operator", "rook-ceph", {"labels": {"app": "rook-ceph-operator"}})
    world.claim("data", csi(ROOK))
    assert waits(waive=f"{RULE}/{ROOK}") == []
    serve(world, monkeypatch, without=EXTERNAL_CEPH_ACCESS)
    assert waits(waive=f"{RULE}/{ROOK}") != []


def test_systems_that_cannot_be_read_hold(world, monkeypatch):
    def require(_account, _verb, kind, _namespace):
        if kind.plural == "cephclusters":
            raise Unreachable("connection reset")

    monkeypatch.setattr(Account, "_require", require)
    assert waits(waive="local-volume", **ALL) == [f"{RULE}/w"]


def test_answer_for_cephs_volumes_does_not_give_up_its_other_data(world):
    world.add("cephclusters", "one", "s3")
    world.claim("cache", csi(ROOK, clusterID="s3") | FAST)
    assert waits(**ALL) == [f"{RULE}/{ROOK}"]
    assert waits(waive=f"{RULE}/{ROOK}", **ALL) == [f"{RULE}/system/rook/s3"]
    for line in (VolumeDeclaration(ROOK, data=Data.DISPOSABLE), VolumeDeclaration(ROOK, "fast", check="copies")):
        assert waits(line, **CHECKED, **ALL) == [f"{RULE}/system/rook/s3"]
    assert waits(VolumeDeclaration(ROOK, check="copies"), waive=f"{RULE}/fast/replica-count", **CHECKED, **ALL) == []


def test_volume_that_the_rollout_does_not_reach_hides_no_system(world):
    world.add("cephclusters", "one", "rook-ceph")
    world.claim("data", csi(ROOK) | on("node-cp-1"))
    assert waits(**ALL) == [f"{RULE}/system/rook/rook-ceph"]


def test_answer_for_longhorns_volumes_is_one_for_the_system(world):
    world.add("nodes.longhorn.io", "one", "longhorn-system")
    assert waits(VolumeDeclaration(LONGHORN, data=Data.DISPOSABLE), **ALL) == []
    world.claim("cache", csi(LONGHORN) | FAST)
    assert waits(VolumeDeclaration(None, "fast", Data.DISPOSABLE), **ALL) == []


@pytest.mark.parametrize("source", [csi("csi.hetzner.cloud"), csi(ROOK, clusterID="far")], ids=["cloud", "Ceph"])
def test_external_volume_in_a_zone_with_one_node_holds_nothing(world, source):
    world.add("cephclusters", "far", "far", spec={"external": {"enable": True}})
    world.node("node-w-1", zone="a")
    world.claim("data", source | on("a", "zone"))
    assert waits() == waits(**ALL) == []


def test_storage_step_does_not_take_an_external_volume_for_a_wiped_one(world):
    world.claim("data", csi("ebs.csi.aws.com") | on("node-w-1"))
    assert read_local_volumes(world.account(LOCAL_VOLUME_ACCESS)) == []


@pytest.mark.parametrize("affinity", [{}, on("node-w-1"), on("gone")], ids=["free", "pinned", "unmatched"])
@pytest.mark.parametrize("driver", ["csi.example.org", "pxd.portworx.com"])
def test_driver_that_can_be_either_is_offered_both_lines(world, driver, affinity):
    world.claim("data", csi(driver) | FAST | affinity)
    text = advice(**ALL)
    assert printed(text, "check").check == "NAME"
    assert waits(printed(text, "external"), **ALL) == []


def test_hold_of_one_machine_offers_the_external_line_too(world):
    world.claim("data", csi("csi.example.org") | on("node-w-1"))
    assert waits(printed(advice(), "external")) == []


@pytest.mark.parametrize("source", [LOCAL, csi(LINSTOR) | on("node-w-1"), csi("topolvm.io") | on("node-w-1")])
def test_class_with_a_local_volume_is_not_offered_the_external_line(world, source):
    world.claim("a", csi("csi.example.org") | FAST | on("node-w-1"))
    world.claim("b", source | FAST)
    assert "external" not in advice(**ALL)


@pytest.mark.parametrize(("driver", "source"), [("topolvm.io", csi("topolvm.io")), ("local", LOCAL)])
def test_check_for_a_driver_that_never_replicates_releases_no_machine(world, driver, source):
    world.claim("data", source | FAST | on("node-w-1"))
    of_driver = VolumeDeclaration(driver, check="copies")
    assert waits(of_driver, **CHECKED, **ALL) == ["local-volume/db/data"]
    text = advice(of_driver, **CHECKED, **ALL)
    assert waits(of_driver, printed(text.replace("NAME", "copies"), "check"), **CHECKED, **ALL) == []
    assert waits(of_driver, waive=last_waiver(text), **CHECKED, **ALL) == []


@pytest.mark.parametrize(("is_external", "is_local"), [(True, False), (False, True)])
def test_database_on_a_ceph_that_is_known_to_be_external_is_not_local(world, is_external, is_local):
    world.add("cephclusters", "far", "far", spec={"external": {"enable": is_external}})
    world.cluster("node-w-1")
    for claim in ("pg-1", "pg-1-wal"):
        world.claim(claim, csi(ROOK, clusterID="far") | on("node-w-1"), world.owned("pg-1"))
    reader = world.account(profile(WIPED).read_access_rules)
    assert bool(record(replace(world.call("node-w-1"), reader=reader))) is is_local
    assert bool(copies_of(WIPED, reader).node_holds) is is_local
    assert bool(lost(WIPED, reader, "node-w-1")) is is_local


def test_check_without_a_line_guards_no_single_replica(world):
    world.claim("safe", csi(LONGHORN, numberOfReplicas="3"))
    assert waits(**CHECKED) == []
    world.claim("data", SINGLE)
    assert waits(**CHECKED) == [f"{RULE}/{LONGHORN}"]
    assert waits(waive=f"{RULE}/claim/db/data", **CHECKED) == []
    assert waits(VolumeDeclaration(None, "fast", check="copies"), **CHECKED) == []
