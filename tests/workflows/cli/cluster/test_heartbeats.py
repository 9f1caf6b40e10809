"""The commands name a heartbeat hold before any run does, if the operator can read the Secret."""

import re
from collections.abc import Iterator
from contextlib import closing
from datetime import timedelta

import pytest

from guards.kube.api.clock import ServerClock
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from tests.support.api.faulty import failure, reply
from tests.support.checks.sources import KEY, TOKEN, Source, b64
from tests.support.cli.enforced import FIRST, Enforced, commands_in
from tests.support.rollouts.kubelets import lease, of_node

pytestmark = pytest.mark.thorough
DEAD = "apps-1"
STALE = f"Node {DEAD} of Machine {DEAD} has stopped renewing its Lease"


@pytest.fixture
def workload(lab: Enforced) -> Iterator[Source]:
    """Yield the API of a workload cluster in which one kubelet, whose clock is ahead, stopped a day ago."""
    lab.commit(FIRST)
    written = {m.name: ServerClock().now() + timedelta(days=-1 if m.name == DEAD else 1) for m in lab.person.machines()}
    items = [lease(name, "2099-01-01T00:00:00.000000Z", f"{at:%FT%TZ}") for name, at in written.items()]
    with closing(Source()) as server:
        serve_leases(server, items)
        yield server


def serve_leases(server: Source, items: list[dict]) -> None:
    server.versions["coordination.k8s.io"] = ["v1"]
    head = {"apiVersion": "coordination.k8s.io/v1", "kind": "LeaseList", "metadata": {"resourceVersion": "7"}}
    server.script = [reply(200, head | {"items": items})]


def store(lab: Enforced, workload: Source, *, marked: bool = True, code: int = 200) -> None:
    data = {KEY: b64(workload.kubeconfig())} | ({connected_marker_key("default", "homelab"): ""} if marked else {})
    head = {"name": KUBECONFIGS_SECRET, "namespace": "argo"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": head, "data": data}
    lab.secrets[KUBECONFIGS_SECRET] = code, secret if code == 200 else {"message": "forbidden"}


def printed(lab: Enforced, *argv: str) -> str:
    return re.sub(r"\s+", " ", lab.cli(*argv).output)


def test_every_command_names_the_dead_node(lab: Enforced, workload: Source) -> None:
    store(lab, workload)
    for command in ("status", "explain", "plan", f"gate open --reason test --machine {lab.outdated(FIRST)[0]}"):
        output = printed(lab, *command.split())
        assert STALE in output, command
        assert TOKEN not in output
    assert workload.seen[0].path.startswith("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases?")


def test_explain_offers_to_ignore_heartbeats_only_as_a_last_resort(lab: Enforced, workload: Source) -> None:
    store(lab, workload)
    advice, _, last_resort = lab.cli("explain").stdout.partition("Last resort")
    assert "kubectl get pods -A -o wide -l cluster.x-k8s.io/provider=cluster-api" in commands_in(advice)
    unmark = (
        f"""kubectl -n argo patch secret {KUBECONFIGS_SECRET} --type merge -p '{{"data":{{"{KEY}_connected":null}}}}'"""
    )
    assert commands_in(last_resort) == [unmark]


@pytest.mark.parametrize("options", [{"marked": False}, {"code": 403}])
def test_without_a_readable_mark_the_workload_cluster_is_not_asked(lab: Enforced, workload: Source, options) -> None:
    store(lab, workload, **options)
    assert "heartbeat" not in printed(lab, "status")
    assert workload.connections == []


@pytest.mark.deep
def test_leases_that_only_the_operator_cannot_reach_are_unknown(lab: Enforced, workload: Source) -> None:
    store(lab, workload)
    workload.script = [failure(503, "")]
    (insight,) = (each for each in lab.document("status")["insights"] if each["rule"] == "heartbeat")
    assert insight["level"] == "info"
    assert "unknown until a run evaluates it" in insight["what"]


@pytest.mark.deep
def test_status_and_explain_report_a_node_without_a_machine_outside_a_rollout(lab: Enforced) -> None:
    long_ago = "2020-01-01T00:00:00Z"
    names = ["came-back", *(machine.name for machine in lab.person.machines())]
    with closing(Source()) as server:
        serve_leases(server, [of_node(lease(name, "", long_ago), long_ago) for name in names])
        store(lab, server)
        (insight,) = (each for each in lab.document("status")["insights"] if each["rule"] == "stray-node")
        assert insight["level"] == "warning"
        assert "kubectl cordon came-back" in commands_in(lab.cli("explain").stdout)
