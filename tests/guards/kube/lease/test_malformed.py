"""Malformed Lease annotations are rejected by name, with a repair command that keeps the remediation records."""

import json
import re
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.errors import Malformed
from guards.kube.lease.annotations import parse_lease_state
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.steps import run_step
from tests.support.remediation.bench import LEASE_NAME, Bench, next_run

AT = "2026-01-01T11:00:00Z"
ACT: dict[str, Any] = {
    "action": "reboot", "machine": "w-1", "uid": "uid-w-1", "at": AT, "run": "run-1", "pool": "uid-workers",
    "generation": 1, "state": "proven", "boot_time": 1_767_000_000, "why": "stuck",
}  # fmt: skip
OUTCOME: dict[str, Any] = {
    "run": "run-1", "workflow": "capi-x", "generations": {"uid-workers": 1}, "exit": 3, "sentence": "x", "at": AT,
}  # fmt: skip
MEMORY: dict[str, Any] = {
    "started_at": AT,
    "progress": {"workers": {"at": AT, "what": "the run began"}},
    "milestones": {"uid-w-1": {"name": "w-1", "scope": "workers", "rank": 0, "at": AT}},
}
PROGRESS: dict[str, Any] = {"run": "run-1", "step": "workers", "memory": MEMORY}
OTHER_TYPES: list[Any] = [None, True, 1, 1.5, "text", [], {}, [1], {"a": 1}]
NO_TIMES = ["2026-01-01T11:00:00", 1, 1_767_000_000, 1.5, "yesterday", "", None, True, [], "11:00:00Z"]


def lease(**annotations: str) -> dict[str, Any]:
    kept = {f"capi-rollout/{name}": text for name, text in annotations.items()}
    return {"kind": "Lease", "metadata": {"namespace": "default", "name": LEASE_NAME, "annotations": kept}}


def acts(**changes: Any) -> list[Any]:
    return [{**ACT, **changes}]


def memory(**changes: Any) -> dict[str, Any]:
    return {**PROGRESS, "memory": {**MEMORY, **changes}}


def milestone(**changes: Any) -> dict[str, Any]:
    return memory(milestones={"uid-w-1": {**MEMORY["milestones"]["uid-w-1"], **changes}})


def wrong() -> dict[str, tuple[str, Any]]:  # noqa: C901 - a table, with one loop for each field
    """Return (annotation, invalid content) pairs, keyed by a description of the defect."""
    found: dict[str, tuple[str, Any]] = {}
    for number, time in enumerate(NO_TIMES):
        found[f"act at {time!r} {number}"] = ("budget", acts(at=time))
        found[f"intent at {time!r} {number}"] = ("intent", acts(at=time, state="intended"))
        found[f"outcome at {time!r} {number}"] = ("outcome", {**OUTCOME, "at": time})
        found[f"started at {time!r} {number}"] = ("progress", memory(started_at=time))
        found[f"milestone at {time!r} {number}"] = ("progress", milestone(at=time))
        if time is not None:
            found[f"outage since {time!r} {number}"] = ("progress", memory(outage_since=time))
    for rank in (-1, 5, 99, 1.5, "0", None):
        found[f"rank {rank!r}"] = ("progress", milestone(rank=rank))
    for name, values in {
        "action": ("restart", "", None, 1), "state": ("done", "", None, 1), "uid": (None, 1, [], {}),
        "machine": (None, 1), "generation": ("1", 1.5, None, True), "boot_time": ("1", 1.5, True, None),
    }.items():  # fmt: skip
        for value in values:
            found[f"act with {name} {value!r}"] = ("budget", acts(**{name: value}))
    for name in ("action", "machine", "uid", "at", "run", "pool", "generation", "state"):
        found[f"act without {name}"] = ("budget", [{key: row for key, row in ACT.items() if key != name}])
    for name, values in {"exit": ("3", 1.5, True, -1, 42), "generations": ([], {"a": "1"}, None, {"a": 1.5})}.items():
        for value in values:
            found[f"outcome with {name} {value!r}"] = ("outcome", {**OUTCOME, name: value})
    for value in (*OTHER_TYPES[:5], [], {"uid-w-1": 1}, {"uid-w-1": None}):
        found[f"milestones {value!r}"] = ("progress", memory(milestones=value))
    for value in (*OTHER_TYPES[:5], [], {"nowhere": {"at": AT, "what": "x"}}):
        found[f"progress {value!r}"] = ("progress", memory(progress=value))
    found["unavailable as text"] = ("progress", memory(unavailable="uid-w-1"))
    found["unavailable with numbers"] = ("progress", memory(unavailable=[1]))
    for name in ("budget", "intent", "outcome", "progress"):
        for value in OTHER_TYPES:
            if value != ({} if name == "progress" else []):
                found[f"{name} is {value!r}"] = (name, value)
    return found


WRONG = wrong()
UNNOTICED = {
    "two reboots of one machine": ("budget", [ACT, ACT]),
    "two reboots by two runs": ("budget", [ACT, *acts(run="run-2", at="2026-01-01T11:30:00Z")]),
    "two deletes of one machine": ("budget", [*acts(action="delete"), *acts(action="delete", run="run-2")]),
    "two intents for one machine": ("intent", [*acts(state="intended"), *acts(state="sent")]),
    "a number in quotes as a time": ("budget", acts(at="1")),
    "a number in quotes as a start": ("progress", memory(started_at="1767000000")),
    "a time that no clock shows": ("progress", memory(outage_since="9999-12-31T23:59:59Z")),
}
"""Lease annotation contents that have the right types but are invalid.

If accepted, the year-9999 timestamp would crash the step, because adding any duration to it overflows.
"""


@pytest.mark.parametrize(
    ("at", "readable"),
    [
        ("1999-12-31T23:59:59Z", False),
        ("2000-01-01T00:00:00Z", True),
        ("2999-12-31T23:59:59Z", True),
        ("3000-01-01T00:00:00Z", False),
    ],
)
def test_lease_timestamp_outside_the_years_2000_to_2999_raises_malformed_error(at: str, readable: bool) -> None:
    """Check that only timestamps from 2000 to 2999 are accepted.

    Others come from a dead clock battery or a typo, and would give absurd durations or overflow.
    """
    kept = lease(budget=json.dumps(acts(at=at)))
    if readable:
        assert f"{parse_lease_state(kept).remediations[0].recorded_at:%Y-%m-%dT%H:%M:%SZ}" == at
    else:
        with pytest.raises(Malformed, match="is not a timestamp"):
            parse_lease_state(kept)


def command(message: str) -> None:
    """Assert that the repair command in the error message removes no Lease annotation other than
    `capi-rollout/progress`.
    """
    dropped = re.findall(r"capi-rollout/(\w+)-(?!\w)", message)
    assert set(dropped) <= {"progress"}, message
    assert "kubectl" in message
    assert "delete lease" not in message


@pytest.mark.parametrize("case", [*WRONG, *UNNOTICED])
def test_error_for_an_invalid_lease_annotation_gives_its_name_and_a_repair_command(case: str) -> None:
    name, content = {**WRONG, **UNNOTICED}[case]
    with pytest.raises(Malformed) as caught:
        parse_lease_state(lease(**{name: json.dumps(content)}))
    message = str(caught.value)
    assert f"annotation capi-rollout/{name}" in message
    assert f"-n default get lease {LEASE_NAME}" in message or f"-n default annotate lease {LEASE_NAME}" in message
    command(message)
    assert MEANS[name] in message


MEANS = {
    "budget": "remediation history",
    "intent": "remediation history",
    "outcome": "last run's outcome",
    "progress": "a run's progress",
}


@pytest.mark.parametrize(
    ("name", "text", "where"),
    [
        ("budget", json.dumps([ACT, *acts(generation="1")]), "(1.generation: "),
        ("progress", json.dumps(milestone(scope="x")), "(milestones.uid-w-1.scope: "),
        ("outcome", "{", "(all of it: "),
    ],
)
def test_error_for_a_malformed_lease_annotation_names_the_path_of_the_invalid_value(
    name: str, text: str, where: str
) -> None:
    with pytest.raises(Malformed) as caught:
        parse_lease_state(lease(**{name: text}))
    assert where in str(caught.value)


WHOLE = {"budget": [ACT], "intent": acts(state="sent"), "outcome": OUTCOME, "progress": PROGRESS}


@pytest.mark.thorough
@pytest.mark.parametrize("name", WHOLE)
def test_parsing_a_truncated_or_corrupted_lease_annotation_raises_an_error_that_names_it(name: str) -> None:
    text = json.dumps(WHOLE[name])
    assert parse_lease_state(lease(**{name: text}))
    for length in range(len(text)):
        with pytest.raises(Malformed, match=f"capi-rollout/{name}"):
            parse_lease_state(lease(**{name: text[:length]}))
    for more in (text + text, text + "}", text[:-1] + ",NaN]", "\x00" + text, text.replace('"run-1"', "NaN")):
        with pytest.raises(Malformed, match=f"capi-rollout/{name}"):
            parse_lease_state(lease(**{name: more}))


def test_lease_is_malformed_if_it_lists_both_a_completed_and_a_pending_reboot_for_one_machine() -> None:
    with pytest.raises(Malformed, match="capi-rollout/"):
        parse_lease_state(lease(budget=json.dumps([ACT]), intent=json.dumps(acts(state="intended", run="run-2"))))


@pytest.mark.thorough
@pytest.mark.parametrize("case", ["act at '2026-01-01T11:00:00' 0", "rank 99", "budget is {}"])
def test_run_is_refused_if_a_lease_annotation_is_malformed_and_does_not_overwrite_it(case: str) -> None:
    name, content = WRONG[case]
    bench = Bench().roll()
    assert bench.run().exit is Exit.DONE
    record = bench.simulation.find("Lease", LEASE_NAME)
    assert record is not None
    record.annotations[f"capi-rollout/{name}"] = json.dumps(content)
    bench.simulation.touch(record)
    bench.simulation.change_pool_spec(WORKERS, version="v1.35.9")
    again = next_run(bench, "another-run")
    ending = again.run()
    assert ending.exit is Exit.REFUSED
    assert f"annotation capi-rollout/{name}" in ending.sentence
    command(ending.sentence)
    assert run_step("preflight", again.world(), again.settings()).exit is Exit.REFUSED
    assert record.annotations[f"capi-rollout/{name}"] == json.dumps(content)


@pytest.mark.parametrize("text", ["uid-w-1", '"uid-w-1"', "[1]", "{}"])
def test_unreadable_record_of_last_copies_is_never_taken_for_empty_or_offered_for_removal(text: str) -> None:
    with pytest.raises(Malformed, match=r"capi-rollout/last-copies cannot be read.* last copy and must be kept"):
        parse_lease_state(lease(**{"last-copies": text}))
