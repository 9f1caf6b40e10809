"""An application's writable `hostPath` holds the machine that may have its data, and nothing else does."""

from dataclasses import replace

import pytest

from guards.core.gate.preconditions.volumes import find_wipe_blockers
from guards.shared.preconditions import validate_waiver
from guards.shared.storage import Data, VolumeDeclaration, encode_volumes
from guards.shared.workload_access import LOCAL_VOLUME_ACCESS
from tests.guards.probes.test_informed_answers import CHECKED, advice, last_waiver
from tests.guards.probes.test_unguarded import ALL, probed, waits
from tests.guards.probes.test_unguarded import world as world
from tests.guards.probes.test_volumes import prober
from tests.support.gate.polls import OLD, make_poll
from tests.support.gate.preconditions import permitted
from tests.support.storage.cloudnativepg import HOSTNAME, Account, on, serve
from workflows.plan.preconditions import unmet_precondition_notices

KEY = "local-volume/db/app/srv/data"
EARLIER, THEN, LATER = (f"2026-01-01T0{hour}:00:00Z" for hour in (1, 2, 3))
PINS = {
    "nodeSelector": {"nodeSelector": {HOSTNAME: "node-w-2"}},
    "affinity": {
        "affinity": {
            "nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": on("node-w-2")["nodeAffinity"]["required"]
            }
        }
    },
}


def pod_spec(path="/srv/data", source=None, mount=None, containers="containers", **fields):
    volumes = [{"name": "data", "hostPath": {"path": path} | (source or {})}]
    return {"volumes": volumes, containers: [{"volumeMounts": [{"name": "data"} | (mount or {})]}]} | fields


def add_pod(world, node="node-w-1", spec=None, owner=("StatefulSet", "app"), name="app-0", **head):
    if owner:
        head["ownerReferences"] = [{"kind": owner[0], "name": owner[1], "controller": True}]
    return world.add("pods", name, "db", head, spec=(spec or pod_spec()) | {"nodeName": node})


def add_template(world, spec, plural="statefulsets"):
    world.add(plural, "app", "db", spec={"replicas": 0, "template": {"spec": spec}})


def blocked(poll):
    """Return the waivers that each machine needs before it may be wiped."""
    result = {}
    for pool in poll.snapshot.pools:
        for outcome in find_wipe_blockers(poll, pool, poll.snapshot.machines_in_pool(pool)):
            result.setdefault(outcome.machine_name, []).append(outcome.key)
    return result


def holds(*lines, **state):
    return blocked(probed(*lines, w=OLD, **state))


@pytest.mark.parametrize("state", [ALL, {}], ids=["allVolumes", "localVolumes"])
def test_directory_holds_its_machine_until_the_printed_waiver_is_added(world, state):
    add_pod(world)
    assert holds(**state) == {"w-1": [KEY]}
    assert permitted(probed(w=OLD, **state)) == []
    text = advice(**state)
    assert all(fact in text for fact in ("db/app-0", "/srv/data", "node-w-1"))
    assert permitted(probed(w=OLD, waive=last_waiver(text), **state))


@pytest.mark.parametrize(
    "path",
    [
        *("/var/lib/postgresql", "/var/mnt/media", "/mnt", "/etc/pihole", "/usr/local/pgsql", "/run/media/disk"),
        *("/device-data", "/library", "/var/logbook", "/var/lib/kubelet/mine", "/dev/../srv", "/srv/Filme & Fotos"),
        "/srv" + "/long" * 80,
    ],
    ids=lambda path: path[:30],
)
def test_directory_of_an_application_has_a_valid_waiver(world, path):
    add_pod(world, spec=pod_spec(path))
    (key,) = holds()["w-1"]
    assert holds(waive=validate_waiver(key)) == {}


def test_directories_that_no_waiver_can_spell_do_not_share_one(world):
    add_pod(world, spec=pod_spec("/srv/фото"))
    add_pod(world, spec=pod_spec("/srv/кино"), name="app-1")
    first, second = holds()["w-1"]
    assert holds(waive=first) == {"w-1": [second]}


@pytest.mark.parametrize(
    "spec",
    [pod_spec(containers="initContainers"), pod_spec("/", mount={"subPath": "srv/data"}), pod_spec("/srv/data/")],
)
def test_any_writable_mount_counts(world, spec):
    add_pod(world, spec=spec)
    assert holds() == {"w-1": [KEY]}


@pytest.mark.parametrize(
    ("owner", "head"),
    [
        (("ReplicaSet", "app-5d4f"), {"labels": {"pod-template-hash": "5d4f"}}),
        (("Job", "app-29456789"), {}),
        (("Job", "app"), {}),
        (("Prometheus", "app"), {}),
        (None, {"name": "app"}),
    ],
    ids=["Deployment", "CronJob", "Job", "operator", "no owner"],
)
def test_finished_pod_counts_and_its_waiver_outlasts_it(world, owner, head):
    add_pod(world, owner=owner, **{"name": "app-x7k2p"} | head)["status"] = {"phase": "Succeeded"}
    assert holds() == {"w-1": [KEY]}


@pytest.mark.parametrize(
    "path",
    [
        *("/", "/dev/dri", "/dev/bus/usb", "/sys", "/proc", "/lib/modules", "/etc/localtime", "/etc/ssl/certs"),
        *("/run/udev", "/run/nvidia/validations", "/var/run/docker.sock", "/opt/agent/api.sock", "/var/log/pods"),
        *("/var/lib/kubelet", "/var/lib/kubelet/pods", "/var/lib/k0s/kubelet/plugins/driver.longhorn.io", "/tmp/x"),
        *("/var/lib/cephcsi/rook-ceph.rbd.csi.ceph.com", "/var/lib/rook/rook-ceph/log", "/var/lib/etcd"),
    ],
)
def test_directory_of_the_system_holds_nothing(world, path):
    add_pod(world, spec=pod_spec(path))
    assert holds(**ALL) == {}


@pytest.mark.parametrize(
    "pod",
    [
        {"owner": ("DaemonSet", "app")},
        {"owner": ("Node", "node-w-1")},
        {"owner": None, "annotations": {"kubernetes.io/config.mirror": "1"}},
        {"labels": {"rook_cluster": "rook-ceph"}},
        {"labels": {"longhorn.io/managed-by": "longhorn-manager"}},
        {"owner": None, "name": "helper-pod-create-pvc-0a1b2c3d-0a1b-0a1b-0a1b-0a1b2c3d4e5f"},
        {"spec": pod_spec(mount={"readOnly": True})},
        {"spec": pod_spec(mount={"name": "another"})},
        *({"spec": pod_spec(source={"type": kind})} for kind in ("Socket", "CharDevice", "BlockDevice")),
    ],
)
def test_pod_without_data_of_its_own_holds_nothing(world, pod):
    add_pod(world, **pod)
    assert holds(**ALL) == {}


@pytest.mark.parametrize(
    ("line", "is_held"),
    [
        (VolumeDeclaration("hostPath", data=Data.DISPOSABLE), False),
        (VolumeDeclaration("hostPath", "", check="copies"), False),
        (VolumeDeclaration("hostPath", "", check="missing"), True),
        (VolumeDeclaration("hostPath", "local-path", Data.DISPOSABLE), True),
        (VolumeDeclaration("local", data=Data.DISPOSABLE), True),
    ],
)
def test_line_for_the_driver_host_path_accounts_for_it(world, line, is_held):
    add_pod(world)
    assert bool(holds(line, **CHECKED)) is is_held


@pytest.mark.parametrize("plural", ["deployments", "statefulsets"])
@pytest.mark.parametrize("pin", [*PINS.values(), {"nodeName": "node-w-2"}], ids=[*PINS, "nodeName"])
def test_pinned_workload_without_a_pod_holds_its_machine(world, pin, plural):
    add_template(world, pod_spec(**pin), plural)
    assert holds() == {"w-2": [KEY]}
    world.objects.pop(("nodes", "node-w-2"))
    assert holds() == {"w-2": [KEY]}, "a machine outlives its Node"


@pytest.mark.parametrize("pin", PINS)
def test_pending_pod_holds_the_machine_that_it_is_pinned_to(world, pin):
    add_pod(world, node="", spec=pod_spec(**PINS[pin]))
    assert holds() == {"w-2": [KEY]}


def test_unpinned_workload_without_a_pod_holds_every_machine_that_it_can_run_on(world):
    for number in (1, 2, 3):
        world.objects["nodes", f"node-cp-{number}"]["spec"] = {"taints": [{"key": "cp", "effect": "NoSchedule"}]}
    world.objects["nodes", "node-w-1"]["spec"] = {"taints": [{"key": "node.kubernetes.io/unschedulable"}]}
    add_template(world, pod_spec())
    assert set(holds()) == {"w-1", "w-2", "w-3"}
    add_template(world, pod_spec(tolerations=[{"key": "cp"}]))
    assert "cp-1" in holds()
    add_pod(world, "node-w-3")
    assert holds() == {"w-3": [KEY]}


def cordon(node):
    node["spec"] = {"unschedulable": True}
    node["metadata"]["managedFields"] = [{"time": THEN, "fieldsV1": {"f:spec": {"f:unschedulable": {}}}}]


def fail(node):
    node["metadata"]["creationTimestamp"] = THEN
    node["status"] = {"conditions": [{"type": "Ready", "status": "Unknown", "lastTransitionTime": LATER}]}


@pytest.mark.parametrize("close", [cordon, fail])
def test_pod_that_may_have_left_a_drained_or_dead_node_holds_that_machine_too(world, close):
    close(world.objects["nodes", "node-w-1"])
    add_pod(world, "node-w-2", creationTimestamp=EARLIER)
    assert holds() == {"w-2": [KEY]}
    add_pod(world, "node-w-2", pod_spec(**PINS["nodeSelector"]), creationTimestamp=LATER)
    assert holds() == {"w-2": [KEY]}

    add_pod(world, "node-w-2", creationTimestamp=THEN)
    assert holds() == {"w-1": [f"{KEY}/node-w-1"], "w-2": [KEY]}
    assert holds(waive=f"{KEY}/node-w-1") == {"w-2": [KEY]}
    assert holds(waive=KEY) == {}


def test_pod_that_may_have_left_a_deleted_node_holds_its_machine(world):
    del world.objects["nodes", "node-w-1"]
    add_pod(world, "node-w-2", creationTimestamp=THEN)
    assert holds() == {"w-1": [f"{KEY}/node-w-1"], "w-2": [KEY]}
    add_pod(world, "node-w-2", pod_spec(nodeSelector={"kubernetes.io/hostname": "node-w-2"}), creationTimestamp=THEN)
    assert holds() == {"w-2": [KEY]}


@pytest.fixture
def next_poll():
    """Return a function that evaluates the precondition again, in the same process."""
    poll = make_poll(preconditions="localVolumes", volumes=encode_volumes(()), w=OLD)
    of_the_pod = prober(poll)

    def evaluate(**first_worker):
        machines = (replace(each, **first_worker) if each.name == "w-1" else each for each in poll.snapshot.machines)
        snapshot = of_the_pod.with_results(replace(poll.snapshot, machines=tuple(machines)), fresh=True)
        return blocked(replace(poll, snapshot=snapshot))

    return evaluate


def test_hold_outlasts_the_pod_but_not_the_machine(world, next_poll):
    add_pod(world)
    assert next_poll() == {"w-1": [KEY]}
    world.objects.pop(("pods", "app-0"))
    assert next_poll() == {"w-1": [f"{KEY}/node-w-1"]}
    assert next_poll(uid="successor-with-the-same-node-name") == {}


def test_hold_ends_once_the_workload_has_moved_to_a_claim(world, next_poll):
    add_pod(world)
    add_template(world, pod_spec())
    assert next_poll() == {"w-1": [KEY]}
    add_pod(world, "node-w-2")
    assert set(next_poll()) == {"w-1", "w-2"}
    add_template(world, {})
    add_pod(world, spec={"volumes": []})
    assert next_poll() == {}


def test_templates_that_cannot_be_listed_hold_the_pool_and_name_connect(world, monkeypatch):
    serve(world, monkeypatch, without=[grant for grant in LOCAL_VOLUME_ACCESS if grant.group == "apps"])
    assert waits() == ["local-volume/w"]
    assert "capi-rollout connect" in advice()


@pytest.mark.parametrize("state", [{"w": OLD}, {}], ids=["pending rollout", "none"])
def test_plan_lists_it_with_its_waiver(world, state):
    add_pod(world, "node-w-3")
    (notice,) = [each for each in unmet_precondition_notices(probed(**state, **ALL)) if each.rule == "local-volume"]
    assert notice.machine == "w-3"
    assert any(KEY in remedy.text for remedy in notice.remedies)
    assert not [each for each in unmet_precondition_notices(probed(waive=KEY, **state)) if each.rule == "local-volume"]


def test_one_list_of_the_pods_also_places_the_claims(world, monkeypatch):
    world.claim("files", {"hostPath": {"path": "/files"}})
    add_pod(world, spec={"volumes": [{"persistentVolumeClaim": {"claimName": "files"}}]})
    listed = []
    monkeypatch.setattr(Account, "_require", lambda _self, _verb, kind, _namespace: listed.append(kind.plural))
    assert holds() == {"w-1": ["local-volume/db/files"]}
    assert listed.count("pods") == 1
