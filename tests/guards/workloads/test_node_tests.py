"""Reading the results of the node test from a pod's log and a Node's Lease."""

from datetime import timedelta

import pytest

from guards.core.workloads import BaselineComparison, WorkloadBaseline
from guards.kube.errors import Forbidden, Invalid, Unreachable
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from guards.shared.preconditions import validate_waiver
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.comparison import find_regressions
from guards.workloads.node_tests import read_node_tests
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
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer.encode(errors="surrogateescape")


def cluster(*answers, offset=0):
    lease = {"kind": "Lease", "metadata": {"namespace": "kube-node-lease", "name": NEW}}
    lease["spec"] = {"renewTime": stamp(AFTER + timedelta(seconds=offset))}
    return Logs([lease, *app("DaemonSet", up(NEW), name=DAEMON_SET, namespace=NAMESPACE)], answers)


def outcomes(client):
    return read_node_tests(WorkloadReader(client, AFTER), NEW)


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
    "log", ["", f"{TIME} dns pass", f"{TIME} dns passed\n", f"{TIME} api fail \r{TIME} dns pass\n"]
)
def test_incomplete_or_foreign_line_is_no_result(log):
    assert results(cluster(log))["dns"] is None


def test_log_cannot_pass_the_clock_or_write_to_a_terminal():
    read = outcomes(cluster(f"{TIME} clock pass\n{TIME} api fail \x1b[2J\udcff{'x' * 999}\n", offset=600))
    assert read["clock"].result == "fail"
    assert read["api"].detail.isprintable()
    assert len(read["api"].detail) <= 200


@pytest.mark.parametrize(("offset", "result"), [(-41, "fail"), (-40, "pass"), (15, "pass"), (16, "fail")])
def test_tolerance_of_the_clock(offset, result):
    assert results(cluster(ALL_PASS, offset=offset))["clock"] == result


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
        outcomes(cluster(Forbidden("HTTP 403")))


def test_node_without_a_pod_or_a_lease_has_no_result():
    assert set(results(Logs([], [])).values()) == {None}


@pytest.mark.parametrize(("log", "held"), [("", []), (f"{TIME} peers fail\n", [f"{NAMESPACE}/peers"])])
def test_waiver_of_the_daemon_set_accepts_a_missing_result_but_no_failure(log, held):
    client = cluster(log)
    client.objects.append(node(NEW))
    baseline = WorkloadBaseline(node_name="old", read_at=AFTER, passed_tests=("peers",))
    policy = VolumePolicy(waivers=(validate_waiver(f"workload/{NAMESPACE}/{DAEMON_SET}"),))
    regressions = find_regressions(WorkloadReader(client, AFTER), BaselineComparison(baseline, NEW, AFTER), policy)
    assert [regression.waiver_name for regression in regressions] == held


def test_waiver_of_a_misspelled_test_is_rejected():
    with pytest.raises(ValueError, match="one of peers, api"):
        validate_waiver(f"workload/{NAMESPACE}/peer")
