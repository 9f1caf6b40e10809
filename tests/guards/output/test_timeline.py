"""Tests of the timeline, a size-limited copy of each step attempt's log that is stored in the Workflow.

A log that does not fit keeps its beginning and its end.
"""

import gzip
import io
import json
from base64 import b64encode
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW, Kind
from guards.kube.argo.history import NO_TIMELINE_NOTE, format_attempt_logs
from guards.kube.argo.nodes import list_argo_nodes
from guards.kube.errors import KubeError, Malformed, Unreachable
from guards.kube.ports import Object
from guards.output.journal import Journal
from guards.output.timeline import MAX_ATTEMPT_LOG_BYTES, MAX_RUN_LOG_BYTES, Timeline
from guards.simulator.simulation import Simulation
from guards.steps import Environment, run_step
from tests.support.core.builders import parameters
from tests.support.kube.workflows import GO, NOW, OK, skipped, step, workflow

SIZES = st.integers(0, 200)
SAID = (st.lists(SIZES, max_size=10) | st.lists(SIZES, min_size=20, max_size=60)).map(
    lambda sizes: [f"{number}: {'é' * size}" for number, size in enumerate(sizes)]
)
"""A Hypothesis strategy for lists of log lines, each at most half the size of the smallest timeline limit tested."""


def told(limit: int, said: list[str]) -> list[str]:
    timeline = Timeline(limit)
    for line in said:
        timeline.add(line)
    return timeline.text().split("\n")


@pytest.mark.thorough
@given(SAID, st.integers(900, 5_000))
def test_timeline_stays_within_limit_and_counts_omitted_lines(said: list[str], limit: int) -> None:
    found = told(limit, said)

    assert len("\n".join(found).encode()) <= limit
    marked = [place for place, line in enumerate(found) if line.startswith("… lines left out: ")]
    if not marked:
        assert found == (said or [""])
        return
    (place,) = marked
    missing = int(found[place].split()[-2])
    assert found[:place] == said[:place]
    assert found[place + 1 :] == said[place + missing :]
    assert place + missing + len(found[place + 1 :]) == len(said)
    assert len("\n".join(said).encode()) > limit - 1_000, "nothing is left out that would fit"


@pytest.mark.thorough
def test_very_long_timeline_keeps_first_and_last_lines() -> None:
    timeline = Timeline()
    for number in range(100_000):
        timeline.add(f"look {number}")
    found = timeline.text().splitlines()

    assert (found[0], found[-1]) == ("look 0", "look 99999")
    assert len(timeline._head) + len(timeline._tail) < 2_000, "what is left out is forgotten"


def test_log_line_that_exceeds_the_size_limit_of_the_timeline_is_truncated() -> None:
    found = told(1_000, ["first", "x" * 10_000, "é" * 10_000, "last"])

    assert len("\n".join(found).encode()) <= 1_000
    assert (found[0], found[-1]) == ("first", "last")


def test_truncated_log_keeps_as_many_first_and_last_lines_as_fit_into_the_byte_limit() -> None:
    """With a limit of 60 bytes, the first and last lines get ten bytes each, including newlines.

    The rest is reserved for the "lines left out" marker.
    """
    assert told(60, ["123456789", "abc", "defgh", "x"]) == ["123456789", "… lines left out: 1 …", "defgh", "x"]
    assert told(60, ["123456789", "abc", "defgh", "x", "1234567"])[1:] == ["… lines left out: 2 …", "x", "1234567"]
    assert told(60, ["abcdefghijk", "é"]) == ["abcdef…", "é"]


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    return Journal(io.StringIO(), outputs=tmp_path)


def test_timeline_output_parameter_contains_the_steps_log_lines_with_date_and_time(
    journal: Journal, tmp_path: Path
) -> None:
    journal.log_new_lines(NOW, "one is down", "two are old")
    journal.log_new_lines(NOW + timedelta(hours=1), "one is down")
    journal.log_line(NOW + timedelta(hours=1), "cp-2\x1b[31m is back\nreally")
    journal.finish(NOW + timedelta(days=1), Result(Exit.REFUSED, "two are down"))

    assert (tmp_path / "timeline").read_text().splitlines() == [
        "01-31 23:59:05 one is down",
        "01-31 23:59:05 two are old",
        "02-01 00:59:05 cp-2 [31m is back really",
        "02-01 23:59:05 exit 3: two are down",
    ]


@pytest.mark.thorough
def test_timeline_is_limited_to_16_kib_per_attempt_and_64_kib_per_run(journal: Journal, tmp_path: Path) -> None:
    for number in range(10_000):
        journal.log_line(NOW, f"{number:05} ü")
    of_an_attempt = Journal(io.StringIO(), outputs=tmp_path / "attempt")
    for number in range(10_000):
        of_an_attempt.log_line(NOW, f"{number:05} ü")
    of_an_attempt.finish(NOW, Result(Exit.DONE, "done"))
    journal.replace_timeline(f"{number:05} ü" for number in range(10_000))
    journal.finish(NOW, Result(Exit.DONE, "done"))

    sizes = [len((tmp_path / name / "timeline").read_bytes()) for name in ("attempt", ".")]
    assert MAX_ATTEMPT_LOG_BYTES * 0.9 < sizes[0] <= MAX_ATTEMPT_LOG_BYTES == 16 * 1024
    assert MAX_RUN_LOG_BYTES * 0.9 < sizes[1] <= MAX_RUN_LOG_BYTES == 64 * 1024


class Broken(io.StringIO):
    """A standard output whose writes fail, as with a closed pipe."""

    def write(self, text: str) -> int:
        raise OSError(text)


def test_log_lines_are_still_saved_to_the_timeline_output_if_writing_to_stdout_fails(tmp_path: Path) -> None:
    journal = Journal(Broken(), outputs=tmp_path)
    journal.log_line(NOW, "one is down")
    journal.finish(NOW, Result(Exit.INTERRUPTED, "interrupted"))

    assert len((tmp_path / "timeline").read_text().splitlines()) == 2


# --- the timeline of a whole run ---


def with_timelines(nodes: list[dict[str, Any]], *said: str | None) -> list[dict[str, Any]]:
    """Add a `timeline` output from `said` to each pod among a step's Argo nodes. A None in `said` adds no output."""
    pods = [node for node in nodes if node["type"] == "Pod"]
    for node, text in zip(pods, said, strict=True):
        node["outputs"]["parameters"] += [] if text is None else [{"name": "timeline", "value": text}]
    return nodes


def a_run() -> dict[str, Any]:
    again = step(
        "control-plane",
        "Succeeded",
        ("Failed", "main: Error (exit code 75): interrupted"),
        ("Error", "pod deleted"),
        OK,
    )
    steps = [
        with_timelines([dict(node, outputs={"parameters": []}) for node in GO], "to roll"),
        with_timelines(again, "first\nok", None, "third"),
        skipped("workers"),
    ]
    for nodes in steps:
        nodes.reverse()  # the API holds them in no order
    return workflow(*steps)


RUN = [
    "--- preflight, attempt 1 of 1, 2026-01-01T12:00:00Z, Succeeded",
    "to roll",
    "--- control-plane, attempt 1 of 3, 2026-01-01T12:00:00Z, Failed, main: Error (exit code 75): interrupted",
    "first",
    "ok",
    "--- control-plane, attempt 2 of 3, 2026-01-01T12:00:01Z, Error, pod deleted",
    NO_TIMELINE_NOTE,
    "--- control-plane, attempt 3 of 3, 2026-01-01T12:00:02Z, Succeeded",
    "third",
    "--- workers, 2026-01-01T12:00:00Z, Skipped, when … evaluated false",
]


def test_run_timeline_is_ordered_by_step_and_attempt() -> None:
    assert list(format_attempt_logs(a_run(), "uid-1")) == RUN


def test_stored_step_logs_are_not_read_from_a_workflow_with_the_same_name_but_another_uid() -> None:
    assert list(format_attempt_logs(a_run(), "uid-2")) == []


def test_stored_step_logs_can_still_be_read_after_argo_compresses_the_workflows_nodes() -> None:
    """Argo compresses `status.nodes` above 1 MiB, a size that fifty step attempts with a timeline each may reach."""
    run = a_run()
    run["status"]["compressedNodes"] = b64encode(
        gzip.compress(json.dumps(run["status"].pop("nodes")).encode())
    ).decode()

    assert list(format_attempt_logs(run, "uid-1")) == RUN


BROKEN = {
    "not base64": "%%%",
    "not gzip": "AAAA",
    "cut off": b64encode(gzip.compress(b"{}")[:-9]).decode(),
    "not JSON": b64encode(gzip.compress(b"{")).decode(),
}


@pytest.mark.parametrize("case", BROKEN)
def test_corrupt_compressed_nodes_field_in_the_workflow_status_raises_a_malformed_error(case: str) -> None:
    with pytest.raises(Malformed, match="compressedNodes"):
        list_argo_nodes({"status": {"compressedNodes": BROKEN[case]}})


class Management(Simulation):
    """A simulation that serves the run's Workflow and raises `fails` at the second request for it."""

    def __init__(self, fails: KubeError | None = None) -> None:
        super().__init__()
        self._answers: list[KubeError | None] = [None, fails]

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if kind is not WORKFLOW:
            return super().get(kind, namespace, name)
        if self._answers and (failure := self._answers.pop(0)):
            raise failure
        return a_run()


def report(management: Management, outputs: Path) -> tuple[Result, str]:
    """Run the `report` step and return its result and timeline."""
    journal = Journal(io.StringIO(), outputs=outputs)
    ours = parameters(workflowName="run", workflowNamespace="argo", workflowUid="uid-1")
    ending = run_step("report", Environment(management, management, journal), ours)
    return ending, (outputs / "timeline").read_text()


def test_report_step_saves_the_logs_of_all_earlier_steps_together_with_its_own(tmp_path: Path) -> None:
    ending, timeline = report(Management(), tmp_path)

    assert ending.exit is Exit.DONE
    *repeated, last = timeline.splitlines()
    assert repeated == RUN
    assert last.endswith(f"ok: {ending.sentence}")


def test_report_step_still_succeeds_and_logs_the_error_if_it_cannot_read_the_other_steps_logs(tmp_path: Path) -> None:
    ending, timeline = report(Management(Unreachable("connection refused")), tmp_path)

    assert ending.exit is Exit.DONE
    assert "timelines: connection refused" in timeline
