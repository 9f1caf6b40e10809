"""Reading the results of the node test from a pod's log and a Node's Lease."""

from contextlib import nullcontext
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.workloads import (
    BaselineComparison,
    BrokenWorkload,
    Regression,
    Survey,
    WorkloadBaseline,
    node_test_name,
)
from guards.kube.api.exchange import ConnectionFailed
from guards.kube.errors import Forbidden, Invalid, Unauthenticated, Unreachable
from guards.shared.node_test import DAEMON_SET, NAMESPACE, RESOLVER_DAEMON_SET, NodeTest
from guards.shared.preconditions import validate_waiver
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.comparison import find_regressions
from guards.workloads.node_tests import MissingNodeTest, NodeTestReader, require_node_test
from guards.workloads.node_verdicts import survey_nodes
from guards.workloads.reader import WorkloadReader
from tests.support.applications import AFTER, BEFORE, MEANWHILE, NEW, app, stamp, up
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
    assert {test: result for test, result in results(client).items() if result != "pass"} == {"resolver": "fail"}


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
    assert read["kubelet"].is_tls_error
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


def test_clock_without_a_verdict_says_why():
    assert "Lease" in outcomes(Logs([], []))["clock"].detail
    assert "Ready" in outcomes(cluster(ALL_PASS, offset=900, other_offsets=()))["clock"].detail


@pytest.mark.parametrize(
    ("offset", "others", "words"),
    [(900, [0, 300, 300, 600, 600], "10m ahead"), (900, [0, 300, 600, 600], "10m ahead"), (26, [0], "1m ahead")],
)
def test_wrong_clock_is_described_by_its_median_offset(offset, others, words):
    assert f" {words}" in outcomes(cluster(ALL_PASS, offset=offset, other_offsets=others))["clock"].detail


def test_line_without_a_detail_has_none():
    assert outcomes(cluster(f"{TIME} dns fail\n"))["dns"].detail == ""


def test_kubelets_error_is_what_follows_the_last_url():
    error = Unreachable('Get "https://api/log": HTTP 500: Get "https://10.0.0.6:10250/a": tls: internal error')
    assert outcomes(cluster(error))["kubelet"].detail == "tls: internal error"


def test_log_is_asked_of_the_pod_on_the_node():
    client = cluster(ALL_PASS)
    outcomes(client)
    assert client.paths[0].startswith(f"/api/v1/namespaces/{NAMESPACE}/pods/{DAEMON_SET}-0/log?")


@pytest.mark.parametrize(
    ("exists", "waived", "is_missing"), [(True, "", False), (False, "dns", True), (False, DAEMON_SET, False)]
)
def test_daemon_set_must_exist_unless_it_is_waived(exists, waived, is_missing):
    view = WorkloadReader(cluster(ALL_PASS) if exists else Logs([], []), AFTER)
    with pytest.raises(MissingNodeTest, match=DAEMON_SET) if is_missing else nullcontext():
        require_node_test(view, [f"workload/{NAMESPACE}/{waived}"])


def test_untested_test_shows_a_failure_rather_than_a_missing_result():
    client = cluster(ALL_PASS.replace("dns pass", "dns fail"), other_offsets=())
    client.objects[:0] = node_with_lease("a-node-without-a-pod")
    assert untested(client) == {"dns": f"{NAMESPACE}/dns"}


@pytest.mark.parametrize(("waived", "cause"), [([], "kubelet"), (["kubelet"], DAEMON_SET)])
def test_survey_blames_the_kubelet_for_the_results_that_it_does_not_serve(waived, cause):
    found = untested(cluster(NO_CERTIFICATE, other_offsets=()), *waived)
    assert found["peers"] == f"{NAMESPACE}/{cause}"


def test_survey_blames_no_kubelet_for_a_wrong_clock():
    found = survey(cluster(NO_CERTIFICATE, offset=900))
    waiver_names = {each.name: each.regression.waiver_name for each in found.broken}
    assert waiver_names[node_test_name("clock", NEW)] == f"{NAMESPACE}/clock"


def test_last_timeout_may_be_spent_on_the_repeat_of_a_request():
    assert results(cluster(ConnectionFailed("no answer within 10s"), ALL_PASS))["kubelet"] == "pass"


def test_survey_of_the_nodes_joins_that_of_the_workloads_with_the_nodes_creation_times():
    client = cluster(ALL_PASS.replace("dns pass", "dns fail"), other_offsets=())
    client.objects += [*node_with_lease("down", ready="Unknown"), *node_with_lease("just-joined", ready="False")]
    nodes = [item for item in client.objects if item["kind"] == "Node"]
    for item, created_at in zip(nodes, (BEFORE, MEANWHILE, AFTER), strict=True):
        item["metadata"] |= {"creationTimestamp": stamp(created_at)}
        item["metadata"]["labels"]["kubernetes.io/os"] = "linux"
    web = BrokenWorkload("web", Regression("shop/web", "web is down"))
    idle = {"idle_names": ("idle",), "idle_created_at": {"idle": BEFORE}}
    found = survey(client).added_to(Survey(began_at=AFTER, is_first=False, broken=(web,), **idle))

    assert [(each.name, each.created_at) for each in found.broken] == [
        (node_test_name("dns", NEW), BEFORE),
        ("web", None),
    ]
    assert [each.name for each in found.untested] == ["node test dns on every Node"]
    assert set(found.idle_names) == found.idle_created_at.keys()
    assert (found.idle_created_at[node_test_name("dns", "down")], found.idle_created_at["idle"]) == (MEANWHILE, BEFORE)
    assert found.newest_created_at == MEANWHILE


@pytest.mark.parametrize("newest", [None, BEFORE])
def test_nodes_without_a_creation_time_leave_the_newest_one_as_it_is(newest):
    workloads = Survey(began_at=AFTER, is_first=False, newest_created_at=newest)
    assert survey(cluster(ALL_PASS)).added_to(workloads).newest_created_at == newest


@pytest.mark.parametrize(("log", "count"), [(ALL_PASS, 1), (f"{ALL_PASS}{TIME} dns fail\n", 2)])
def test_survey_reads_the_last_hour_only_where_a_test_has_just_failed(log, count):
    client = cluster(log)
    survey(client)
    assert len(client.paths) == count


def test_name_of_a_pod_cannot_change_the_path_of_the_request():
    client = cluster(ALL_PASS)
    view = WorkloadReader(client, AFTER)
    view.recent_log(replace(view.pods_on(NEW)[0], namespace="a/b", name="c/d"), timedelta(seconds=1), 1)
    assert client.paths[0].startswith("/api/v1/namespaces/a%2Fb/pods/c%2Fd/log?")
