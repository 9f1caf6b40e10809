"""What a baseline records."""

import pytest

from guards.core.workloads import WorkloadBaseline
from tests.support.applications import (
    BEFORE,
    OLD,
    OTHER,
    affinity,
    app,
    baseline,
    down,
    finished,
    requesting,
    restarted,
    term,
    unready,
    up,
)
from tests.support.workloads import HOSTNAME, node

IGNORED = {
    "crashing": app("Deployment", down(OLD), up(OTHER)),
    "failing its probe": app("DaemonSet", unready(OLD)),
    "between two crashes": app("DaemonSet", restarted(OLD, BEFORE)),
    "crashing every two minutes": app("DaemonSet", restarted(OLD, BEFORE, ago=100, ran=120)),
    "evicted": app("Deployment", finished(OLD)),
    "bare pod": app("", up(OLD)),
    "owned by its Node, but no mirror pod": app("Node", up(OLD)),
    "Job": app("Job", up(OLD), restartPolicy="OnFailure"),
    "step of a run": app("Workflow", up(OLD), restartPolicy="Never"),
    "on another Node": app("Deployment", up(OTHER)),
}


@pytest.mark.parametrize("case", IGNORED)
def test_pod_is_not_recorded(case):
    assert baseline(IGNORED[case]).workloads == ()


RECOVERED = {
    "crash loop of yesterday": restarted(OLD, BEFORE, ago=86400),
    "first restart": restarted(OLD, BEFORE, ago=40, count=1, ran=86400),
    "weekly restart": restarted(OLD, BEFORE, ago=40, ran=7 * 86400),
}


@pytest.mark.parametrize("case", RECOVERED)
def test_restart_is_no_crash_loop(case):
    assert len(baseline(app("DaemonSet", RECOVERED[case])).workloads) == 1


@pytest.mark.parametrize(
    ("kind", "stored"),
    [("Deployment", "Deployment"), ("StatefulSet", "StatefulSet"), ("Cluster", "Cluster.postgresql.cnpg.io")],
)
def test_owner_is_recorded_once_with_its_counts(kind, stored):
    (workload,) = baseline(app(kind, up(OLD), up(OLD), up(OTHER), down(OTHER), name="my-web")).workloads
    assert (str(workload), workload.required_ready_count, workload.previously_broken_count) == (
        f"{stored} shop/my-web",
        3,
        1,
    )


def test_baseline_names_its_node_and_time():
    assert baseline([], node(OLD, {HOSTNAME: "rack-1"})) == WorkloadBaseline(
        node_name=OLD,
        hostname="rack-1",
        read_at=BEFORE,
        taints=(),
        served_load_balancers=True,
        labels=(f"{HOSTNAME}=rack-1",),
    )


@pytest.mark.parametrize(("total", "omitted"), [(249, 0), (250, 0), (251, 1)])
@pytest.mark.thorough
def test_at_most_250_entries_are_kept_with_daemonsets_first(total, omitted):
    objects = []
    for number in range(total - 1):
        objects += app("Deployment" if number else "Cluster", up(OLD), name=f"app{number}")
    recorded = baseline(objects + app("DaemonSet", up(OLD), name="zfs", namespace="zfs"))
    assert (len(recorded.workloads), recorded.omitted_count) == (total - omitted, omitted)
    assert recorded.workloads[0].name == "zfs"


@pytest.mark.parametrize(
    ("count", "ran", "ago", "works"),
    [
        (1, 60, 10, True),
        (2, 60, 79, False),
        (3, 60, 79, False),
        (3, 60, 80, True),
        (3, 599, 30, False),
        (3, 600, 30, True),
        (1, 600, 9, False),
        (1, 5, -3600, True),
    ],
)
def test_boundaries_of_a_crash_loop(count, ran, ago, works):
    state = restarted(OLD, BEFORE, count=count, ran=ran, ago=ago)
    assert bool(baseline(app("DaemonSet", state)).workloads) == works


@pytest.mark.parametrize(("replicas", "ready"), [(50, 1), (51, 2)])
def test_pods_on_other_nodes_are_read_only_for_a_small_workload(replicas, ready):
    objects = app("Deployment", up(OLD), restarted(OLD, BEFORE), restarted(OTHER, BEFORE), replicas=replicas)
    assert baseline(objects).workloads[0].required_ready_count == ready


@pytest.mark.parametrize("reported", [0, 2], ids=["lagging status", "surge"])
def test_single_replica_with_two_replica_sets_owes_one_pod(reported):
    objects = app("Deployment", up(OLD)) + app("Deployment", up(OLD), version=2)[1:]
    objects[0]["status"]["readyReplicas"] = reported
    (workload,) = baseline(objects).workloads
    assert (workload.required_ready_count, workload.previously_broken_count) == (1, 0)


def test_pod_of_a_deleted_controller_is_not_recorded():
    assert baseline(app("StatefulSet", up(OLD))[1:]).workloads == ()


def test_operator_is_recorded_with_its_label_and_without_its_jobs():
    (workload,) = baseline(app("Cluster", up(OLD), restartPolicy="Never") + app("Cluster", up(OLD))).workloads
    assert (workload.required_ready_count, workload.pod_selector) == (1, "cnpg.io/cluster=web")


def test_entries_do_not_depend_on_the_order_of_the_pods():
    objects = app("Deployment", up(OLD), name="b") + app("Deployment", up(OLD), name="a")
    assert [workload.name for workload in baseline(objects).workloads] == ["a", "b"]


def test_node_without_a_hostname_label_has_no_hostname():
    assert baseline([], node(OLD) | {"metadata": {"name": OLD}}).hostname == ""


def test_owner_that_no_label_names_has_no_selector():
    (pod,) = app("Cluster", up(OLD))
    pod["metadata"]["labels"] = {"role": "primary"}
    (workload,) = baseline([pod]).workloads
    assert (workload.required_ready_count, workload.pod_selector) == (1, "")


GPU = "nvidia.com/gpu"
KERNEL = "example.org/kernel-version"
EQUIPPED = node(OLD, {"disk": "ssd", KERNEL: "6.12"}, {GPU: "1", "example.org/unused": "1"})
NEEDS_SSD = {"nodeSelector": {"disk": "ssd"}}
NEEDS_GPU = {"containers": requesting(GPU)}


def recorded_needs(objects):
    (workload,) = baseline(objects, EQUIPPED).workloads
    return [*workload.required_node_labels, *workload.extended_resource_names]


def test_needs_of_all_pods_of_an_owner_are_recorded():
    objects = app("Cluster", up(OLD), **NEEDS_SSD) + app("Cluster", up(OLD), **NEEDS_GPU)
    assert recorded_needs(objects) == ["disk=ssd", GPU]


@pytest.mark.parametrize(("spec", "need"), [(NEEDS_SSD, "disk=ssd"), (NEEDS_GPU, GPU)])
def test_job_with_a_single_need_is_recorded(spec, need):
    assert recorded_needs(app("Job", up(OLD), **spec)) == [need]


@pytest.mark.parametrize("field", ["requests", "limits"])
def test_request_or_limit_alone_is_a_need(field):
    containers = [{"name": "main", "resources": {field: {GPU: "1"}}}]
    assert recorded_needs(app("Deployment", up(OLD), containers=containers)) == [GPU]


def test_need_that_a_webhook_adds_to_a_daemon_is_recorded():
    daemon_set, pod = app("DaemonSet", up(OLD))
    pod["spec"] |= NEEDS_GPU
    assert recorded_needs([daemon_set, pod]) == [GPU]


@pytest.mark.parametrize(
    ("expression", "ready"),
    [(term("disk", "In", "ssd"), 1), (term(KERNEL, "Exists"), 1), (term(KERNEL, "In", "6.12"), 0)],
)
def test_daemonset_owes_one_pod_unless_it_selects_a_changing_value(expression, ready):
    (workload,) = baseline(app("DaemonSet", up(OLD), affinity=affinity([expression])), EQUIPPED).workloads
    assert (workload.required_ready_count, workload.previously_broken_count) == (ready, 0)


@pytest.mark.parametrize(("first", "second"), [(NEEDS_SSD, NEEDS_GPU), (NEEDS_GPU, NEEDS_SSD)])
def test_needs_of_both_replica_sets_of_an_update_are_recorded(first, second):
    objects = app("Deployment", up(OLD), version=2, **first) + app("Deployment", up(OLD), **second)[1:]
    assert recorded_needs(objects) == ["disk=ssd", GPU]


def test_job_without_needs_does_not_hide_another_workload():
    objects = app("Job", up(OLD), name="a", restartPolicy="Never") + app("Deployment", up(OLD), name="b")
    assert [workload.name for workload in baseline(objects).workloads] == ["b"]
