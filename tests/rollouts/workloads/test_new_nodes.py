"""A successor must pass each test that its old Node passed, and have no taint that its old Node lacked."""

import re

import pytest

from guards.shared.node_test import NAMESPACE, NodeTest
from guards.simulator import faults
from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.support.simulator import permit_edits
from tests.support.workload_cluster import POOL, is_upgraded, nowhere, on_upgraded_nodes

pytestmark = pytest.mark.thorough

TESTS = [test.value for test in NodeTest]
TAINT = "example.org/agent-not-ready"
DNS_WAIVER, TAINT_WAIVER = f"workload/{NAMESPACE}/dns", f"workload/taint/{TAINT}"
A_WHILE = 4 * MINUTE
EARLIER_BASELINE_KEYS = ("node", "hostname", "readAt", "workloads", "omitted")


def workers():
    return Stack("w", workers={"w": 2})


def break_dns(lab, where=is_upgraded):
    lab.apps.fail_test("dns", where)
    return DNS_WAIVER


def taint(lab, where=is_upgraded):
    lab.apps.taint(TAINT, where)
    return TAINT_WAIVER


each_fault = pytest.mark.parametrize("fault", [break_dns, taint])


@pytest.mark.parametrize("test", TESTS)
def test_failed_test_holds_until_its_printed_waiver_is_used(test):
    lab = workers()
    lab.apps.fail_test(test, is_upgraded)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "w-3")
    waivers = set(re.findall(r"workload/[\w./-]*\w", lab.advice()))
    assert waivers == {f"workload/{NAMESPACE}/{test}"}
    if test == "kubelet":  # without a log, the other tests have no result
        lab.rerun(A_WHILE, waive=",".join(waivers))
        lab.assert_held(["w-1"], f"workload/{NAMESPACE}/node-test")
        waivers.add(f"workload/{NAMESPACE}/node-test")
    lab.rerun(waive=",".join(waivers)).succeeded()


def is_worker(host):
    return not host.is_control_plane


@pytest.mark.parametrize("test", TESTS)
def test_test_that_fails_on_the_old_nodes_of_one_pool_holds_nothing_and_is_named(test):
    lab = workers()
    lab.apps.fail_test(test, is_worker)
    run = lab.run()
    run.succeeded()
    assert re.search(rf"(?i)\b{test}\b", run.log)
    assert not lab.urgent


@pytest.mark.parametrize(("old", "new"), [("peers", "dns"), ("kubelet", "clock"), ("clock", "api")])
def test_test_that_fails_on_the_old_nodes_switches_off_no_other(old, new):
    lab = workers()
    lab.apps.fail_test(old, is_worker)
    lab.apps.fail_test(new, is_upgraded)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], f"workload/{NAMESPACE}/{new}")


def test_successor_owes_only_what_its_own_old_node_passed():
    lab = workers()
    break_dns(lab, lambda host: host.name != "w-2")
    lab.run(A_WHILE)
    lab.assert_held(["w-1", "w-2"], "w-4", DNS_WAIVER)


def test_clock_that_is_ahead_holds():
    lab = workers()
    lab.apps.skew = lambda host: 900 * host.is_upgraded
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], f"workload/{NAMESPACE}/clock")


def test_clock_that_is_a_second_off_holds_nothing():
    lab = workers()
    lab.apps.skew = lambda host: int(host.is_upgraded)
    lab.run().succeeded()


def test_node_that_is_down_fails_no_other():
    lab = Stack("w", workers={"w": 2, "x": 1})
    lab.apps.coredns.selector = {POOL: "w"}
    lab.on_removal("w-1", faults.cut_power, lab, "x-1")
    run = lab.run(A_WHILE, maxConcurrentUnavailable="2")
    assert lab.removed == ["w-1", "w-2"]
    assert "cannot reach other Nodes" not in run.log


def test_node_test_that_is_absent_holds_the_first_machine_until_it_is_turned_off():
    lab = workers()
    lab.apps.node_test.delete()
    lab.run(30 * MINUTE)
    lab.assert_held([], "capi-rollout connect", "nodeTest: false")
    assert len(lab.urgent) == 1
    lab.rerun(preconditions="workloads").succeeded()


def test_waived_node_test_may_be_absent():
    lab = workers()
    lab.apps.node_test.delete()
    lab.run(waive=f"workload/{NAMESPACE}/node-test").succeeded()


def test_node_test_that_is_not_turned_on_is_not_read():
    lab = workers()
    for test in TESTS:
        lab.apps.fail_test(test, is_upgraded)
    lab.apps.get_raw = lambda *_, **__: pytest.fail("the log was read")
    lab.run(preconditions="workloads").succeeded()


def test_test_pod_that_never_starts_on_the_successor_holds():
    lab = workers()
    lab.apps.node_test.stick(on_upgraded_nodes)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], NAMESPACE)


LOGS = {
    "empty": lambda _: "",
    "garbage": lambda _: "Traceback (most recent call last):\n\x00\n pass\n",
    "without dns": lambda text: re.sub(r".* dns .*\n", "", text),
    "passed earlier": lambda text: text + "".join(text.splitlines(keepends=True)[-4:]).replace("dns pass", "dns fail"),
    "control characters": lambda text: text.replace("dns pass ok", "dns fail \x1b[2J\x07ok"),
}


@pytest.mark.parametrize("log", LOGS)
def test_log_without_a_current_pass_holds(log):
    lab = workers()
    lab.apps.edit_log = lambda host, text: LOGS[log](text) if host.is_upgraded else text
    run = lab.run(A_WHILE)
    lab.assert_held(["w-1"], "w-3")
    assert "\x1b" not in run.log + lab.advice()


@each_fault
def test_hold_ends_with_the_fault(fault):
    lab = workers()
    fault(lab)
    lab.after(A_WHILE, fault, lab, nowhere)
    lab.run().succeeded()
    assert lab.removed_at("w-2") > A_WHILE


@each_fault
def test_hold_lasts_across_a_stop_a_new_commit_and_another_waiver(fault):
    lab = workers()
    waiver = fault(lab)
    lab.run(2 * MINUTE)
    lab.change(lab.commit, "w", seconds=A_WHILE, waive=f"workload/taint/other,workload/{NAMESPACE}/api")
    lab.assert_held(["w-1"], waiver)


@each_fault
def test_printed_skip_accepts_the_successor(fault):
    lab = workers()
    fault(lab, lambda host: host.name == "w-3")
    lab.run(A_WHILE)
    lab.assert_held(["w-1"])
    lab.skip_as_advised()
    lab.rerun().succeeded()


@each_fault
def test_revert_replaces_the_successor(fault):
    lab = workers()
    fault(lab)
    lab.run(A_WHILE)
    lab.change(lab.revert, "w").succeeded()
    assert lab.removed == ["w-1", "w-3"]


@each_fault
def test_successor_of_a_revert_owes_what_the_original_node_had(fault):
    lab = workers()
    waiver = fault(lab, lambda host: host.name not in ("w-1", "w-2"))
    lab.run(A_WHILE)
    lab.change(lab.revert, "w", seconds=A_WHILE)
    lab.assert_held(["w-1", "w-3"], waiver)


@each_fault
def test_fault_of_the_last_successor_holds_the_success(fault):
    lab = workers()
    waiver = fault(lab, lambda host: host.name == "w-4")
    lab.run(A_WHILE + MINUTE)
    lab.assert_held(["w-1", "w-2"], waiver)


@each_fault
def test_baseline_that_was_never_read_owes_nothing(fault):
    lab = workers()
    fault(lab, lambda host: host.name == "w-3")
    faults.delete(lab, "w-1")
    lab.advance(3)
    lab.run().succeeded()


@each_fault
def test_baseline_of_an_earlier_release_owes_nothing(fault):
    lab = workers()
    fault(lab, lambda host: host.name == "w-3")
    lab.run(2 * MINUTE)
    lab.assert_held(["w-1"])
    lab.stop_run()
    ((key, record),) = permit_edits.status(lab)["replacements"].items()
    baseline = {name: value for name, value in record["baseline"].items() if name in EARLIER_BASELINE_KEYS}
    permit_edits.patch(lab, replacements={key: record | {"baseline": baseline}})
    lab.run().succeeded()


@pytest.mark.parametrize("effect", ["NoSchedule", "NoExecute"])
def test_new_taint_holds_until_it_is_waived(effect):
    lab = workers()
    lab.apps.taint(TAINT, is_upgraded, effect)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "w-3", TAINT_WAIVER)
    lab.apps.coredns.tolerates_all = True
    lab.rerun(waive=TAINT_WAIVER).succeeded()


@pytest.mark.parametrize(
    ("key", "effect", "nodes"),
    [
        (TAINT, "PreferNoSchedule", ["w-4"]),
        ("node.kubernetes.io/memory-pressure", "NoSchedule", ["w-4"]),
        (TAINT, "NoSchedule", ["w-1", "w-4"]),
        (TAINT, "NoSchedule", ["w-1"]),
    ],
)
def test_other_taints_hold_nothing(key, effect, nodes):
    lab = Stack("w")
    lab.apps.taint(key, lambda host: host.name in nodes, effect)
    lab.run().succeeded()
