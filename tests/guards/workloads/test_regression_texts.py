"""What a regression says, and when it offers to delete a claim."""

import pytest

from guards.shared.messages.remedies import Risk
from guards.shared.storage import Data, VolumeDeclaration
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
    pending,
    pinned_to,
    requesting,
    restarted,
    stamp,
    term,
    unready,
    up,
)
from tests.support.workloads import HOSTNAME, node


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "StatefulSet", "Cluster"])
@pytest.mark.parametrize(
    ("state", "reason"),
    [
        (down(NEW), "CrashLoopBackOff"),
        (down(NEW, "ImagePullBackOff"), "ImagePullBackOff"),
        (unready(NEW), "ContainersNotReady"),
    ],
)
def test_text_names_the_workload_its_pod_the_node_and_the_reason(kind, state, reason):
    (regression,) = compare(app(kind, down(OTHER), up(OLD)), app(kind, down(OTHER), state))
    assert regression.node_name == NEW
    for part in (kind, "shop/web", "pod web-1", f"Node {NEW}", reason):
        assert part in regression.text


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "Cluster"])
def test_text_quotes_the_scheduler(kind):
    after = app(kind, down(OTHER), pending(affinity=pinned_to(NEW)))
    (regression,) = compare(app(kind, down(OTHER), up(OLD)), after)
    assert "web-1" in regression.text
    assert "Insufficient memory" in regression.text


def test_text_names_the_init_container_that_crashes():
    state = down(NEW, "PodInitializing")
    loader = {"name": "drbd-module-loader", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
    done = {"name": "setup", "ready": True, "state": {"terminated": {"exitCode": 0, "reason": "Completed"}}}
    state["status"]["initContainerStatuses"] = [done, loader]
    (regression,) = compare(app("DaemonSet", up(OLD)), app("DaemonSet", state))
    assert "drbd-module-loader" in regression.text
    assert "CrashLoopBackOff" in regression.text


def test_text_says_why_no_pod_was_created():
    after = app("Deployment", replicas=1)
    after[0]["status"]["conditions"] = [
        {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "exceeded quota"}
    ]
    (regression,) = compare(app("Deployment", up(OLD)), after)
    assert "exceeded quota" in regression.text
    assert regression.node_name == ""


MOUNT = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data-web-0"}}]}
DISPOSABLE = VolumeDeclaration(storage_class="local", data=Data.DISPOSABLE)


def bound_claim(*hostnames, key=HOSTNAME, name="data-web-0", driver="topolvm.io"):
    reference = {"namespace": "shop", "name": name}
    common = {"apiVersion": "v1", "status": {"phase": "Bound"}}
    claim = {
        "kind": "PersistentVolumeClaim",
        "metadata": reference,
        "spec": {"volumeName": f"pv-{name}", "storageClassName": "local"},
    }
    spec = {"storageClassName": "local", "claimRef": reference, "csi": {"driver": driver, "volumeHandle": "1"}}
    if hostnames:
        spec["nodeAffinity"] = {
            "required": {"nodeSelectorTerms": [{"matchExpressions": [term(key, "In", *hostnames)]}]}
        }
    return [
        common | claim,
        common | {"kind": "PersistentVolume", "metadata": {"name": f"pv-{name}", "uid": "1"}, "spec": spec},
    ]


def stranded(storage, **options):
    after = app("StatefulSet", pending("3 node(s) had volume node affinity conflict"), **MOUNT)
    (regression,) = compare(app("StatefulSet", up(OLD), **MOUNT) + storage, after + storage, **options)
    return regression


def offers_deletion(regression):
    commands = [command for remedy in regression.remedies for command in remedy.commands]
    return any("delete" in command and "data-web-0" in command for command in commands)


POLICIES = {
    "nothing": ({}, False),
    "disposable class": ({"declarations": (DISPOSABLE,)}, True),
    "disposable driver": ({"declarations": (VolumeDeclaration("topolvm.io", data=Data.DISPOSABLE),)}, True),
    "another class": ({"declarations": (VolumeDeclaration("topolvm.io", "scratch", Data.DISPOSABLE),)}, False),
    "external": ({"declarations": (VolumeDeclaration("topolvm.io", data=Data.EXTERNAL),)}, False),
    "checked": ({"declarations": (VolumeDeclaration("topolvm.io", check="replicas"),)}, False),
    "waived": ({"waivers": ("local-volume/shop/data-web-0",)}, True),
    "waived as unguarded": ({"waivers": ("unguarded-volume/claim/shop/data-web-0",)}, False),
    "another claim waived": ({"waivers": ("local-volume/shop/data-web-1",)}, False),
}


@pytest.mark.parametrize("case", POLICIES)
def test_stranded_claim_is_offered_for_deletion_only_if_expendable(case):
    policy, offered = POLICIES[case]
    regression = stranded(bound_claim(OLD), **policy)
    assert "data-web-0" in regression.text
    assert offers_deletion(regression) == offered


PLACES = {
    "own topology key": (bound_claim(OLD, key="topology.topolvm.io/node"), {}, True),
    "hostname differs from the name": (bound_claim("rack-1"), {"old": node(OLD, {HOSTNAME: "rack-1"})}, True),
    "on another Node": (bound_claim(OTHER), {}, False),
    "also on another Node": (bound_claim(OLD, OTHER), {}, False),
    "on the network": (bound_claim(), {}, False),
    "reused Node name": (bound_claim(OLD), {"new": node(OLD)}, False),
    "reused hostname": (bound_claim(OLD), {"new": node(NEW, {HOSTNAME: OLD})}, False),
    "no volume": (bound_claim(OLD)[:1], {}, False),
    "no claim": ([], {}, False),
}


@pytest.mark.parametrize("case", PLACES)
def test_claim_is_stranded_only_if_no_node_is_left_for_it(case):
    storage, nodes, offered = PLACES[case]
    assert offers_deletion(stranded(storage, declarations=(DISPOSABLE,), **nodes)) == offered


@pytest.mark.parametrize(
    ("reason", "offered"),
    [("PodInitializing", True), ("ContainerCreating", True), ("ImagePullBackOff", False), ("CrashLoopBackOff", False)],
)
def test_claim_on_a_reused_name_is_stranded_if_it_does_not_mount(reason, offered):
    after = app("StatefulSet", down(OLD, reason), **MOUNT) + bound_claim(OLD)
    (regression,) = compare(app("StatefulSet", up(OLD), **MOUNT), after, new=node(OLD), declarations=(DISPOSABLE,))
    assert offers_deletion(regression) == offered


def test_claim_that_is_newer_than_the_baseline_is_not_offered():
    storage = bound_claim(OLD)
    storage[0]["metadata"]["creationTimestamp"] = stamp(MEANWHILE)
    assert not offers_deletion(stranded(storage, declarations=(DISPOSABLE,)))


def test_claim_is_deleted_before_its_pod():
    claim, pod = stranded(bound_claim(OLD), declarations=(DISPOSABLE,)).remedies[-1].commands
    assert claim.endswith("-n shop delete pvc data-web-0 --wait=false")
    assert pod.endswith("-n shop delete pod web-0")


@pytest.mark.parametrize(
    ("state", "reason"), [(finished(NEW), "Error, exit code 137"), (restarted(NEW, AFTER), "it keeps restarting")]
)
def test_text_describes_a_container_that_is_not_waiting(state, reason):
    (regression,) = compare(app("DaemonSet", up(OLD)), app("DaemonSet", state))
    assert f"container main: {reason}" in regression.text


@pytest.mark.parametrize(
    ("pods", "command"),
    [([down(NEW)], "kubectl -n shop describe pod web-0"), ([], "kubectl -n shop describe deployment web")],
)
def test_remedy_describes_the_pod_or_else_its_controller(pods, command):
    (regression,) = compare(app("Deployment", up(OLD)), app("Deployment", *pods, replicas=1))
    assert [remedy.commands for remedy in regression.remedies] == [(command,)]


@pytest.mark.parametrize("spec", [{"nodeSelector": {"disk": "ssd"}}, {"containers": requesting("example.org/gpu")}])
def test_remedy_for_a_lost_label_or_resource_describes_the_node(spec):
    (regression,) = compare(app("Job", up(OLD), **spec), [], node(OLD, {"disk": "ssd"}, {"example.org/gpu": "1"}))
    assert [remedy.commands for remedy in regression.remedies] == [(f"kubectl describe node {NEW}",)]


def test_text_for_a_missing_pod_without_a_known_cause():
    (regression,) = compare(app("Deployment", up(OLD)), app("Deployment", replicas=1))
    assert regression.text == "Deployment shop/web has 0 of 1 pods Ready: no further pod has been created"


@pytest.mark.parametrize(("kind", "must_create"), [("StatefulSet", False), ("Deployment", True)])
def test_user_creates_the_claim_again_except_for_a_statefulset(kind, must_create):
    after = app(kind, pending(), **MOUNT) + bound_claim(OLD)
    (regression,) = compare(app(kind, up(OLD)), after, declarations=(DISPOSABLE,))
    instruction = regression.remedies[-1].text
    assert regression.text.startswith(f"{kind} shop/web")
    assert instruction.startswith("delete pod web-0")
    assert ("create the claim again" in instruction) == must_create


@pytest.mark.parametrize(
    ("state", "successor"),
    [(down(NEW, "ContainerCreating"), node(NEW, {HOSTNAME: OLD})), (pending(), node(OLD, {HOSTNAME: "rack-1"}))],
    ids=["same hostname", "same name"],
)
def test_deleting_risks_data_if_the_successor_may_have_the_volume(state, successor):
    after = app("StatefulSet", state, **MOUNT) + bound_claim(OLD)
    (regression,) = compare(app("StatefulSet", up(OLD)), after, new=successor, declarations=(DISPOSABLE,))
    assert regression.remedies[-1].loss is Risk.DATA


INTACT_CLAIMS = {
    "on the network": bound_claim(name="intact"),
    "on another Node": bound_claim(OTHER, name="intact"),
    "fits the successor": bound_claim(OLD, key="rack", name="intact"),
    "external, in a zone with the Node's name": bound_claim(OLD, key="zone", name="intact", driver="ebs.csi.aws.com"),
}


@pytest.mark.parametrize("case", INTACT_CLAIMS)
def test_only_the_stranded_one_of_two_claims_is_offered(case):
    volumes = [{"name": "intact", "persistentVolumeClaim": {"claimName": "intact"}}, *MOUNT["volumes"]]
    after = app("StatefulSet", pending(), volumes=volumes) + INTACT_CLAIMS[case] + bound_claim(OLD)
    successor = node(NEW, {"rack": OLD})
    (regression,) = compare(app("StatefulSet", up(OLD)), after, new=successor, declarations=(DISPOSABLE,))
    assert offers_deletion(regression)
    assert "intact" not in regression.text


def test_claim_from_the_second_of_the_baseline_is_offered():
    storage = bound_claim(OLD)
    storage[0]["metadata"]["creationTimestamp"] = stamp(BEFORE)
    assert offers_deletion(stranded(storage, declarations=(DISPOSABLE,)))
