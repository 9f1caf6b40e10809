"""The questions about volumes that nothing accounts for, and the answers that are offered."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from guards.shared.check_specs import Check, PrometheusCheck
from guards.shared.storage import Data, Disks, StorageEntry, StorageKind, VolumeDeclaration
from guards.shared.workload_access import (
    EXTERNAL_CEPH_ACCESS,
    LOCAL_VOLUME_ACCESS,
    STORAGE_CLASS_ACCESS,
    STORAGE_SYSTEM_ACCESS,
)
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import may_be_lost
from guards.storage.unguarded.drivers import DataLocation
from guards.storage.unguarded.model import UnguardedVolumes
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.unguarded.reading import read_unguarded
from tests.support.core.builders import parameters
from tests.support.golden_cases import assert_golden
from tests.support.storage.cloudnativepg import KEPT, World, on

LONGHORN = "driver.longhorn.io"
LOCAL = {"local": {}, "storageClassName": "fast"} | on("w1")
CHECK = Check("copies", 60, PrometheusCheck("https://prometheus.test", "up"))
POLICY = VolumePolicy(guards_local_volumes=True, guards_all_volumes=True, user_checks=(CHECK,))
CHECKED = {"declarations": (VolumeDeclaration(LONGHORN, check="copies"),)}
DISPOSABLE = {"declarations": (VolumeDeclaration(storage_class="fast", data=Data.DISPOSABLE),)}


def csi(driver: str, **attributes: str) -> dict:
    return {"csi": {"driver": driver, "volumeAttributes": attributes}}


def read(specs: list[dict], policy: VolumePolicy, world: World | None = None) -> UnguardedVolumes:
    world = world or World()
    for number, spec in enumerate(specs):
        world.claim(f"v{number}", spec)
    return read_unguarded(
        world.account((*LOCAL_VOLUME_ACCESS, *EXTERNAL_CEPH_ACCESS, *STORAGE_SYSTEM_ACCESS, *STORAGE_CLASS_ACCESS)),
        policy,
    )


VOLUMES = {
    "Longhorn": ([csi(LONGHORN)], {}),
    "one replica": ([csi(LONGHORN, numberOfReplicas="1")], CHECKED),
    "pinned by Longhorn": ([csi(LONGHORN) | on("w1")], CHECKED),
    "Rook in another namespace": ([csi("ceph.rbd.csi.ceph.com")], {}),
    "many of an unknown driver": ([csi("any")] * 21, {"user_checks": ()}),
    "pinned by an unknown driver": ([csi("any") | on("w1")], CHECKED | {"storage_entries": (KEPT,)}),
    "local": ([LOCAL], {}),
    "path without a pod": ([{"hostPath": {}}], {}),
    "system without volumes": ([], {}),
}


@pytest.mark.parametrize("case", VOLUMES)
def test_advice(case) -> None:
    specs, changes = VOLUMES[case]
    policy = replace(POLICY, **changes)
    world = World()
    if not specs:
        world.add("cephclusters", "ceph", "rook-ceph")
    result = read(specs, policy, world)
    lines = []
    for question in result.questions:
        lines += [
            f"{question.waiver_name}: {advice.describe_question(question)}",
            advice.question_remedies(question, policy),
        ]
    for bound in result.local_volumes:
        lines += [advice.describe_local_volume(bound, "w1"), advice.local_volume_remedies(bound, policy)]
    assert_golden("unguarded-volumes", case, lines)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, False),
        (DISPOSABLE, True),
        (
            {
                "declarations": (VolumeDeclaration(storage_class="fast", data=Data.EXTERNAL),),
                "waivers": ("local-volume",),
            },
            False,
        ),
        ({"declarations": (VolumeDeclaration(storage_class="fast", check="copies"),)}, False),
        ({"waivers": ("local-volume/db/v0",)}, True),
        ({"waivers": ("local-volume/db/other",)}, False),
    ],
)
def test_volume_may_be_lost_only_if_the_config_says_so(changes, expected) -> None:
    (bound,) = read([LOCAL], POLICY).local_volumes
    assert may_be_lost(bound, replace(POLICY, **changes)) is expected


@pytest.mark.parametrize(("preconditions", "expected"), [("workloads", ["db/v0"]), ("", [])])
def test_disposable_local_volumes_are_listed_for_the_workloads(preconditions, expected) -> None:
    policy = replace(VolumePolicy.from_parameters(parameters(enforce=True, preconditions=preconditions)), **DISPOSABLE)
    specs = [LOCAL, LOCAL | {"storageClassName": "other"}, csi("any") | {"storageClassName": "fast"}]
    assert [bound.volume.claim_key for bound in read(specs, policy).disposable_volumes] == expected


def test_volume_whose_node_is_gone_is_unplaced() -> None:
    assert [question.waiver_name for question in read([csi("any") | on("w9")], POLICY).questions] == ["any/unplaced"]


def test_one_export_on_a_node_places_the_whole_question_on_the_machines() -> None:
    servers = ["files.nfs.svc", "w1"]
    (question,) = read([{"nfs": {"server": server}} for server in servers], POLICY).questions
    assert question.backend.data_location is DataLocation.MACHINES


@pytest.mark.parametrize("spec", [csi("rbd.csi.ceph.com"), {"nfs": {"server": "w1X"}}])
def test_volume_that_only_resembles_one_on_the_machines_has_no_system(spec) -> None:
    (question,) = read([spec], POLICY).questions
    assert (question.backend.system_name, question.backend.data_location) == ("", DataLocation.UNKNOWN)


def test_pinned_volume_does_not_rule_out_that_the_others_of_its_driver_are_external() -> None:
    linstor = csi("linstor.csi.linbit.com")
    question, _pinned = read([linstor, linstor | on("w1")], POLICY).questions
    assert question.backend.can_be_external()
    assert "data: external" in str(advice.question_remedies(question, POLICY))


def test_covered_volume_holds_nothing_and_costs_no_further_request() -> None:
    world = World()
    world.claim("covered", LOCAL)
    reader = Mock(wraps=world.account(LOCAL_VOLUME_ACCESS))
    policy = VolumePolicy(guards_local_volumes=True)
    assert read_unguarded(reader, policy, {"db/covered"}) == UnguardedVolumes()
    assert {request.args[0].plural for request in reader.list.call_args_list} == {"nodes", "persistentvolumes"}
    world.claim("other", LOCAL)
    assert [bound.volume.claim_key for bound in read_unguarded(reader, policy, {"db/covered"}).local_volumes] == [
        "db/other"
    ]


def test_entry_for_one_system_hides_no_other() -> None:
    world = World()
    world.add("linstorsatellites", "w1")
    policy = replace(POLICY, storage_entries=(StorageEntry(StorageKind.LONGHORN, Disks.WIPED),))
    assert [question.waiver_name for question in read([], policy, world).questions] == ["system/linstor"]


def test_line_for_a_class_hides_no_answer_for_a_system() -> None:
    world = World()
    world.add("cephclusters", "ceph", "rook-ceph")
    lines = (*DISPOSABLE["declarations"], VolumeDeclaration("rook-ceph.rbd.csi.ceph.com", check="copies"))
    assert read([], replace(POLICY, declarations=lines), world).questions == ()
