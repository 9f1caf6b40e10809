"""The questions about volumes that nothing accounts for, and the answers that are offered."""

from dataclasses import replace

import pytest

from guards.shared.check_specs import Check, PrometheusCheck
from guards.shared.volumes import Data, Declaration
from guards.shared.workload_access import EXTERNAL_CEPHS, LOCAL_VOLUMES, STORAGE_SYSTEMS
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import Policy, Unguarded, may_be_lost
from guards.storage.unguarded.reading import read_unguarded
from tests.support.core.builders import parameters
from tests.support.golden_cases import assert_golden
from tests.support.storage.cloudnativepg import KEPT, World, on

LONGHORN = "driver.longhorn.io"
LOCAL = {"local": {}, "storageClassName": "fast"} | on("w1")
CHECK = Check("copies", 60, PrometheusCheck("https://prometheus.test", "up"))
POLICY = Policy(local_volumes=True, all_volumes=True, checks=(CHECK,))
CHECKED = {"declarations": (Declaration(LONGHORN, check="copies"),)}
DISPOSABLE = {"declarations": (Declaration(storage_class="fast", data=Data.DISPOSABLE),)}


def csi(driver: str, **attributes: str) -> dict:
    return {"csi": {"driver": driver, "volumeAttributes": attributes}}


def read(specs: list[dict], policy: Policy, world: World | None = None) -> Unguarded:
    world = world or World()
    for number, spec in enumerate(specs):
        world.claim(f"v{number}", spec)
    return read_unguarded(world.account((*LOCAL_VOLUMES, *EXTERNAL_CEPHS, *STORAGE_SYSTEMS)), policy)


VOLUMES = {
    "Longhorn": ([csi(LONGHORN)], {}),
    "one replica": ([csi(LONGHORN, numberOfReplicas="1")], CHECKED),
    "pinned by Longhorn": ([csi(LONGHORN) | on("w1")], CHECKED),
    "Rook in another namespace": ([csi("ceph.rbd.csi.ceph.com")], {}),
    "many of an unknown driver": ([csi("any")] * 21, {"checks": ()}),
    "pinned by an unknown driver": ([csi("any") | on("w1")], CHECKED | {"entries": (KEPT,)}),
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
        lines += [f"{question.name}: {advice.cause(question)}", advice.answers(question, policy)]
    for bound in result.local:
        lines += [advice.local_cause(bound, "w1"), advice.local_answers(bound, policy)]
    assert_golden("unguarded-volumes", case, lines)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, False),
        (DISPOSABLE, True),
        (
            {"declarations": (Declaration(storage_class="fast", data=Data.EXTERNAL),), "waivers": ("local-volume",)},
            False,
        ),
        ({"declarations": (Declaration(storage_class="fast", check="copies"),)}, False),
        ({"waivers": ("local-volume/db/v0",)}, True),
        ({"waivers": ("local-volume/db/other",)}, False),
    ],
)
def test_volume_may_be_lost_only_if_the_config_says_so(changes, expected) -> None:
    (bound,) = read([LOCAL], POLICY).local
    assert may_be_lost(bound, replace(POLICY, **changes)) is expected


@pytest.mark.parametrize(("preconditions", "expected"), [("workloads", ["db/v0"]), ("", [])])
def test_disposable_local_volumes_are_listed_for_the_workloads(preconditions, expected) -> None:
    policy = replace(Policy.of(parameters(enforce=True, preconditions=preconditions)), **DISPOSABLE)
    specs = [LOCAL, LOCAL | {"storageClassName": "other"}, csi("any") | {"storageClassName": "fast"}]
    assert [bound.volume.claim for bound in read(specs, policy).disposable] == expected
