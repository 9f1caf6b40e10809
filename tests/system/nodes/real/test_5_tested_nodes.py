"""The node test on three control-plane machines and a worker, with CoreDNS and a new user's config.

Each test can run alone. With KEEP_LAB=1, the cluster stays for the next attempt.
"""

import os
import re
from collections.abc import Iterator
from dataclasses import replace

import pytest
import yaml

from ci.cluster.kind import docker
from ci.cluster.kind.cluster import STEP_IMAGE
from ci.cluster.kind.offline import upgradable
from ci.cluster.nodes import lab as nodes
from ci.cluster.settings import ARGO_NAMESPACE
from guards.shared import node_test
from tests.system.nodes.lab import Kubectl, Lab, Object, execute, holds, log, manifest, wait_for
from tests.system.nodes.observation import observed
from tests.system.nodes.outside import upstream_resolver, webhook_receiver

pytestmark = [pytest.mark.nodes, pytest.mark.timeout(3600)]
NAME = "tested"
MACHINES = 4
STUCK_AFTER = "3m"
"""The time until a hold pages. No stage of a healthy replacement may take as long."""
DROP_POD_TRAFFIC = "iptables -t mangle -A FORWARD -o eth0 -d 10.200.0.0/16 -j DROP"
CLOSED_KUBELET_PORT = "INPUT -p tcp --dport 10250 -j REJECT --reject-with tcp-reset"


@pytest.fixture(scope="module")
def notifications(management: None) -> Iterator[list[Object]]:
    with webhook_receiver(Kubectl(docker.KUBECONFIG, ARGO_NAMESPACE)) as received:
        yield received


@pytest.fixture(scope="module")
def cluster(notifications: list[Object]) -> Iterator[Lab]:
    upgradable.provide_python()
    execute("docker", "tag", STEP_IMAGE, nodes.PRELOADED_IMAGE)
    execute("kind", "load", "docker-image", nodes.PRELOADED_IMAGE, "--name", docker.NAME)
    with upstream_resolver():
        nodes.create(NAME, upgradable.WITH_PYTHON, workers=1)
        lab = Lab(NAME)
        system = replace(lab.workload, namespace="kube-system")
        system("apply", "-f", "-", stdin=manifest("dns.yaml", image=upgradable.COREDNS))
        system("rollout", "status", "deployment/dns", "--timeout=5m")
        install(lab)
        yield lab
    if not os.environ.get("KEEP_LAB"):
        lab.shell("capi-rollout uninstall --yes").wait()  # it restores the controllers' sync period
        nodes.remove(NAME)


def install(lab: Lab) -> None:
    path = lab.folder / "rollout.yaml"
    path.unlink()
    init = f"capi-rollout init --cluster {NAME}/{NAME} --image {nodes.PRELOADED_IMAGE} --install-crd"
    assert lab.shell(init).wait() == 0
    site = yaml.safe_load(path.read_text())
    site["preconditions"] = {"images": False, "nodeTest": upgradable.PYTHON}  # no public registry is contacted
    site["syncPeriod"] = "1m"  # as in a file that `install` writes itself
    site |= {"notify": {"receiver": "webhook"}, "parameters": {"stuckAfter": STUCK_AFTER}}
    site["clusters"][0]["trigger"] = False  # the backstop would race with `submit`
    path.write_text(yaml.safe_dump(site))
    assert lab.shell("capi-rollout install --yes").wait() == 0


@pytest.fixture
def lab(cluster: Lab, notifications: list[Object]) -> Lab:
    cluster.wait_until_settled(MACHINES)
    wait_for("each pod passes its tests", lambda: all_pods_pass(cluster), 180)
    notifications.clear()
    return cluster


def pods(lab: Lab) -> list[Object]:
    """Return the pods of the node test, of which each Node has two."""
    return lab.workload.get("-n", node_test.NAMESPACE, "pods")


def results(lab: Lab) -> dict[str, dict[str, str]]:
    """Return each Node's latest result of each test."""
    by_node: dict[str, dict[str, str]] = {}
    for pod in pods(lab):
        if pod["status"]["phase"] == "Running":
            lines = lab.workload("-n", node_test.NAMESPACE, "logs", "--tail=60", pod["metadata"]["name"]).splitlines()
            latest = {test: result for _time, test, result, *_detail in map(str.split, lines)}
            by_node.setdefault(pod["spec"]["nodeName"], {}).update(latest)
    return by_node


def all_pods_pass(lab: Lab) -> bool:
    return list(results(lab).values()) == [dict.fromkeys(node_test.POD_TESTS, "pass")] * MACHINES


def peak_memory(pod: Object) -> float:
    """Return the most MiB that the pod's process has had resident, including its libraries."""
    node = pod["spec"]["nodeName"]
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    tasks = execute("docker", "exec", node, "ctr", "--namespace=k8s.io", "tasks", "list")
    pid = re.search(rf"{container} +(\d+)", tasks)[1]
    status = execute("docker", "exec", node, "cat", f"/proc/{pid}/status")
    return int(re.search(r"VmHWM:\s+(\d+) kB", status)[1]) / 1024


def output_of(lab: Lab, arguments: str) -> str:
    """Return what the CLI prints, without its line breaks."""
    command = lab.shell(f"capi-rollout {arguments}")
    command.wait()
    return " ".join(command.output.split())


def test_doctor_names_the_node_whose_kubelet_cannot_be_reached(lab: Lab) -> None:
    (worker,) = lab.machines("workers")
    assert "no test fails on any Ready Node" in output_of(lab, "doctor")
    execute("docker", "exec", worker, "iptables", "-I", *CLOSED_KUBELET_PORT.split())
    try:
        report = output_of(lab, "doctor")
    finally:
        execute("docker", "exec", worker, "iptables", "-D", *CLOSED_KUBELET_PORT.split())
    assert f"test kubelet fails: the API server cannot read logs from the kubelet of {worker} (" in report
    assert len(re.findall(r"test \w+ fails", report)) == 1


def test_commit_that_drops_pod_traffic_costs_one_machine_and_is_reverted(lab: Lab, notifications: list[Object]) -> None:
    old = set(lab.machines())
    workers = lab.management.get(lab.workers)["spec"]["template"]
    control_plane = lab.management.get(lab.control_plane)["spec"]["kubeadmConfigSpec"]
    with observed(lab) as figures:
        lab.change_workers(DROP_POD_TRAFFIC)
        lab.change_control_plane(DROP_POD_TRAFFIC)
        run = lab.shell("capi-rollout submit --watch")
        wait_for("a page", lambda: not run.is_running or any(each["event"] == "waiting" for each in notifications), 900)
        assert [each["event"] for each in notifications] == ["started", "waiting"]
        (broken,) = set(lab.machines()) - old
        assert holds(lab.workload.get(f"node/{broken}"), "Ready")
        cause = f"pods on {broken} cannot reach other Nodes"
        assert cause.lower() in notifications[-1]["text"].lower()
        assert cause.lower() in output_of(lab, "explain").lower()
        failing = [node for node, latest in results(lab).items() if latest["peers"] != "pass"]
        assert failing == [broken]
        (gate,) = lab.management.get("rolloutpermits")
        (replacement,) = gate["status"]["replacements"].values()
        assert set(replacement["baseline"]["tests"]) == set(node_test.NodeTest)

        lab.management.patch(lab.workers, {"spec": {"template": workers}})
        lab.management.patch(lab.control_plane, {"spec": {"kubeadmConfigSpec": control_plane}})
        assert run.wait() == 0
    output_of(lab, "report")
    assert [each["event"] for each in notifications] == ["started", "waiting", "finished"]
    assert len(old - set(lab.machines())) == 1
    assert broken not in lab.machines()
    assert (figures["fewest nodes"], figures["fewest voters"]) == (MACHINES - 1, 2)


def test_good_commit_replaces_every_machine_with_no_hold(lab: Lab, notifications: list[Object]) -> None:
    old = set(lab.machines())
    with observed(lab) as figures:
        lab.change_workers()
        lab.change_control_plane()
        assert lab.shell("capi-rollout submit --watch").wait() == 0
    output_of(lab, "report")
    assert [each["event"] for each in notifications] == ["started", "finished"]
    assert old.isdisjoint(lab.machines())
    assert all_pods_pass(lab)
    assert (figures["fewest nodes"], figures["fewest voters"]) == (MACHINES - 1, 2)

    memory = {pod["metadata"]["name"]: peak_memory(pod) for pod in pods(lab)}
    log(f"peak MiB of the node test: {memory}")
    assert max(memory.values()) < 30
