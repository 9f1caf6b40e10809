"""The list cache: what it keeps, when it relists, and when it gets objects by name."""

from typing import Any

import pytest

from guards.kube.access import MACHINE, MACHINE_SET, Kind
from guards.kube.capi.listings import ObjectCache, read_api_version
from guards.kube.errors import Malformed, UnknownApi
from guards.kube.ports import Object
from guards.kube.rate_limit import RateLimiter
from tests.support.kube.plain import Plain
from tests.support.kube.wire import machine, machine_set

LABEL = "cluster.x-k8s.io/cluster-name=homelab"
LISTED = f"list machines in fleet {LABEL}"


def listings(cluster: Plain, pace: RateLimiter | None = None) -> ObjectCache:
    return ObjectCache(cluster.port, "fleet", LABEL, pace or RateLimiter(1, 60, lambda: 0.0))


def name(item: Object, version: str) -> str:
    return str(item["metadata"]["name"])


def keyed(item: Object, version: str) -> tuple[str, str]:
    """Return the (key, value) pair that `ObjectCache.list_or_fetch` expects for an object."""
    return name(item, version), version


def without_label(item: dict[str, Any]) -> dict[str, Any]:
    del item["metadata"]["labels"]
    return item


def test_list_is_cached_until_kind_is_invalidated() -> None:
    cluster = Plain(machine(name="w-1"), machine_set())
    mine = listings(cluster)
    assert mine.cached_kinds == set()
    assert mine.list_all(MACHINE, name) == mine.list_all(MACHINE, name) == ["w-1"]
    assert mine.list_all(MACHINE_SET, name) == ["set-1"]
    assert mine.cached_kinds == {MACHINE, MACHINE_SET}
    assert cluster.forgotten() == [LISTED, f"list machinesets in fleet {LABEL}"]
    mine.invalidate([MACHINE])
    mine.invalidate([MACHINE])
    assert mine.cached_kinds == {MACHINE_SET}
    cluster.objects.append(machine(name="w-2"))
    assert mine.list_all(MACHINE, name) == ["w-1", "w-2"]
    assert cluster.forgotten() == [LISTED]


def test_objects_are_listed_by_the_cluster_name_label_unless_the_caller_passes_its_own_selector() -> None:
    """Check that lists select by the cluster label unless `labels=""`, which is needed because a MachineHealthCheck may
    lack that label.
    """
    cluster = Plain(machine(name="w-1"), without_label(machine(name="w-2")))
    assert listings(cluster).list_all(MACHINE, name) == ["w-1"]
    assert listings(cluster).list_all(MACHINE, name, labels="") == ["w-1", "w-2"]


def test_list_served_from_the_cache_does_not_count_against_the_api_rate_limit() -> None:
    pace = RateLimiter(1, 60, lambda: 0.0)
    mine = listings(Plain(), pace)
    mine.list_all(MACHINE, name)
    mine.list_all(MACHINE, name)
    assert pace.seconds_until_allowed() == 1


@pytest.mark.parametrize(
    ("needed", "asked"),
    [(set(), []), ({"w-1"}, []), ({"w-1", "w-2"}, []), ({"w-1", "w-3"}, [LISTED]), ({"w-1", "w-2", "w-3"}, [LISTED])],
)
def test_objects_are_listed_again_if_a_needed_object_is_missing_from_the_cache(
    needed: set[str], asked: list[str]
) -> None:
    cluster = Plain(machine(name="w-1"), machine(name="w-2"))
    mine = listings(cluster)
    mine.list_all(MACHINE, name)
    cluster.objects.append(machine(name="w-3"))
    cluster.forgotten()
    found = mine.list_including(MACHINE, name, lambda row: row, needed)
    assert (found, cluster.forgotten()) == (["w-1", "w-2", "w-3"] if asked else ["w-1", "w-2"], asked)


def test_list_fetched_in_same_poll_is_not_refetched() -> None:
    """Check that a list fetched in the same poll is not fetched again when an object is missing from it.

    Otherwise a deleted owner would cost every poll a second list request.
    """
    cluster = Plain(machine(name="w-1"))
    assert listings(cluster).list_including(MACHINE, name, lambda row: row, {"w-9"}) == ["w-1"]
    assert cluster.asked == [LISTED]


def test_objects_missing_from_the_list_by_label_are_fetched_individually_by_name() -> None:
    cluster = Plain(machine(name="a"), without_label(machine(name="c")), without_label(machine("v1beta1", "b")))
    needed = {one: one for one in ("d", "c", "b", "a")}
    assert listings(cluster).list_or_fetch(MACHINE, keyed, needed) == {"a": "v1beta2", "b": "v1beta1", "c": "v1beta2"}
    assert cluster.asked == [LISTED, *(f"get machines {one} in fleet" for one in "bcd")]


def test_only_changed_objects_are_parsed_again() -> None:
    """An object has changed if its UID, resourceVersion or API version differs."""
    cluster = Plain(*(machine(name=one) for one in ("same", "moved", "made-anew", "upgraded")))
    mine = listings(cluster)
    read: list[str] = []

    def note(item: Object, version: str) -> str:
        read.append(f"{name(item, version)} {version}")
        return read[-1]

    def again() -> list[str]:
        read.clear()
        mine.invalidate([MACHINE])
        assert len(mine.list_all(MACHINE, note)) == 4
        return read

    assert len(again()) == 4
    assert again() == []
    cluster.objects[1]["metadata"]["resourceVersion"] = "11"
    cluster.objects[2]["metadata"]["uid"] = "uid-2"
    cluster.objects[3]["apiVersion"] = "cluster.x-k8s.io/v1beta1"
    assert again() == ["moved v1beta2", "made-anew v1beta2", "upgraded v1beta1"]
    assert again() == []


def test_unsupported_api_version_raises_malformed() -> None:
    assert read_api_version(machine("v1beta1"), MACHINE) == "v1beta1"
    assert read_api_version({"apiVersion": "v1"}, Kind("Node", "", "nodes", ("v1",))) == "v1", (
        "the core group has no name"
    )
    with pytest.raises(Malformed) as caught:
        read_api_version(machine("v1alpha4"), MACHINE)
    seen = "apiVersion is cluster.x-k8s.io/v1alpha4, expected v1beta2 or v1beta1"
    assert str(caught.value) == f"Machine default/w-1: {seen}"


@pytest.mark.parametrize("version", ["v1beta3", "v1"])
def test_newer_api_version_is_not_known_and_not_malformed(version: str) -> None:
    with pytest.raises(UnknownApi, match=f"/{version} is not known: the newest known API version is v1beta2"):
        read_api_version(machine(version), MACHINE)
