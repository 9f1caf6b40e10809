"""What is news about a stopped rollout, and which of its successors the backstop looks at."""

from dataclasses import replace

import pytest

from guards.core.model import Topology
from guards.core.notifications.backstop.stop_notices import (
    due_comparisons,
    find_workload_problems,
    machine_spec,
    stop_topic,
)
from guards.core.request_record import STOP_TOPIC_PREFIX, Ending, RequestRecord
from tests.support.core.builders import after
from tests.support.core.requests import recorded
from tests.support.gate.faults import compared, during, regression, replaced_by
from tests.support.gate.polls import VERSION, cases, make_poll, pool_of, with_machine

STOPPED = recorded(Ending.STOPPED)


@pytest.mark.parametrize(
    ("facts", "is_news"),
    **cases({
        "another template": ({"w_pool": {"template_fingerprint": "c"}}, True),
        "another version": ({"cp_pool": {"version": "v1.36.0"}}, True),
        "a scale-down that is held": ({"w_pool": {"replicas": 2}}, True),
        "a scale-down that has begun": ({"w_pool": {"replicas": 2}, "w": "new+deleting new new"}, False),
        "a scale-up": ({"w_pool": {"replicas": 4}}, False),
        "a restore": ({"w_pool": {"uid": "restored", "generation": 9}}, False),
    }),
)  # fmt: skip
def test_only_a_commit_to_the_machines_is_news(facts, is_news):
    topic = stop_topic(make_poll(**facts).snapshot)
    assert topic.startswith(STOP_TOPIC_PREFIX)
    assert (topic != stop_topic(make_poll().snapshot)) is is_news


@pytest.mark.parametrize(
    ("name", "changes", "version", "expected"),
    **cases({
        "workers": ("w", {}, "v1.36.0", {"template": "b"}),
        "workers that await the upgrade": (
            "w", {"pending_upgrade_message": "pending"}, "v1.36.0", {"template": "b", "upgrade": "v1.36.0"},
        ),
        "a control plane": ("cp", {"spec_parts": {"config": "c" * 20}}, VERSION, {"config": "c" * 12}),
        "one that does": ("cp", {"spec_parts": {"config": "c"}}, "v1.36.0", {"config": "c", "upgrade": "v1.36.0"}),
    }),
)  # fmt: skip
def test_stored_form_of_a_machine_spec(name, changes, version, expected):
    poll = make_poll(cluster={"topology": Topology(version, "", frozenset(), "")})
    assert machine_spec(poll.snapshot, replace(pool_of(poll, name), **changes)) == {"version": VERSION} | expected


@pytest.mark.parametrize(
    ("record", "ready_for", "is_due"),
    **cases({
        "stopped": (STOPPED, 1800, True),
        "its workloads may still be starting": (STOPPED, 1799, False),
        "a repair run has followed the stop": (replace(STOPPED, run_ending=Ending.SUCCEEDED), 1800, True),
        "not stopped": (RequestRecord(), 1800, False),
    }),
)  # fmt: skip
def test_successor_of_a_stopped_rollout_is_compared_after_stuck_after(record, ready_for, is_due):
    not_compared = replaced_by("cp-1", available_at=None)
    poll = during(cp="new+off new new", records=[not_compared, replaced_by("w-1")])
    poll = with_machine(poll, "w-1", ready_since=after(-ready_for))
    assert [each.successor_node_name for each in due_comparisons(poll, record)] == ["node-w-1"] * is_due
    assert list(find_workload_problems(poll, record).causes) == ["workloads w-1"] * is_due


@pytest.mark.parametrize(
    ("answer", "words"),
    [(compared(), ""), (compared(regression()), regression().text), (compared(error="HTTP 401"), "HTTP 401")],
)
def test_workloads_that_fail_or_cannot_be_read_are_a_problem(answer, words):
    problems = find_workload_problems(during(records=[replaced_by("w-1")], answers={"w-1": answer}), STOPPED)
    assert problems.causes == ("workloads w-1",) * bool(words)
    assert [words in finding.text for finding in problems.findings] == [True] * bool(words)
