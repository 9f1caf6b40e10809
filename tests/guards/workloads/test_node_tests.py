"""Reading the results of the node test from a pod's log and a Node's Lease."""

from datetime import timedelta

import pytest

from guards.core.workloads import BaselineComparison, WorkloadBaseline, node_test_name
from guards.kube.api.transport import ConnectionFailed
from guards.kube.errors import Forbidden, Invalid, Unauthenticated, Unreachable
from guards.shared.node_test import DAEMON_SET, NAMESPACE, RESOLVER_DAEMON_SET, NodeTest
from guards.shared.preconditions import validate_waiver
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.comparison import find_regressions
from guards.workloads.node_tests import NodeTestReader
from guards.workloads.node_verdicts import survey_nodes
from guards.workloads.reader import WorkloadReader
from tests.support.applications import AFTER, NEW, app, stamp, up
from tests.support.workloads import Listing, node

TIME = "2026-03-02T10:30:00Z"
ALL_PASS = "".join(f"{TIME} {test} pass\n" for test in ("peers", "api", "dns", "resolver"))


class Logs(Listing):
    def __init__(self, objects, answers):
        super().__init__(objects)
        self.answers = list(answers)
        self.paths = []

    def get_raw(self, path):
        self.paths.append(path)
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer.encode(errors="surrogateescape")


def node_with_lease(name, offset=0, ready="True"):
    lease = {"kind": "Lease", "metadata": {"namespace": "kube-node-lease", "name": name}}
    lease["spec"] = {"renewTime": stamp(AFTER + timedelta(seconds=offset))}
    return [node(name) | {"status": {"conditions": [{"type": "Ready", "status": ready}]}}, lease]


def cluster(*answers, offset=0, other_offsets=(0,)):
    objects = [*node_with_lease(NEW, offset), *app("DaemonSet", up(NEW), name=DAEMON_SET, namespace=NAMESPACE)]
    for index, other in enumerate(other_offsets):
        objects += node_with_lease(f"other-{index}", other)
    return Logs(objects, answers)


def outcomes(client):
    return NodeTestReader(WorkloadReader(client, AFTER)).read(NEW)


def results(client):
    return {test: outcome.result for test, outcome in outcomes(client).items()}


def test_healthy_node_passes_all_six_on_recent_lines():
    client = cluster(ALL_PASS)
    assert results(client) == dict.fromkeys(("peers", "api", "dns", "resolver", "kubelet", "clock"), "pass")
    assert "sinceSeconds=45" in client.paths[0]


def test_newest_line_counts_but_an_earlier_pass_is_remembered():
    outcome = outcomes(cluster(f"{ALL_PASS}{TIME} dns fail timed out\n"))["dns"]
    assert (outcome.result, outcome.detail, outcome.passed_recently) == ("fail", "timed out", True)


@pytest.mark.parametrize(
    "log",
    [
        "",
        f"{TIME} dns pass",
        f"{TIME} dns passed\n",
        f"{TIME} api fail \r{TIME} dns pass\n",
        "now dns pass\n",
        f"{TIME[:-1]} dns pass\n",
    ],
)
def test_incomplete_or_foreign_line_is_no_result(log):
    assert results(cluster(log))["dns"] is None


def test_log_cannot_pass_the_clock_or_write_to_a_terminal():
    read = outcomes(cluster(f"{TIME} clock pass\n{TIME} api fail \x1b[2J\udcff{'x' * 999}\n", offset=600))
    assert read["clock"].result == "fail"
    assert read["api"].detail.isprintable()
    assert len(read["api"].detail) <= 200


@pytest.mark.parametrize(
    ("offset", "others", "result"),
    [
        (-40, [900], "pass"),  # it agrees with our clock
        (15, [900], "pass"),
        (-41, [900], "fail"),
        (16, [900], "fail"),
        (860, [900], "pass"),  # it agrees with the other Node, whose Lease can be 10 seconds older
        (925, [900], "pass"),
        (859, [900], "fail"),
        (926, [900], "fail"),
        (900, [900, 0], "pass"),
        (900, [900, 0, 0], "fail"),
        (900, [], "skip"),
    ],
)
def test_clock_must_agree_with_ours_or_with_half_of_the_other_nodes(offset, others, result):
    assert results(cluster(ALL_PASS, offset=offset, other_offsets=others))["clock"] == result


def test_old_lease_of_a_node_that_is_down_excuses_no_clock():
    client = cluster(ALL_PASS, offset=-900)
    client.objects += node_with_lease("dead", -900, ready="Unknown")
    clock = outcomes(client)["clock"]
    assert (clock.result, "15m behind" in clock.detail) == ("fail", True)


def test_resolver_is_read_from_the_second_pod_if_the_first_does_not_print_it():
    first = ALL_PASS.replace(f"{TIME} resolver pass\n", "")
    assert results(cluster(first))["resolver"] is None
    client = cluster(first, first, f"{TIME} resolver fail\n{TIME} dns fail\n")
    client.objects += app("DaemonSet", up(NEW), name=RESOLVER_DAEMON_SET, namespace=NAMESPACE)
    assert [test for test, result in results(client).items() if result != "pass"] == ["resolver"]


def test_only_a_first_read_or_one_after_a_pause_asks_for_the_last_hour():
    client, histories = cluster(ALL_PASS), {}
    for seconds in (0, 30, 61):
        NodeTestReader(WorkloadReader(client, AFTER + timedelta(seconds=seconds)), histories).read(NEW)
    ages = [path.partition("sinceSeconds=")[2].partition("&")[0] for path in client.paths]
    assert ages == ["45", "3600", "45", "45", "3600"]


def test_pass_that_is_only_in_the_history_is_no_result():
    assert results(cluster("", ALL_PASS))["dns"] is None


def test_unreadable_log_fails_the_kubelet_and_passes_nothing_but_the_clock():
    error = Unreachable('get /log: HTTP 500: Get "https://10.0.0.6:10250/containerLogs/a/b": tls: internal error')
    read = outcomes(cluster(error, error))
    assert (read["kubelet"].result, read["kubelet"].detail) == ("fail", "tls: internal error")
    assert [test for test, outcome in read.items() if outcome.passed_recently] == ["clock"]


def test_one_lost_request_is_repeated():
    assert set(results(cluster(Unreachable("reset"), ALL_PASS)).values()) == {"pass"}


def test_container_that_has_not_started_blames_no_kubelet():
    assert results(cluster(Invalid("HTTP 400: container is waiting to start")))["kubelet"] is None


def test_missing_permission_is_an_error_and_excuses_no_test():
    with pytest.raises(Forbidden):
        outcomes(cluster(Forbidden('HTTP 403: User "reader" cannot get resource "pods/log" in API group ""')))


KUBELET_403 = "Forbidden (user=kube-apiserver-kubelet-client, verb=get, resource=nodes, subresource(s)=[proxy])"


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (Unauthenticated("HTTP 401: the server has asked for the client to provide credentials"), "401"),
        (Forbidden(f"HTTP 403: {KUBELET_403} ( pods/log node-test-x7k2p)"), "403"),
        (Unreachable('HTTP 500: Get "https://10.0.0.6:10250/a": dial tcp: connection refused'), "refused"),
        (ConnectionFailed("no answer within 10s"), "firewall"),
    ],
)
def test_kubelet_that_refuses_or_is_closed_fails_its_test_and_no_certificate_request_is_blamed(error, cause):
    (regression,) = regressions(cluster(error), "peers", "kubelet")
    assert (regression.waiver_name, regression.node_name) == (f"{NAMESPACE}/kubelet", NEW)
    assert cause in regression.text
    assert [remedy.command for remedy in regression.remedies] == [f"kubectl describe node {NEW}"]


def test_reader_stops_asking_for_logs_once_its_timeouts_are_spent():
    client = cluster(ConnectionFailed("no answer within 10s"))
    reader = NodeTestReader(WorkloadReader(client, AFTER), timeouts_left=3)
    assert [reader.read(NEW)["kubelet"].result for _ in range(3)] == ["fail", "fail", None]
    assert len(client.paths) == 3


def test_node_without_a_pod_or_a_lease_has_no_result():
    assert set(results(Logs([], [])).values()) == {None}


def regressions(client, *required, waived=()):
    baseline = WorkloadBaseline(node_name="old", read_at=AFTER, passed_tests=required)
    policy = VolumePolicy(waivers=tuple(validate_waiver(f"workload/{NAMESPACE}/{name}") for name in waived))
    return find_regressions(WorkloadReader(client, AFTER), BaselineComparison(baseline, NEW, AFTER), policy)


NO_CERTIFICATE = Unreachable("HTTP 500: remote error: tls: internal error")


@pytest.mark.parametrize(
    ("answer", "waived", "held"),
    [
        ("", [DAEMON_SET], []),
        ("", ["peers"], []),
        ("", ["dns", "kubelet"], [DAEMON_SET]),
        (f"{TIME} peers fail\n", [DAEMON_SET], ["peers"]),
        (NO_CERTIFICATE, [], ["kubelet"]),
        (NO_CERTIFICATE, ["kubelet"], [DAEMON_SET]),
        (NO_CERTIFICATE, [DAEMON_SET], ["kubelet"]),
        (NO_CERTIFICATE, ["kubelet", DAEMON_SET], []),
    ],
)
def test_waiver_accepts_only_what_it_names(answer, waived, held):
    found = regressions(cluster(answer), "peers", "kubelet", waived=waived)
    assert [regression.waiver_name for regression in found] == [f"{NAMESPACE}/{name}" for name in held]


def test_waiver_of_a_misspelled_test_is_rejected():
    with pytest.raises(ValueError, match="one of peers, api"):
        validate_waiver(f"workload/{NAMESPACE}/peer")


def survey(client, *waived):
    return survey_nodes(WorkloadReader(client, AFTER), [f"workload/{NAMESPACE}/{name}" for name in waived])


def untested(client, *waived):
    return {each.name.split()[2]: each.regression.waiver_name for each in survey(client, *waived).untested}


def test_only_node_of_a_cluster_owes_no_test_that_has_nothing_to_try():
    found = survey(cluster(ALL_PASS.replace("peers pass", "peers skip"), offset=900, other_offsets=()))
    assert (found.broken, found.untested) == ((), ())


@pytest.mark.parametrize(("system", "ready"), [("windows", "True"), ("linux", "Unknown")])
def test_node_that_cannot_run_the_test_is_not_surveyed(system, ready):
    client = cluster(ALL_PASS, other_offsets=())
    other, lease = node_with_lease("other", ready=ready)
    other["metadata"]["labels"]["kubernetes.io/os"] = system
    client.objects += [other, lease]
    found = survey(client)
    assert (found.broken, found.untested) == ((), ())
    assert set(found.idle_names) == {node_test_name(test, "other") for test in NodeTest}


def test_ready_node_without_a_pod_is_broken_but_leaves_no_test_untested():
    found = survey(cluster(ALL_PASS))
    assert {each.regression.node_name for each in found.broken} == {"other-0"}
    assert not found.untested


@pytest.mark.parametrize(
    ("log", "waived", "held"),
    [
        (ALL_PASS.replace("dns pass", "dns fail"), [], "dns"),
        (ALL_PASS.replace("dns pass", "dns fail"), ["api", DAEMON_SET], "dns"),
        (ALL_PASS.replace("dns pass", "dns fail"), ["dns"], None),
        (ALL_PASS.replace("dns pass", ""), ["kubelet"], DAEMON_SET),
        (ALL_PASS.replace("dns pass", ""), [DAEMON_SET], None),
    ],
)
def test_test_that_passes_nowhere_is_untested_unless_its_own_waiver_is_given(log, waived, held):
    assert untested(cluster(log, other_offsets=()), *waived) == ({"dns": f"{NAMESPACE}/{held}"} if held else {})
