"""Tests of reading per-machine steps and hook results from an Argo Workflow's status nodes, of step progress, and of
stored hook values.
"""

from unittest.mock import Mock

import pytest

from guards.core.replacements import Departure, ReplacementRecords
from guards.core.rounds import HookRun
from guards.kube.argo.hooks import read_hook_runs
from guards.kube.argo.progress import MAX_ATTEMPTS, mark_progress_complete
from guards.kube.argo.rounds import (
    MAX_WORKFLOW_BYTES,
    find_supervisor_node,
    latest_round_number,
    pools_with_rounds,
    read_rounds_state,
)
from guards.kube.errors import Conflict, Malformed, NotFound
from guards.kube.permits import parse_replacement_records, serialize_replacement_records
from guards.shared.argo.hooks import encode_hook_inputs
from guards.shared.messages.remedies import safe_remedy
from tests.support.gate.builders import succeeded
from tests.support.hooks.nodes import node
from tests.support.hooks.polls import BEFORE, END
from tests.support.rollouts.watched import inputs

STORED = {"status": {"storedWorkflowTemplateSpec": {"templates": [{"name": "rounds"}]}}}


def phase_nodes(template: str, phase: str, **fields: object) -> dict:
    call = inputs(call=encode_hook_inputs({"a": {}, "b": {}}))
    own = node(template, phase, name="m[0].hooks", boundaryID="machine", inputs=call, **fields)
    return {"machine": node("machine", inputs=inputs(number="7")), "hooks": own}


def failed_hook() -> dict:
    inside = {"boundaryID": "hooks", "phase": "Failed"}
    attempts = {
        f"b{n}": node("b", kind="Pod", name=f"m[0].hooks[1].b({n})", startedAt=str(n), message=f"try {n}", **inside)
        for n in (1, 0)
    }
    return attempts | {
        "a0": node("a", kind="Pod", name="m[0].hooks[0].a(0)", **inside),
        "a": node("a", kind="Retry", name="m[0].hooks[0].a", boundaryID="hooks"),
        "group": node("", kind="StepGroup", name="m[0].hooks[1]", **inside),
        "b": node("b", kind="Retry", name="m[0].hooks[1].b", **inside),
    }


@pytest.mark.parametrize(
    ("workflow", "nodes", "active"),
    [
        ({}, [node("rounds", "Running"), node("workers", "Running")], True),
        (STORED, [], True),
        ({}, [], False),
        (STORED, [node("rounds"), node("workers", "Running")], False),
    ],
    ids=["running", "not stored yet", "older template", "ended"],
)
def test_per_machine_workflow_steps_count_as_active_while_running_or_about_to_start(workflow, nodes, active):
    assert read_rounds_state(workflow, dict(enumerate(nodes))).is_active is active


@pytest.mark.parametrize(
    ("key", "size", "full"),
    [
        ("compressedNodes", MAX_WORKFLOW_BYTES, True),
        ("compressedNodes", 9, False),
        ("message", MAX_WORKFLOW_BYTES, False),
    ],
)
def test_workflow_is_considered_near_argos_size_limit_only_if_its_compressed_status_is_large(key, size, full):
    assert read_rounds_state({"status": {key: "x" * size}}, {}).is_workflow_full is full


def test_latest_shown_round_is_the_highest_one_that_has_a_machine_node():
    nodes = {n: node("machine", "Running", inputs=inputs(number=n)) for n in ("2", "10", "")}
    assert latest_round_number(nodes | {"11": node("next", outputs=inputs(number="11"))}) == 10


def test_per_machine_step_that_argo_skipped_is_not_counted_as_a_machine_replacement():
    nodes = {kind: node("machine", kind=kind, inputs=inputs(pool=kind)) for kind in ("Steps", "Skipped")}
    assert pools_with_rounds(nodes) == ["Steps"]


def test_lookup_of_the_workers_step_ignores_argo_nodes_that_belong_to_another_step_group():
    nodes = {"pod": node("workers", kind="Pod", boundaryID="second")}
    for group in ("first", "second"):
        nodes[f"{group} rounds"] = node("rounds", boundaryID=group, inputs=inputs(id=group))
        nodes[f"{group} preflight"] = node("preflight", kind="Retry", boundaryID=group)
        nodes[group] = node("workers", kind="Retry", boundaryID=group)
    assert [find_supervisor_node(nodes, each, "workers") for each in ("second", "third")] == [nodes["second"], {}]


def test_hook_result_larger_than_4_kib_is_dropped_when_reading_the_workflow_status():
    nodes = phase_nodes("before-machine", "Succeeded", outputs=inputs(a="x" * 4096, b="x" * 4097))
    assert list(read_hook_runs(nodes)) == [HookRun(7, BEFORE, ("a", "b"), "", {"a": "x" * 4096})]


@pytest.mark.parametrize("phase", ["Pending", "Running", "Skipped"])
def test_no_hook_result_is_read_from_an_argo_node_that_is_pending_running_or_skipped(phase):
    assert list(read_hook_runs(phase_nodes("before-machine", phase))) == []


@pytest.mark.parametrize(("phase", "ended"), [(BEFORE, "Failed"), (BEFORE, "Error"), (END, "Succeeded")])
def test_hook_failure_message_names_the_hook_and_quotes_its_last_attempt(phase, ended):
    (run,) = read_hook_runs(phase_nodes(phase.template, ended) | failed_hook())
    assert run.failure_message == f"{phase} hook b failed (try 1)"


@pytest.mark.parametrize(
    ("value", "cause", "remedies"),
    [
        ('{"cause": "no disk", "remedies": [{"text": "look", "command": "ls", "loss": "nothing"}]}', "no disk", 1),
        ("a user's own output", "try 1", 0),
    ],
)
def test_failed_storage_step_passes_its_cause_and_remedies_on_as_data(value, cause, remedies):
    nodes = {key: each | {"outputs": inputs(refusal=value)} for key, each in failed_hook().items()}
    (run,) = read_hook_runs(phase_nodes("before-machine", "Failed") | nodes)
    assert (run.failure_message, run.remedies) == (
        f"beforeMachine hook b failed ({cause})",
        (safe_remedy("look", "ls"),) * remedies,
    )


def test_message_from_argo_is_reported_if_hooks_fail_before_any_pod_is_created():
    (run,) = read_hook_runs(phase_nodes("before-machine", "Error", message="no such template"))
    assert run.failure_message == "beforeMachine hooks failed (no such template)"


@pytest.mark.parametrize(
    ("answers", "writes"),
    [([{}], 1), ([Conflict("old"), {}], 2), (Conflict("old"), MAX_ATTEMPTS), (NotFound("gone"), 1)],
)
def test_finished_argo_step_sets_its_progress_to_complete_and_tolerates_api_errors(answers, writes):
    cluster = Mock(get=Mock(return_value={"progress": "0/40", "kind": "K"}), update=Mock(side_effect=answers))
    mark_progress_complete(cluster, "argo", "node-1")
    assert [call.args[1:] for call in cluster.update.mock_calls] == [
        ("argo", {"progress": "1/1", "kind": "K"})
    ] * writes


def test_hook_values_round_trip_through_the_rollout_permit_status():
    full = Departure("w-0", "node", "10.0.0.1,fd00::1", "v1.34.0", {"my-hook": "007", "too-long": ""})
    records = ReplacementRecords(
        (succeeded("w-0", "w-1", permitted_departure=full, departures_awaiting_hooks=(full, Departure("w-9"))),)
    )
    status = serialize_replacement_records(records)
    assert parse_replacement_records({"status": status}) == records
    assert status["replacements"]["w-0"]["pending"][1] == {"machine": "w-9"}
    status["replacements"]["w-0"]["pending"][1] = {"node": "node"}
    with pytest.raises(Malformed):
        parse_replacement_records({"status": status})
