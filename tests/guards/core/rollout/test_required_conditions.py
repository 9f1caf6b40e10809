"""`requiredConditions` per scope, and the messages that name an unmet condition."""

import pytest

from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.rollout.messages.remarks import collect_info_findings
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.kube.capi.machines import parse_machine
from tests.support.core.builders import NOON, WORKERS, after, down, machine, parameters, snapshot
from tests.support.kube import wire

UNMET = ("StorageSettled is missing",)


@pytest.mark.parametrize(
    ("value", "control_plane", "workers"),
    [
        ("A", ["A"], ["A"]),
        ("workers:A", [], ["A"]),
        ("control-plane:example.com/A, B, workers:B", ["example.com/A", "B"], ["B"]),
    ],
)
def test_required_condition_can_be_limited_to_the_workers_or_the_control_plane_with_a_prefix(
    value: str, control_plane: list[str], workers: list[str]
) -> None:
    required = read_parameters({"clusterName": "x", "requiredConditions": value}).required_conditions
    for item, types in ((wire.control_plane_machine(), control_plane), (wire.machine(), workers)):
        assert [each.split()[0] for each in parse_machine(item, "v1beta2", required).unmet_condition_messages] == types


@pytest.mark.parametrize("value", ["worker:A", "all:A", ":A", "workers:", "workers:workers:A"])
def test_required_conditions_parameter_with_an_invalid_scope_prefix_raises_bad_input(value: str) -> None:
    with pytest.raises(BadInput, match="requiredConditions"):
        read_parameters({"clusterName": "x", "requiredConditions": value})


def test_budget_violation_message_names_the_unmet_required_condition() -> None:
    machines = (
        machine("w-1", unmet_condition_messages=UNMET),
        machine("w-2", unmet_condition_messages=UNMET),
        machine("w-3"),
    )
    run_state = RunState(started_at=NOON)
    for seconds in (0, 15, 30):
        poll = build_poll(run_state, snapshot(*machines, at=after(seconds)), parameters())
        run_state = poll.run_state
    verdict = decide(poll, WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert all(part in verdict.message for part in ("[G5]", "w-1, w-2", UNMET[0]))


def test_budget_violation_message_includes_why_machines_are_not_ready() -> None:
    machines = down("w-1", not_ready_message="no network plugin"), down("w-2"), machine("w-3")
    verdict = decide(build_poll(RunState(started_at=NOON), snapshot(*machines), parameters()), WORKERS)
    assert all(part in verdict.message for part in ("[G2]", "w-1: no network plugin"))


@pytest.mark.parametrize(("enforce", "reported"), [("true", True), ("false", False)])
def test_enforced_worker_rollout_reports_a_control_plane_machine_that_fails_a_required_condition(
    enforce: str, reported: bool
) -> None:
    seen = snapshot(machine("cp-1", unmet_condition_messages=UNMET), machine("cp-2"), machine("cp-3"))
    poll = build_poll(RunState(started_at=NOON), seen, parameters(scope="workers", enforce=enforce))
    found = [each.text for each in collect_info_findings(poll) if each.rule == "required-condition"]
    assert any("cp-1" in text and UNMET[0] in text for text in found) is reported
