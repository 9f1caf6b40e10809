"""A step's `events` output parameter: its JSON format, its size limits, and what the exit hook reads from it."""

import gzip
import io
import json
import random
from base64 import b64encode
from dataclasses import replace
from datetime import timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from guards.core.history import (
    Ended,
    Event,
    EventsDropped,
    FindingReported,
    MachineChanged,
    MachineState,
    MachineWaiting,
    PermitChanged,
    StepStarted,
)
from guards.core.verdict import Finding, Result, Wait
from guards.exits import Exit
from guards.kube.argo.nodes import read_node_events
from guards.kube.argo.run_result import derive_run_result, parse_failure_message
from guards.output.event_log import MAX_EVENTS_BYTES, MAX_RETRIED_EVENTS_BYTES, EventLog
from guards.output.journal import Journal
from tests.support.core.builders import NOON, after, parameters
from tests.support.status.world import node, run

CLOSED = Wait("window", "closed", suspends=True)
FAILED = Result(Exit.REFUSED, "two are down [G2].", commands=("kubectl a; kubectl b", "kubectl c"))
STORED = [
    {"type": "start", "at": "2026-01-01T12:00:00Z"},
    {"type": "machine", "at": "2026-01-01T12:00:00Z", "machine": "w-4", "state": "Ready", "scope": "workers",
     "pool": "w", "created": "2026-01-01T11:50:00Z", "ready": "2026-01-01T11:59:00Z"},
    {"type": "waiting", "at": "2026-01-01T12:00:00Z", "machine": "w-2", "reason": "DrainingNode"},
    {"type": "finding", "at": "2026-01-01T12:00:00Z", "rule": "G6", "message": "one too many", "subject": "w"},
    {"type": "permit", "at": "2026-01-01T12:00:00Z", "granted": True, "kind": "MachineSet", "name": "w-1", "floor": 0},
    {"type": "end", "at": "2026-01-01T12:00:00Z", "exit": 3, "message": "down", "commands": ["a"], "rule": "G2",
     "replaced": 0},
]  # fmt: skip
EVENTS: list[Event] = [
    StepStarted(NOON.astimezone(timezone(timedelta(hours=2)))),
    MachineChanged(NOON, "w-4", MachineState.READY, "workers", "w", after(-600), after(-60)),
    MachineWaiting(NOON, "w-2", "DrainingNode"),
    FindingReported(NOON, "G6", "one too many", "w"),
    PermitChanged(NOON, True, "MachineSet", "w-1", 0),
    Ended(NOON, 3, "down", ("a",), "G2", 0),
]


def written(events: list[Event], limit: int = MAX_EVENTS_BYTES) -> str:
    log = EventLog(limit)
    for event in events:
        log.add(event)
    return log.to_json()


def read(text: str) -> list[Event]:
    return read_node_events(node("workers", "Failed", events=text))


def outputs(journal: Journal, result: Result, folder: Path) -> dict[str, str]:
    journal.finish(NOON, result)
    return {path.name: path.read_text(encoding="utf-8") for path in folder.iterdir()}


def test_events_round_trip_through_stored_json_format() -> None:
    assert json.loads(written(EVENTS)) == STORED
    assert read(json.dumps(STORED)) == EVENTS


def test_unknown_event_types_and_keys_from_a_later_release_are_ignored() -> None:
    assert read(json.dumps([{"type": "drain"}, *(row | {"more": 1} for row in STORED)])) == EVENTS


@pytest.mark.parametrize(
    "text", ["", "[", "{}", "[1]", '[{"type": "end"}]', '[{"type": "start", "at": "2026-01-01T12:00:00"}]']
)
def test_invalid_events_output_parameter_is_read_as_an_empty_list(text: str) -> None:
    assert read(text) == []


@pytest.mark.parametrize("limit", [MAX_EVENTS_BYTES, MAX_RETRIED_EVENTS_BYTES])
@pytest.mark.thorough
def test_flood_of_one_event_type_does_not_displace_other_events_from_the_steps_output(limit: int) -> None:
    flood = [MachineWaiting(after(second), "w-2", f'{second} "é\\' * 50) for second in range(500)]
    found = read(written([*flood[:250], *EVENTS[3:5], *flood[250:], EVENTS[-1]], limit))
    kept = [event.at for event in found if isinstance(event, MachineWaiting)]
    (dropped,) = [event for event in found if isinstance(event, EventsDropped)]
    assert (kept[0], kept[-1]) == (after(0), after(499))
    assert (dropped.of, dropped.count) == ("waiting", 500 - len(kept))
    assert dropped.at == min({event.at for event in flood} - set(kept))
    assert [event for event in found if not isinstance(event, MachineWaiting | EventsDropped)] == EVENTS[3:]


@pytest.mark.thorough
@pytest.mark.parametrize("limit", [MAX_EVENTS_BYTES, MAX_RETRIED_EVENTS_BYTES])
def test_events_output_stays_within_its_size_limit(limit: int) -> None:
    events = [*EVENTS[:-1], FindingReported(NOON, "G6", "\U0001f600" * 1_000), MachineWaiting(NOON, "w", '"' * 1_000)]
    assert len(written(events * 200, limit).encode()) <= limit


def test_suggested_commands_are_all_dropped_if_they_do_not_all_fit_in_the_steps_events_output() -> None:
    for count, kept in ((200, 200), (400, 0)):
        (end,) = read(written([Ended(NOON, 3, "x" * 50_000, ("k" * 100,) * count)]))
        assert isinstance(end, Ended)
        assert (len(end.message.encode()), end.commands) == (8_192, ("k" * 100,) * kept)


def test_finding_is_recorded_as_an_event_when_it_appears_and_again_when_it_returns(tmp_path: Path) -> None:
    journal, finding = Journal(io.StringIO(), outputs=tmp_path), Finding("G6", "one too many")
    for second, lines in enumerate([(finding,), (finding, "text [G3]"), (), (finding,)]):
        journal.log_new_lines(after(second), *lines)
    *findings, _ = read(outputs(journal, FAILED, tmp_path)["events"])
    assert findings == [
        FindingReported(after(0), "G6", "one too many"),
        FindingReported(after(3), "G6", "one too many"),
    ]


def test_interrupted_step_reports_number_of_replaced_machines(tmp_path: Path) -> None:
    journal = Journal(io.StringIO(), outputs=tmp_path)
    journal.record_events([], replaced=2)
    found = read(outputs(journal, Result(Exit.INTERRUPTED, "interrupted"), tmp_path)["events"])
    assert found == [Ended(NOON, 75, "interrupted", replaced=2)]


def test_exit_hook_reads_suggested_commands_from_end_event_of_failed_step(tmp_path: Path) -> None:
    kept = outputs(Journal(io.StringIO(), outputs=tmp_path), FAILED, tmp_path)
    workflow = run("Running", node("workers", "Failed", "main: Error (exit code 3): two are do", **kept))
    workflow["metadata"]["uid"] = "uid-1"
    assert (
        derive_run_result(workflow, parameters(workflowName="run", workflowNamespace="argo", workflowUid="uid-1"))
        == FAILED
    )


def test_exit_code_that_argo_reports_for_a_step_overrides_the_one_that_the_step_itself_recorded() -> None:
    pod = node("workers", "Failed", events=written([Ended(NOON, 0, "done")]))
    assert parse_failure_message("main: Error (exit code 75): interrupted", pod) == Result(
        Exit.INTERRUPTED, "interrupted"
    )


def test_suggested_commands_are_recovered_from_the_failure_message_of_a_step_that_has_no_outputs() -> None:
    result = replace(FAILED, commands=("kubectl a", "kubectl b"))
    found = parse_failure_message(f"main: Error (exit code 3): {result.text}", node("workers", "Failed"))
    assert found is not None
    assert (found.exit, found.commands) == (Exit.REFUSED, result.commands)


@pytest.mark.thorough
@pytest.mark.parametrize("of", [pytest.param("retries of every step", marks=pytest.mark.deep), "suspensions"])
def test_workflow_stays_within_argos_size_limit_after_fifty_retries_or_suspensions(tmp_path: Path, of: str) -> None:
    """Argo fails a Workflow whose compressed nodes exceed 1 MiB. Generated names compress badly."""
    chance = random.Random(1)

    def attempt(code: Exit, polls: int, wait: Wait | None = None) -> dict[str, Any]:
        journal = Journal(io.StringIO(), outputs=tmp_path)
        for poll in range(polls):
            at = after(poll * 97)
            names = [f"homelab-workers-{chance.getrandbits(25):x}-{chance.getrandbits(25):x}" for _ in range(3)]
            journal.log_new_lines(
                at, f"workers: {', '.join(names)} are not Ready", Finding("G6", f"{names[0]} is orphaned")
            )
            events: list[Event] = [
                MachineChanged(at, names[0], MachineState.DOWN, "workers", "homelab-workers"),
                MachineWaiting(at, names[1], f"no node yet: {chance.getrandbits(128):x}"),
                PermitChanged(at, True, "Machine", names[2]),
            ]
            journal.record_events(events, poll)
        return node("workers", "Failed", **outputs(journal, Result(code, "ended", suspension=wait), tmp_path))

    final = [attempt(Exit.REFUSED, 400) for _ in range(3)] * 2  # the Retry node repeats the last attempt's outputs
    if of == "suspensions":  # each round has a short preflight and control-plane step too
        rounds = ([attempt(Exit.DONE, 3), attempt(Exit.DONE, 3), attempt(Exit.DONE, 60, CLOSED)] for _ in range(50))
        earlier = [each for steps in rounds for each in steps * 2]
    else:
        earlier = [attempt(Exit.INTERRUPTED, 60) for _ in range(3 * 50)]
    nodes = json.dumps([*earlier, *final]).encode()
    assert len(nodes) > 2 * 1024**2
    assert len(b64encode(gzip.compress(nodes))) < 0.85 * 1024**2


def test_no_event_is_dropped_while_all_fit() -> None:
    holds: list[Event] = [FindingReported(NOON, "quorum", "cp-2 is held: " + "x" * 200)] * 100
    assert read(written(holds)) == holds


def test_repeated_holds_do_not_displace_what_the_run_did() -> None:
    holds = [FindingReported(NOON, "quorum", "cp-2 is held: " + "x" * 200)] * 100
    actions = [FindingReported(NOON, "freed-host", "rebooted", rebooted=f"w-{number}") for number in range(4)]
    actions.append(FindingReported(NOON, "act", "deleted w-9"))
    kept = read(written([event for action in actions for event in (*holds, action)]))
    assert [event for event in kept if event in actions] == actions
    assert len(kept) < len(holds)
