"""The labels and resources of the old Node that its pods used."""

import pytest

from tests.support.applications import (
    MEANWHILE,
    NEW,
    OLD,
    OTHER,
    affinity,
    app,
    compare,
    down,
    losses,
    pending,
    pinned_to,
    requesting,
    term,
    up,
)
from tests.support.workloads import HOSTNAME, node

GPU = "nvidia.com/gpu"
DISK = ["label/disk"]
SSD = {"nodeSelector": {"disk": "ssd"}}
EITHER = {"affinity": affinity([term("disk", "In", "ssd")], [term("fast", "Exists")])}
PREFERENCE = {"weight": 1, "preference": {"matchExpressions": [term("disk", "Exists")]}}


def requiring(*expression):
    return {"affinity": affinity([term(*expression)])}


def losses_after_moving(spec, old, new, kind="Deployment", **policy):
    """The pod works on another Node afterwards, so only the successor itself can hold."""
    return losses(app(kind, up(OLD), **spec), app(kind, up(OTHER), **spec), old, new, **policy)


LABELS = {
    "kept": (SSD, {"disk": "ssd"}, []),
    "lost": (SSD, {}, DISK),
    "changed": (SSD, {"disk": "hdd"}, DISK),
    "unused": ({}, {}, []),
    "preferred": (
        {"affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [PREFERENCE]}}},
        {},
        [],
    ),
    "In, another accepted value": (requiring("disk", "In", "ssd", "nvme"), {"disk": "nvme"}, []),
    "In, a refused value": (requiring("disk", "In", "ssd", "nvme"), {"disk": "hdd"}, DISK),
    "Exists, changed": (requiring("disk", "Exists"), {"disk": "hdd"}, []),
    "Exists, lost": (requiring("disk", "Exists"), {}, DISK),
    "NotIn": (requiring("disk", "NotIn", "hdd"), {}, []),
    "DoesNotExist": (requiring("spot", "DoesNotExist"), {}, []),
    "Gt, kept": (requiring("cores", "Gt", "4"), {"cores": "16"}, []),
    "Gt, lost": (requiring("cores", "Gt", "4"), {}, ["label/cores"]),
    "Lt, lost": (requiring("cores", "Lt", "9"), {}, ["label/cores"]),
    "empty value, kept": ({"nodeSelector": {"role": ""}}, {"role": ""}, []),
    "empty value, lost": ({"nodeSelector": {"role": ""}}, {}, ["label/role"]),
    "empty value, changed": ({"nodeSelector": {"role": ""}}, {"role": "true"}, ["label/role"]),
    "the same alternative": (EITHER, {"disk": "ssd"}, []),
    "the other alternative": (EITHER, {"fast": "yes"}, []),
    "no alternative": (EITHER, {}, DISK),
    "hostname": (requiring(HOSTNAME, "In", OLD, OTHER), {}, []),
}


@pytest.mark.parametrize("kind", ["Deployment", "Cluster"])
@pytest.mark.parametrize("case", LABELS)
def test_successor_needs_the_labels_that_a_pod_required(kind, case):
    spec, labels, expected = LABELS[case]
    old = node(OLD, {"disk": "ssd", "cores": "8", "role": ""})
    assert losses_after_moving(spec, old, node(NEW, labels), kind) == expected


@pytest.mark.parametrize(
    ("key", "before", "after"),
    [
        ("topology.topolvm.io/node", OLD, NEW),
        ("feature.node.kubernetes.io/kernel-version.full", "6.12.6-talos", "6.12.18-talos"),
        ("feature.node.kubernetes.io/system-os_release.VERSION_ID", "v1.9.1", "v1.10.0"),
        ("extensions.talos.dev/iscsi-tools", "v0.1.6", "v0.2.0"),
        ("metal3.io/uuid", "0b1f6c1e-52a4-4c0e-9d55-7c1d2f3a4b5c", "9e8d7c6b-1a2b-4c3d-8e9f-0a1b2c3d4e5f"),
    ],
)
def test_name_version_or_id_may_change_but_not_vanish(key, before, after):
    spec = {"nodeSelector": {key: before}}
    old = node(OLD, {key: before})
    assert losses_after_moving(spec, old, node(NEW, {key: after})) == []
    assert losses_after_moving(spec, old, node(NEW)) == [f"label/{key}"]


def test_label_that_the_old_node_had_lost_already_is_not_owed():
    assert losses_after_moving(SSD, node(OLD), node(NEW)) == []


@pytest.mark.parametrize("field", ["containers", "initContainers"])
@pytest.mark.parametrize(
    ("resource", "requested", "offered", "holds"),
    [
        (GPU, "1", "1", False),
        (GPU, "1", "0", True),
        (GPU, "1", None, True),
        (GPU, "0", None, False),
        ("devices.kubevirt.io/kvm", "1", "1k", False),
        ("hugepages-2Mi", "2Gi", "1Gi", False),
        ("hugepages-2Mi", "2Gi", "0", True),
        ("cpu", "1", None, False),
    ],
)
def test_successor_offers_some_of_a_requested_resource(field, resource, requested, offered, holds):
    old = node(OLD, resources={resource: "4", "example.org/unused": "1"})
    new = node(NEW, resources={resource: offered} if offered else {})
    expected = [f"resource/{resource}"] if holds else []
    assert losses_after_moving({field: requesting(resource, requested)}, old, new) == expected


NEEDY = SSD | {"containers": requesting(GPU)}
EQUIPPED = node(OLD, {"disk": "ssd"}, {GPU: "1"})
BOTH = ["label/disk", f"resource/{GPU}"]
FATES = {
    "deleted": ([], []),
    "updated to need neither": (app("Deployment", up(NEW)), []),
    "updated to need one": (app("Deployment", up(OTHER), **SSD), DISK),
    "updated otherwise": (app("Deployment", up(OTHER), priorityClassName="high", **NEEDY), BOTH),
    "renamed": (app("Deployment", up(OTHER), name="store", created=MEANWHILE, **NEEDY), BOTH),
}


@pytest.mark.parametrize("case", FATES)
def test_needs_follow_the_application(case):
    after, expected = FATES[case]
    assert sorted(losses(app("Deployment", up(OLD), **NEEDY), after, EQUIPPED)) == expected


@pytest.mark.parametrize("after", [[], app("Cluster", up(NEW))], ids=["deleted", "updated"])
def test_needs_of_an_operated_application_end_with_it(after):
    assert losses(app("Cluster", up(OLD), **NEEDY), after, EQUIPPED) == []


def test_what_a_job_used_is_owed_after_it_has_finished():
    assert sorted(losses(app("Job", up(OLD), restartPolicy="Never", **NEEDY), [], EQUIPPED)) == BOTH


def test_what_a_broken_pod_used_is_not_owed():
    assert losses(app("Deployment", down(OLD), **NEEDY), app("Deployment", pending(), **NEEDY), EQUIPPED) == []


@pytest.mark.parametrize(("waived", "expected"), [(BOTH[0], BOTH[1:]), (BOTH[1], DISK), ("shop/web", [])])
def test_need_can_be_waived(waived, expected):
    assert losses_after_moving(NEEDY, EQUIPPED, node(NEW), waivers=(f"workload/{waived}",)) == expected


@pytest.mark.parametrize("spec", [SSD, requiring("disk", "Exists")], ids=["selector", "affinity"])
@pytest.mark.parametrize("version", [1, 2])
def test_daemonset_whose_label_is_lost_holds_until_that_is_waived(spec, version):
    before = app("DaemonSet", up(OLD), **spec)
    after = app("DaemonSet", version=version, **spec)
    assert "label/disk" in losses(before, after, EQUIPPED)
    assert losses(before, after, EQUIPPED, waivers=("workload/label/disk",)) == []


def test_daemonset_that_was_updated_to_run_elsewhere_holds_nothing():
    assert losses(app("DaemonSet", up(OLD)), app("DaemonSet", up(OTHER), **SSD)) == []


@pytest.mark.parametrize(("state", "count"), [(up(NEW), 0), (down(NEW), 1)])
def test_gpu_driver_per_kernel_is_followed_to_the_new_kernel(state, count):
    kernel = "feature.node.kubernetes.io/kernel-version.full"
    before = app("DaemonSet", up(OLD), name="driver-6.12.6", nodeSelector={kernel: "6.12.6"})
    after = app("DaemonSet", state, name="driver-6.12.9", nodeSelector={kernel: "6.12.9"}, created=MEANWHILE)
    assert (
        len(losses(before, [before[0], *after], node(OLD, {kernel: "6.12.6"}), node(NEW, {kernel: "6.12.9"}))) == count
    )


TAINTED = {"spec": {"taints": [{"key": "node.cilium.io/agent-not-ready", "effect": "NoSchedule"}]}}


@pytest.mark.parametrize("version", [1, 2])
def test_new_taint_that_keeps_a_daemonset_away_holds(version):
    taint, regression = compare(app("DaemonSet", up(OLD)), app("DaemonSet", version=version), new=node(NEW) | TAINTED)
    assert taint.waiver_name == "taint/node.cilium.io/agent-not-ready"
    assert f"shop/web has no pod on Node {NEW}" in regression.text
    assert "node.cilium.io/agent-not-ready:NoSchedule" in regression.text


def test_daemonset_that_was_updated_to_respect_an_old_taint_holds_nothing():
    taints = {"spec": {"taints": [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]}}
    before = app("DaemonSet", up(OLD), tolerations=[{"operator": "Exists"}])
    assert losses(before, app("DaemonSet", up(OTHER)), node(OLD) | taints, node(NEW) | taints) == []


@pytest.mark.parametrize(("observed", "scheduled", "holds"), [(2, 1, False), (1, 1, True), (2, 0, True)])
def test_update_excuses_a_missing_daemon_only_once_it_is_carried_out(observed, scheduled, holds):
    after = app("DaemonSet", pending(affinity=pinned_to(OTHER)), **requiring("disk", "Exists"))
    after[0]["metadata"]["generation"] = 2
    after[0]["status"] = {
        "observedGeneration": observed,
        "currentNumberScheduled": scheduled,
        "desiredNumberScheduled": 1,
    }
    assert bool(losses(app("DaemonSet", up(OLD)), after)) == holds


def test_needs_that_a_webhook_adds_outlast_an_update():
    before = app("Deployment", up(OLD))
    after = app("Deployment", up(OTHER), version=2)
    for _, pod in (before, after):
        pod["spec"] |= NEEDY
    assert losses(before, after, EQUIPPED) == BOTH


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"topologySpreadConstraints": [{"topologyKey": "disk", "whenUnsatisfiable": "DoNotSchedule"}]}, DISK),
        ({"topologySpreadConstraints": [{"topologyKey": "disk", "whenUnsatisfiable": "ScheduleAnyway"}]}, []),
        (
            {
                "affinity": {
                    "podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "disk"}]}
                }
            },
            DISK,
        ),
        (SSD | requiring(HOSTNAME, "Exists"), DISK),
    ],
)
def test_labels_outside_the_node_affinity_are_required_too(spec, expected):
    assert losses_after_moving(spec, EQUIPPED, node(NEW)) == expected


def test_need_of_two_applications_is_reported_once():
    before = app("Job", up(OLD), name="a", **NEEDY) + app("Job", up(OLD), name="b", **NEEDY)
    assert [regression.text for regression in compare(before, [], EQUIPPED)] == [
        "Node new-node lacks the label disk=ssd, which Job shop/a required",
        "Node new-node offers no nvidia.com/gpu, which Job shop/a used",
    ]


def test_waiver_of_a_label_that_is_present_excuses_no_missing_daemon():
    before, after = app("DaemonSet", up(OLD), **SSD), app("DaemonSet", **SSD)
    successor = node(NEW, {"disk": "ssd"})
    assert losses(before, after, EQUIPPED, successor, waivers=("workload/label/disk",)) == ["shop/web"]


def test_need_holds_although_another_pod_of_the_owner_lacks_it():
    after = app("Cluster", up(OTHER), **NEEDY) + app("Cluster", up(OTHER))
    assert losses(app("Cluster", up(OLD), **NEEDY), after, EQUIPPED) == BOTH


def test_needs_of_a_daemonset_for_the_old_node_alone_are_owed():
    before = app("DaemonSet", up(OLD), affinity=pinned_to(OLD), **NEEDY)
    assert losses(before, before[:1], EQUIPPED) == BOTH


def test_order_of_keys_is_no_update_of_a_daemonset():
    before = app("DaemonSet", up(OLD), tolerations=[{"key": "gpu", "operator": "Exists"}])
    after = app("DaemonSet", tolerations=[{"operator": "Exists", "key": "gpu"}])
    assert losses(before, after) == ["shop/web"]
