"""An unknown result of the node test is no pass, and only a steady one counts."""

import re

import pytest

from guards.kube.errors import Forbidden, Unauthenticated, Unreachable
from guards.shared.node_test import NAMESPACE, POD_TESTS
from guards.simulator import faults
from guards.simulator.timing import METAL
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.recipes import cli
from tests.rollouts.workloads.stacks import HOUR, MINUTE, SLOW, Stack, Unattended
from tests.support.simulator import permit_edits
from tests.support.workload_cluster import CONTROL_PLANE, everywhere, is_upgraded, nowhere

pytestmark = pytest.mark.thorough

A_WHILE = 4 * MINUTE


def waiver(*names):
    return ",".join(f"workload/{NAMESPACE}/{name}" for name in names)


def printed_waivers(lab):
    return ",".join(sorted(set(re.findall(r"workload/[\w./-]*\w", lab.advice()))))


def named(*names):
    return lambda host: host.name in names


def mark_for_deletion(lab, name):
    faults.annotate_machine(lab, name, "cluster.x-k8s.io/delete-machine", "true")


def is_old(host):
    return not host.is_upgraded


# A test that works on no Node


def deny_by_default(lab):
    lab.apps.fails = lambda _host, _test: True


def refuse_the_pods(lab):
    lab.apps.node_test.selector = {"example.org/admitted": "true"}
    lab.apps.reconcile()


def lack_the_image(lab):
    lab.apps.node_test.stick()
    lab.apps.node_test.delete_pods()


def lack_certificates(lab):
    lab.apps.fail_test("kubelet", everywhere)


def print_no_dns(lab):
    lab.apps.edit_log = lambda _host, text: re.sub(r".* dns .*\n", "", text)


@pytest.mark.parametrize(
    ("blind", "waived"),
    [
        (deny_by_default, sorted(POD_TESTS)),
        (refuse_the_pods, ["node-test"]),
        (lack_the_image, ["node-test"]),
        (print_no_dns, ["node-test"]),
    ],
)
def test_test_that_works_nowhere_holds_the_first_machine_until_the_printed_waiver_is_used(blind, waived):
    lab = Stack("w", workers={"w": 2})
    blind(lab)
    lab.run(A_WHILE)
    lab.assert_held([], "capi-rollout connect", "gate skip", "nodeTest: false")
    assert printed_waivers(lab) == waiver(*waived)
    assert "revert" not in lab.advice()
    lab.rerun(waive=waiver(*waived)).succeeded()


@pytest.mark.parametrize("stuck_after", ["2m", pytest.param("30m", marks=pytest.mark.deep)])
def test_explain_leads_with_every_test_that_works_nowhere(stuck_after):
    site = Unattended(workers={"w": 2}, stuckAfter=stuck_after)
    lack_certificates(site)
    site.push("w")
    site.submit()
    site.live(A_WHILE)
    advice, prompt = cli(site, "explain"), cli(site, "gate skip --workloads --yes")
    site.end_processes()

    assert (
        "these node tests pass on no Ready Node: peers, api, dns, resolver, kubelet" in advice.partition("What to")[0]
    )
    assert advice.count("the API server cannot read logs") == 1
    assert re.search(r"nodeTest: false, and run install Then stop the run: .* capi-rollout submit", advice)
    assert all(f"node test {test} on every Node" in prompt for test in (*POD_TESTS, "kubelet"))


def test_waiver_of_the_kubelet_lets_no_machine_go_untested():
    lab = Stack("w")
    lack_certificates(lab)
    lab.run(A_WHILE)
    assert printed_waivers(lab) == waiver("kubelet")
    lab.rerun(A_WHILE, waive=waiver("kubelet"))
    lab.assert_held([], waiver("node-test"))


def test_hold_pages_once_after_stuck_after_and_ends_soon_after_its_cause():
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.after(9 * MINUTE, lambda: assert_no_page(lab))
    lab.after(16 * MINUTE, lab.apps.fail_test, "dns", nowhere)
    lab.run(stuckAfter="10m").succeeded()
    (page,) = lab.urgent
    assert "cluster DNS" in page.text
    assert 16 * MINUTE < lab.removed_at("w-1") < 17 * MINUTE


def assert_no_page(lab):
    assert not lab.urgent


def test_one_ready_node_that_passes_is_enough():
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", lambda host: host.name != "cp-2")
    lab.run().succeeded()


def test_repair_does_not_wait_for_a_test_that_works_nowhere():
    lab = Stack("w")
    deny_by_default(lab)
    faults.cut_power(lab, "w-1")
    mark_for_deletion(lab, "w-1")
    lab.advance(20 * MINUTE)
    lab.run(15 * MINUTE)
    lab.assert_held(["w-1"], "pass on no Ready Node")


@pytest.mark.parametrize("is_stopped", [False, True])
def test_skip_lets_a_commit_fix_the_network_and_keeps_the_other_tests(is_stopped):
    lab = Stack("w")
    lab.apps.fail_test("peers", is_old)
    lab.apps.fail_test("dns", named("w-5"))
    lab.run(A_WHILE)
    lab.assert_held([], "gate skip")
    if is_stopped:
        lab.stop_run()
        lab.run(1)
        lab.stop_run()
    assert Terminal(lab).run("capi-rollout gate skip --cluster homelab --workloads --yes").exit == 0
    lab.rerun(10 * MINUTE)
    lab.assert_held(["w-1", "w-2"], waiver("dns"))


def test_skip_lasts_for_one_rollout():
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.run(A_WHILE)
    lab.skip_as_advised()
    lab.rerun().succeeded()
    lab.change(lab.commit, "w", seconds=A_WHILE)
    lab.assert_held(["w-1", "w-2"], waiver("dns"))


# A test that breaks on an old Node


def breaks_after_the_first_machine(*nodes):
    lab = Stack("w")
    lab.on_removal("w-1", lab.apps.fail_test, "dns", named(*nodes))
    lab.run(10 * MINUTE)
    return lab


def test_old_node_that_stops_passing_holds_the_others_until_it_is_accepted():
    lab = breaks_after_the_first_machine("cp-2")
    lab.assert_held(["w-1"], "on cp-2 get no answer from cluster DNS")
    assert "delete-machine" not in lab.advice()
    lab.skip_as_advised()
    lab.rerun().succeeded()


@pytest.mark.deep
def test_explain_after_a_stop_names_the_test_that_an_old_node_owes():
    lab = breaks_after_the_first_machine("cp-2")
    lab.stop_run()
    text = " ".join(Terminal(lab).run("capi-rollout explain --cluster homelab").text.split())
    assert "node test dns on cp-2" in text
    assert "describe node ''" not in text
    assert "capi-rollout doctor" in text


def test_stored_baseline_that_knows_no_node_test_excuses_none():
    lab = Stack("w")
    lab.apps.fail_test("dns", named("cp-2"))
    lab.run(until=lambda: lab.removed)
    lab.stop_run()
    stored = permit_edits.status(lab)["workloads"]
    permit_edits.patch(lab, workloads={key: stored[key] for key in ("readAt", "begun")})
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "cp-2")
    lab.skip_as_advised()
    lab.rerun().succeeded()


def test_failing_node_may_itself_go():
    assert breaks_after_the_first_machine("w-2").runs[0].exit == 0


def test_failing_node_does_not_go_while_one_fails_that_no_replacement_cures():
    breaks_after_the_first_machine("w-2", "cp-2").assert_held(["w-1"])


def test_failing_node_does_not_go_while_a_workload_is_owed():
    lab = Stack("w")
    app = lab.apps.add("Deployment", "app", selector={CONTROL_PLANE: ""}, tolerates_all=True)
    lab.on_removal("w-1", app.crash)
    lab.on_removal("w-1", lab.apps.fail_test, "dns", named("w-2"))
    lab.run(10 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")
    assert "[invariant]" not in lab.runs[-1].log


def test_second_check_alone_lets_no_other_machine_go_for_a_failing_node(monkeypatch):
    monkeypatch.setattr("guards.core.gate.conditions.faults.takes_only_failing_nodes", lambda *_: True)
    lab = breaks_after_the_first_machine("cp-2")
    assert lab.removed == ["w-1"]
    assert "[invariant]" in lab.runs[-1].log


def test_revert_after_a_failing_node_went_replaces_both_successors():
    lab = Stack("w")
    lab.on_removal("w-1", lab.apps.fail_test, "dns", named("w-2", "w-5"))
    lab.run(10 * MINUTE)
    lab.change(lab.revert, "w").succeeded()
    assert sorted(lab.removed) == ["w-1", "w-2", "w-4", "w-5"]


def test_failing_node_goes_first_by_the_printed_command():
    lab = breaks_after_the_first_machine("w-3")
    lab.assert_held(["w-1"], "w-3 cluster.x-k8s.io/delete-machine=true")
    mark_for_deletion(lab, "w-3")
    lab.rerun().succeeded()
    assert lab.removed == ["w-1", "w-3", "w-2"]


def test_successor_of_a_failing_node_owes_what_that_passed_when_the_rollout_began():
    breaks_after_the_first_machine("w-2", "w-5").assert_held(["w-1", "w-2"], "w-5", waiver("dns"))


def test_accepted_failure_is_not_required_of_the_successor():
    lab = breaks_after_the_first_machine("w-3", "w-6")
    lab.skip_as_advised()
    lab.rerun().succeeded()


def test_control_plane_that_breaks_the_old_nodes_is_reverted():
    lab = Stack("cp", "w")
    lab.apps.fails = lambda host, test: test == "api" and host.name[0] == "w" and any(map(is_upgraded, lab.apps.nodes))
    lab.run(10 * MINUTE)
    lab.assert_held(["cp-1"], "w-2")
    lab.change(lab.revert, "cp", "w").succeeded()
    assert lab.removed == ["cp-1", "cp-4"]


def test_skip_of_a_successor_that_broke_later_is_needed_once():
    lab = Stack("w")
    lab.on_removal("w-2", lab.apps.fail_test, "dns", named("w-4"))
    lab.run(10 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "w-4")
    lab.skip_as_advised()
    lab.rerun().succeeded()


KUBELET_ERRORS = [
    Unauthenticated("HTTP 401: the server has asked for the client to provide credentials ( pods/log p)"),
    Forbidden("HTTP 403: Forbidden (user=kube-apiserver, verb=get, resource=nodes, subresource=proxy) ( pods/log p)"),
    Unreachable('HTTP 500: Get "https://10.0.0.6:10250/containerLogs": dial tcp: connect: connection refused'),
]


@pytest.mark.parametrize("error", KUBELET_ERRORS, ids=["401", "403", "closed"])
def test_kubelet_that_refuses_is_blamed_and_not_our_credential(error):
    lab = Stack("w")
    lab.apps.kubelet_error = lambda host: error if host.name in ("w-3", "w-4") else None
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "kubelet of w-4", waiver("kubelet"))
    assert "connect" not in lab.advice().replace("connect: connection", "")


# Steady results


def flap(lab, test, where, period, bad_seconds):
    """Let the test fail for a part of each period, at another time on each Node."""

    def fails(host, each):
        phase = 97 * sum(host.name.encode())
        return each == test and where(host) and (lab.seconds + phase) % period < bad_seconds

    lab.apps.fails = fails


@pytest.mark.parametrize(
    ("period", "bad_seconds"),
    [
        (21, 11),
        (600, 180),
        pytest.param(240, 190, marks=pytest.mark.deep),
        pytest.param(1800, 120, marks=pytest.mark.deep),
    ],
)
@pytest.mark.parametrize("pools", [pytest.param(("w",), marks=pytest.mark.deep), ("cp", "w")])
def test_test_that_flaps_on_all_nodes_holds_nothing(period, bad_seconds, pools):
    lab = Stack(*pools, workers={"w": 2}, timings=METAL)
    flap(lab, "resolver", everywhere, period, bad_seconds)
    lab.run(4 * HOUR).succeeded()
    assert not lab.urgent


def test_test_that_flaps_on_one_host_holds_not_its_successor():
    lab = Stack("w", workers={"w": 2})
    flap(lab, "resolver", named("w-1", "w-3"), 45, 30)
    lab.run(10 * MINUTE).succeeded()


def test_flapping_that_begins_on_all_nodes_during_the_rollout_holds_no_successor():
    lab = Stack("w", timings=METAL)
    lab.on_removal("w-1", flap, lab, "resolver", everywhere, 45, 30)
    lab.run(2 * HOUR).succeeded()
    assert not lab.urgent


def test_flapping_on_the_old_nodes_excuses_no_successor_that_never_passes():
    lab = Stack("w")
    flap(lab, "resolver", everywhere, 45, 30)
    flaps = lab.apps.fails
    lab.apps.fails = lambda host, test: flaps(host, test) or (host.is_upgraded and test == "resolver")
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], waiver("resolver"))


@pytest.mark.parametrize(
    ("period", "bad_seconds"), [(600, 180), (90, 15), pytest.param(240, 190, marks=pytest.mark.deep)]
)
def test_successor_that_relapses_holds_and_pages_until_it_is_reverted(period, bad_seconds):
    lab = Stack("w", workers={"w": 4}, timings=SLOW)
    flap(lab, "peers", is_upgraded, period, bad_seconds)
    lab.run(2 * HOUR, until=lambda: lab.urgent, workersTimeout="3h")
    assert len(lab.removed) <= 2
    (page,) = lab.urgent
    assert "cannot reach other Nodes" in page.text
    assert "gate open" not in page.text
    lab.change(lab.revert, "w", seconds=2 * HOUR, workersTimeout="3h").succeeded()


def outage_after_the_second_removal(where):
    lab = Stack("w", timings=METAL)
    began = []
    lab.on_ready("w-5", lambda: began.append(lab.seconds))
    lab.apps.fails = lambda host, test: test == "api" and where(host) and began and 0 < lab.seconds - began[0] < 60
    lab.run(2 * HOUR).succeeded()
    assert not lab.urgent
    return lab.removed_at("w-3") - began[0]


def test_one_relapse_delays_the_next_machine_by_ten_minutes():
    assert 10 * MINUTE < outage_after_the_second_removal(named("w-4")) < 13 * MINUTE


def test_outage_of_all_nodes_is_no_relapse():
    assert outage_after_the_second_removal(everywhere) < 4 * MINUTE


@pytest.mark.parametrize(
    "skew",
    [lambda _: 900, lambda _: -900, lambda host: -900 * is_old(host), lambda host: -900 * host.is_control_plane],
    ids=["all ahead", "all behind", "the commit sets it right", "another pool"],
)
def test_clock_that_is_skewed_on_the_old_nodes_holds_nothing(skew):
    lab = Stack("w", workers={"w": 2})
    lab.apps.skew = skew
    lab.run().succeeded()


def test_successor_whose_clock_differs_from_skewed_ones_holds():
    lab = Stack("w")
    lab.apps.skew = lambda host: 900 + 900 * host.is_upgraded
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], waiver("clock"))
