"""Which node tests a successor must pass, and what a test holds that fails on one Node or on all."""

import pytest

from guards.core.gate.conditions.node_tests import (
    failing_node_remedies,
    last_untested_names,
    takes_only_failing_nodes,
    untested_waits,
)
from guards.core.gate.replacements.baselines import waiver_remedies, with_baseline
from guards.core.gate.replacements.cluster_baseline import with_accepted
from guards.core.gate.replacements.node_tests import with_required_tests, witness_node_names
from guards.core.replacements import Cause
from guards.core.wording import commands
from guards.core.workloads import WorkloadBaseline
from guards.shared.messages.remedies import Risk
from guards.shared.node_test import NodeTest
from tests.support.core.builders import NOON
from tests.support.gate.faults import (
    BEGUN,
    WEB,
    baseline,
    broken,
    during,
    failed_test,
    owing,
    replaced_by,
    surveyed,
    taking,
)
from tests.support.gate.polls import NEW, OLD, cases, machine_of, permit, with_machine
from tests.support.gate.second_check import violated_invariants

NO_NODE_TEST = {"preconditions": "workloads"}
DNS_1, API_1, DNS_2 = failed_test("dns", "w-1"), failed_test("api", "w-1"), failed_test("dns", "w-2")
READ = WorkloadBaseline(node_name="node-w-1", read_at=NOON, passed_tests=("api",))


@pytest.mark.parametrize(
    ("stored", "spared"),
    **cases({
        "passed earlier in the rollout": (BEGUN, set()),
        "accepted": (baseline(accepted_names=(DNS_1,)), {"dns"}),
        "never passed": (baseline(excused_names=(DNS_1,)), {"dns"}),
        "never passed on another Node": (baseline(excused_names=(DNS_2,)), set()),
        "accepted, but passes now": (baseline(accepted_names=(API_1,)), set()),
    }),
)  # fmt: skip
def test_successor_must_pass_what_its_node_has_passed_during_the_rollout(stored, spared):
    assert set(with_required_tests(during(stored), READ).passed_tests) == set(NodeTest) - spared


@pytest.mark.parametrize("poll", [during(None), during(**NO_NODE_TEST)], ids=["no survey", "no node test"])
def test_nothing_more_is_required_without_a_survey_of_the_nodes(poll):
    assert with_required_tests(poll, READ) == READ


@pytest.mark.parametrize(
    ("new", "facts", "names"),
    **cases({
        "its own pool first": ("", {}, "w-2 w-3 cp-1"),
        "replaced": ("w-2", {}, "w-3 cp-1 cp-2"),
        "down": ("", {"w": "new old+broken old"}, "w-3 cp-1 cp-2"),
        "leaving": ("", {"cp": "old+leaving old old"}, "w-2 w-3 cp-2"),
        "no node test": ("", NO_NODE_TEST, ""),
    }),
)  # fmt: skip
def test_witnesses_are_three_available_nodes_that_the_rollout_has_not_replaced(new, facts, names):
    poll = during(baseline(new=new), **facts)
    assert witness_node_names(poll, machine_of(poll, "w-1")) == tuple(f"node-{name}" for name in names.split())


def test_tests_that_work_nowhere_hold_and_page_late():
    dns, api = broken(failed_test("dns")), broken(failed_test("api"))
    poll = during(BEGUN, surveyed(untested=(dns, api)))
    (wait,) = untested_waits(poll, "key")
    assert (wait.rule, wait.key, wait.is_failed_read, wait.urgent) == ("baseline", "key", True, False)
    assert wait.reason.endswith(": api, dns")
    assert dns.regression.text in wait.detail
    assert wait.awaited_description

    inspect, deploy, skip, waive, opt_out = wait.remedies
    assert (inspect,) == dns.regression.remedies
    assert (deploy.command, deploy.loss) == (commands.cli(poll, "connect"), Risk.NOTHING)
    assert (skip.command, skip.loss) == (commands.cli(poll, "gate skip", "--workloads"), Risk.SAFEGUARDS)
    assert (waive,) == waiver_remedies(poll, [dns.regression, api.regression])
    assert "preconditions.nodeTest: false" in opt_out.first[0].text


def test_tests_that_work_somewhere_do_not_hold():
    assert list(untested_waits(during(BEGUN, surveyed()), "key")) == []


@pytest.mark.parametrize(
    ("stored", "w", "names", "goes"),
    **cases({
        "the failing Node": (owing(DNS_1, API_1), OLD, "w-1", True),
        "a healthy one": (owing(DNS_1), OLD, "w-2", False),
        "either": (owing(DNS_1), OLD, "w-1 w-2", False),
        "two failing Nodes": (owing(DNS_1, DNS_2), OLD, "w-1 w-2", True),
        "a workload is owed too": (owing(DNS_1, WEB), OLD, "w-1", False),
        "an up-to-date Node fails too": (owing(DNS_1, DNS_2), "old new old", "w-1", False),
        "nothing is owed": (BEGUN, OLD, "w-1", False),
        "no rollout": (None, OLD, "w-1", False),
    }),
)  # fmt: skip
def test_failing_node_may_go_if_that_can_end_all_that_is_owed(stored, w, names, goes):
    assert takes_only_failing_nodes(*taking(during(stored, w=w), names)) is goes


def test_hold_says_how_to_make_a_failing_node_go_first_until_one_is_marked():
    poll = during(owing(DNS_1, DNS_2))
    assert [each.command for each in failing_node_remedies(poll)] == [commands.mark_for_deletion(poll, "w-1")]
    assert failing_node_remedies(with_machine(poll, "w-2", has_delete_annotation=True)) == ()
    assert failing_node_remedies(during(owing(DNS_1), w=NEW)) == ()


UNTESTED = baseline(untested_names=(failed_test("dns"),))


@pytest.mark.parametrize(
    ("stored", "facts", "would_hold"),
    [(UNTESTED, {}, True), (UNTESTED, {"w": NEW}, False), (UNTESTED, NO_NODE_TEST, False), (None, {}, False)],
)
def test_tests_that_worked_nowhere_would_hold_a_machine_of_the_next_run(stored, facts, would_hold):
    assert last_untested_names(during(stored, **facts)) == (UNTESTED.untested_names if would_hold else ())


@pytest.mark.parametrize(("failing", "expected"), [("cp-1", set()), ("cp-2", {"replacement"})])
def test_second_check_lets_only_the_failing_node_itself_go(failing, expected):
    assert violated_invariants(during(owing(failed_test("dns", failing)), cp=OLD), permit("cp-1")) == expected


@pytest.mark.parametrize(
    ("cause", "stored", "facts", "tests"),
    **cases({
        "a person has named it": (Cause.GO_AHEAD, None, {}, set(NodeTest)),
        "a test is accepted": (
            Cause.GO_AHEAD, with_accepted(during().snapshot, UNTESTED), {}, set(NodeTest) - {"dns"},
        ),
        "no node test": (Cause.GO_AHEAD, None, NO_NODE_TEST, set()),
        "a repair": (Cause.PERMIT, None, {}, set()),
    }),
)  # fmt: skip
def test_successor_of_a_named_control_plane_machine_that_was_down_must_pass_the_tests(cause, stored, facts, tests):
    record = with_baseline(during(stored, **facts), replaced_by("cp-1", workload_baseline=None, cause=cause))
    assert set(record.workload_baseline.passed_tests) == tests
