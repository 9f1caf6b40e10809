"""Which changes of an application hold a rollout, and which do not."""

import pytest

from tests.support.applications import (
    AFTER,
    BEFORE,
    MEANWHILE,
    NEW,
    OLD,
    OTHER,
    app,
    compare,
    down,
    finished,
    losses,
    pending,
    pinned_to,
    restarted,
    terminating,
    unready,
    up,
)
from tests.support.workloads import HOSTNAME, node

WEB = ["shop/web"]
COUNTED = ["Deployment", "StatefulSet"]
OPERATED = ["Cluster", "StrimziPodSet", "Rollout", "ReplicaSet"]
BUILT_IN = ["DaemonSet", *COUNTED]

DAEMONS = {
    "Ready on the successor": ([up(NEW)], []),
    "broken elsewhere": ([up(NEW), down(OTHER)], []),
    "surging": ([down(NEW, "ContainerCreating"), up(NEW)], []),
    "restarted once while the Node came up": ([restarted(NEW, AFTER, ago=40, count=1)], []),
    "crashing": ([down(NEW), up(OTHER)], WEB),
    "between two crashes": ([restarted(NEW, AFTER, count=6)], WEB),
    "failing its probe": ([unready(NEW)], WEB),
    "only elsewhere": ([up(OTHER)], WEB),
    "left over on the old Node": ([up(OLD)], WEB),
    "terminating": ([terminating(up(NEW))], WEB),
    "rejected by the kubelet": ([finished(NEW)], WEB),
    "without pods": ([], WEB),
}


@pytest.mark.parametrize("case", DAEMONS)
def test_daemonset_needs_a_ready_pod_on_the_successor(case):
    pods, expected = DAEMONS[case]
    assert losses(app("DaemonSet", up(OLD), up(OTHER)), app("DaemonSet", *pods)) == expected


COUNTS = {
    "moved to the successor": ([up(OLD)], [up(NEW)], []),
    "moved elsewhere": ([up(OLD)], [up(OTHER)], []),
    "as broken as before": ([up(OLD), down(OTHER)], [up(NEW), down(OTHER)], []),
    "scaling up": ([up(OLD)], [up(NEW), pending(), pending()], []),
    "scaled down": ([up(OLD), up(OTHER), up(OTHER)], [up(OTHER)], []),
    "scaled to zero": ([up(OLD)], [], []),
    "sibling was between two crashes": ([up(OLD), restarted(OTHER, BEFORE)], [up(NEW), down(OTHER)], []),
    "sibling was terminating": ([up(OLD), terminating(up(OTHER))], [up(NEW), pending()], []),
    "crashing": ([up(OLD)], [down(NEW)], WEB),
    "crashing elsewhere": ([up(OLD)], [down(OTHER)], WEB),
    "between two crashes": ([up(OLD)], [restarted(NEW, AFTER, count=6)], WEB),
    "one short": ([up(OLD), up(OTHER)], [pending(), up(OTHER)], WEB),
    "one of two on the Node": ([up(OLD), up(OLD)], [up(NEW), pending()], WEB),
    "more broken than before": ([up(OLD), down(OTHER)], [down(NEW), down(OTHER)], WEB),
    "scaled down and broken": ([up(OLD), up(OTHER), up(OTHER)], [up(OTHER), down(NEW)], WEB),
    "only the leaving pod is Ready": ([up(OLD)], [terminating(up(OLD)), pending()], WEB),
    "an evicted pod excuses nothing": ([up(OLD), finished(OTHER)], [down(NEW)], WEB),
}


@pytest.mark.parametrize("kind", COUNTED + OPERATED)
@pytest.mark.parametrize("case", COUNTS)
def test_owner_owes_its_earlier_ready_count(kind, case):
    before, after, expected = COUNTS[case]
    assert losses(app(kind, *before), app(kind, *after)) == expected


@pytest.mark.parametrize("kind", COUNTED + OPERATED)
def test_scale_down_that_keeps_a_long_broken_pod_holds_nothing(kind):
    before = app(kind, down(OTHER), up(OLD), up(OTHER))
    assert losses(before, app(kind, down(OTHER), up(NEW))) == []


@pytest.mark.parametrize("kind", COUNTED)
def test_pod_that_cannot_be_created_holds(kind):
    assert losses(app(kind, up(OLD)), app(kind, replicas=1)) == WEB


@pytest.mark.parametrize("kind", OPERATED)
@pytest.mark.parametrize("phase", ["Failed", "Succeeded"])
def test_finished_pod_of_an_operator_is_not_broken(kind, phase):
    assert losses(app(kind, up(OLD), up(OTHER)), app(kind, up(NEW), finished(OTHER, phase))) == []


@pytest.mark.parametrize("kind", BUILT_IN + OPERATED)
class TestEveryKind:
    def test_deleted(self, kind):
        assert losses(app(kind, up(OLD)), []) == []

    def test_deleted_in_the_foreground(self, kind):
        assert losses(app(kind, up(OLD)), [terminating(item) for item in app(kind, down(NEW))]) == []

    def test_updated(self, kind):
        assert losses(app(kind, up(OLD)), app(kind, up(NEW), version=2)) == []

    def test_update_that_never_becomes_ready(self, kind):
        assert losses(app(kind, up(OLD)), app(kind, down(NEW), version=2)) == WEB

    def test_renamed(self, kind):
        assert losses(app(kind, up(OLD)), app(kind, up(NEW), name="store", created=MEANWHILE)) == []

    def test_deleted_beside_a_long_broken_neighbour(self, kind):
        after = app(kind, down(NEW), name="junk")
        assert losses(app(kind, up(OLD)) + app(kind, down(OLD), name="junk"), after) == []

    def test_deleted_while_another_namespace_gets_a_broken_one(self, kind):
        assert losses(app(kind, up(OLD)), app(kind, down(NEW), namespace="lab", created=MEANWHILE)) == []

    def test_new_broken_neighbour(self, kind):
        after = app(kind, up(NEW)) + app(kind, down(NEW), name="junk", created=MEANWHILE)
        assert losses(app(kind, up(OLD)), after) == []

    def test_no_pod_on_the_node(self, kind):
        assert losses(app(kind, up(OTHER)), app(kind, down(NEW))) == []

    def test_namesakes_do_not_stand_in(self, kind):
        namesakes = app(kind, up(NEW), namespace="lab") + app("InstanceManager", up(NEW))
        assert losses(app(kind, up(OLD)), namesakes + app(kind, down(NEW))) == WEB

    def test_reused_node_name(self, kind):
        before = app(kind, up(OLD))
        assert losses(before, app(kind, up(OLD)), new=node(OLD)) == []
        assert losses(before, app(kind, down(OLD)), new=node(OLD)) == WEB


@pytest.mark.parametrize("kind", BUILT_IN)
def test_rename_that_never_becomes_ready_holds_and_can_be_waived(kind):
    before = app(kind, up(OLD))
    after = app(kind, down(NEW), name="store", created=MEANWHILE)
    (regression,) = compare(before, after)
    assert "shop/store" in regression.text
    assert losses(before, after, waivers=(f"workload/{regression.waiver_name}",)) == []


def test_new_workload_of_another_kind_is_no_rename():
    assert losses(app("Deployment", up(OLD)), app("StatefulSet", down(NEW), created=MEANWHILE)) == []


def test_new_daemonset_for_other_nodes_is_no_rename():
    after = app("DaemonSet", name="gpu", created=MEANWHILE, nodeSelector={"gpu": "yes"})
    assert losses(app("DaemonSet", up(OLD)), after) == []


def test_surge_of_a_rolling_update_is_not_owed():
    before = app("Deployment", up(OLD), up(OTHER), up(OTHER), replicas=2)
    assert losses(before, app("Deployment", up(NEW), up(OTHER), version=2)) == []


@pytest.mark.parametrize(("state", "expected"), [(up(OTHER), []), (pending(), WEB)])
def test_virtual_machine_counts_although_its_pod_never_restarts(state, expected):
    before = app("VirtualMachineInstance", up(OLD), restartPolicy="Never")
    after = app("VirtualMachineInstance", finished(OLD, "Succeeded"), state, restartPolicy="Never")
    assert losses(before, after) == expected


@pytest.mark.parametrize("kind", ["Deployment", "DaemonSet"], ids=["Rook", "Piraeus"])
@pytest.mark.parametrize(("state", "count"), [(up(NEW), 0), (down(NEW), 1)])
def test_workload_per_node_is_followed_to_the_successor(kind, state, count):
    before = app(kind, up(OLD), name=f"storage.{OLD}", nodeSelector={HOSTNAME: OLD})
    after = app(kind, state, name=f"storage.{NEW}", nodeSelector={HOSTNAME: NEW}, created=MEANWHILE)
    assert len(losses(before, after)) == count


@pytest.mark.parametrize(
    "pin",
    [lambda name: {"affinity": pinned_to(name)}, lambda name: {"nodeSelector": {HOSTNAME: name}}],
    ids=["field", "label"],
)
@pytest.mark.parametrize(("state", "count"), [(up(NEW), 0), (down(NEW), 1)])
def test_leftover_satellite_of_the_old_node_is_not_owed(pin, state, count):
    before = app("DaemonSet", up(OLD), name=f"satellite.{OLD}", **pin(OLD))
    after = app("DaemonSet", state, name=f"satellite.{NEW}", created=MEANWHILE, **pin(NEW))
    assert len(losses(before, [before[0], *after])) == count


def test_application_that_is_tied_to_the_old_hostname_holds():
    tied = {"nodeSelector": {HOSTNAME: OLD}}
    assert losses(app("Deployment", up(OLD), **tied), app("Deployment", pending(), **tied)) == WEB


@pytest.mark.parametrize(
    ("waiver", "expected"),
    [
        ("workload/shop/web", []),
        ("workload/shop/*", []),
        ("workload", []),
        ("workload/shop/we", WEB),
        ("workload/lab/web", WEB),
        ("local-volume/shop/web", WEB),
    ],
)
def test_waiver_covers_only_what_it_names(waiver, expected):
    assert losses(app("DaemonSet", up(OLD)), app("DaemonSet", down(NEW)), waivers=(waiver,)) == expected


def test_comparison_ends_after_25_regressions():
    before, after = [], []
    names = [f"app-{number:02}" for number in range(27)]
    for name in names:
        before += app("DaemonSet", up(OLD), name=name)
        after += app("DaemonSet", down(NEW), name=name)
    assert losses(before, after, waivers=("workload/shop/app-00",)) == [f"shop/{name}" for name in names[1:26]]


@pytest.mark.parametrize("kind", BUILT_IN)
@pytest.mark.parametrize(("ago", "expected"), [(9, WEB), (10, [])])
def test_first_crash_counts_for_ten_seconds(kind, ago, expected):
    assert losses(app(kind, up(OLD)), app(kind, restarted(NEW, AFTER, count=1, ago=ago))) == expected


def test_rollout_is_not_taken_for_the_idle_deployment_that_it_refers_to():
    idle = app("Deployment")
    assert losses(idle + app("Rollout", up(OLD)), idle + app("Rollout", down(NEW))) == WEB


def test_scale_down_to_one_broken_pod_holds():
    assert losses(app("Deployment", up(OLD), down(OTHER)), app("Deployment", down(NEW))) == WEB


def test_satellite_that_returns_to_a_reused_name_is_not_renamed():
    satellite = app("DaemonSet", up(OLD), affinity=pinned_to(OLD))
    junk = app("DaemonSet", down(OLD), name="junk", created=MEANWHILE)
    assert losses(satellite, satellite + junk, new=node(OLD)) == []


def test_rename_in_the_second_of_the_baseline_is_followed():
    after = app("Deployment", down(NEW), name="store", created=BEFORE)
    assert losses(app("Deployment", up(OLD)), after) == ["shop/store"]


def test_pod_that_crashes_as_it_did_before_is_subtracted_once():
    before = app("Deployment", up(OLD), down(OLD))
    assert losses(before, app("Deployment", up(NEW), restarted(NEW, AFTER))) == []


def test_pod_outside_the_selector_does_not_stand_in():
    daemon_set, pod = app("DaemonSet", up(NEW))
    pod["metadata"]["labels"] = {"app": "debug"}
    assert losses(app("DaemonSet", up(OLD)), [daemon_set, pod]) == WEB


def test_crashing_neighbour_on_the_successor_holds_nothing():
    after = app("Deployment", up(NEW)) + app("Deployment", restarted(NEW, AFTER), name="junk")
    assert losses(app("Deployment", up(OLD)), after) == []


def test_terminating_pod_does_not_lower_what_is_owed():
    before = app("Deployment", up(OLD), up(OTHER), terminating(up(OTHER)), replicas=2)
    assert losses(before, app("Deployment", down(NEW), up(OTHER))) == WEB
