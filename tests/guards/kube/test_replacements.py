"""The record of a replacement, and its form in the status of a RolloutPermit."""

from typing import Any

import pytest

from guards.core.replacements import Replacement, ReplacementRecords
from guards.kube.errors import Malformed
from guards.kube.permits import format_timestamp, parse_gate, parse_replacement_records, serialize_replacement_records
from tests.support.core.builders import CP, WORKERS
from tests.support.gate.builders import CP_KEY, WORKERS_KEY, ago, opened, succeeded

FULL = succeeded(
    "w-0",
    "w-1",
    is_in_place=True,
    is_scale_down=True,
    node_ready_transition_at=ago(120),
    available_at=ago(60),
    wait_message="check ceph",
)
RECORDS = ReplacementRecords((FULL, opened("cp-1")), {WORKERS_KEY: frozenset({"w-2", "w-1@updating"})}, "uid-homelab")
MINIMAL = {"pool": CP_KEY, "cause": "permit", "openedAt": "2026-01-01T09:30:00Z"}
STATUS = {
    "replacements": {
        "w-0": MINIMAL
        | {
            "pool": WORKERS_KEY,
            "departed": "w-0",
            "departedAt": "2026-01-01T09:46:40Z",
            "goneAt": "2026-01-01T10:03:20Z",
            "successor": "w-1",
            "inPlace": True,
            "scaleDown": True,
            "wasReady": True,
            "nodeChangedAt": "2026-01-01T11:58:00Z",
            "availableAt": "2026-01-01T11:59:00Z",
            "waitingFor": "check ceph",
        },
        "cp-1": MINIMAL,
    },
    "passed": {},
    "roster": {WORKERS_KEY: "w-1@updating w-2"},
    "clusterUID": "uid-homelab",
}


def with_entry(**changes: Any) -> dict[str, Any]:
    metadata = {"namespace": "default", "name": "p"}
    return {"kind": "RolloutPermit", "metadata": metadata, "status": {"replacements": {"cp-1": MINIMAL | changes}}}


def test_replacement_records_are_written_to_the_rollout_permit_without_empty_fields() -> None:
    written = serialize_replacement_records(RECORDS)
    assert written == STATUS | {
        "workloads": {},
        "failures": {},
        "released": [],
        "rebuilt": [],
    }  # each clears a key
    assert type(written["replacements"]["cp-1"]["cause"]) is str
    assert format_timestamp(None) is None


def test_failure_streaks_and_what_the_backstop_has_seen_survive_a_write() -> None:
    streak = {"machine": "w-4", "since": "2026-01-01T12:00:00Z", "successors": 1}
    status = {"failures": {WORKERS_KEY: streak}, "released": ["uid-w-1"], "rebuilt": ["w-1/w-4"]}
    assert serialize_replacement_records(parse_replacement_records({"status": status})).items() >= status.items()


def test_last_copies_that_an_earlier_format_repeated_from_the_lease_are_dropped() -> None:
    stored = {"kind": "RolloutPermit", "metadata": {"name": "p"}, "status": {"lastCopies": ["w-1"], "run": "argo/a"}}
    assert parse_gate(stored).raw_object["status"] == {"run": "argo/a"}


def test_replacement_records_are_parsed_from_the_rollout_permit_status() -> None:
    assert parse_replacement_records({"status": STATUS}) == RECORDS
    assert parse_replacement_records({}) == ReplacementRecords()


@pytest.mark.parametrize(
    ("missing", "message"),
    [("openedAt", r"RolloutPermit default/p: status\.replacements\.cp-1 has no openedAt"), ("pool", "pool is missing")],
)
def test_parsing_a_replacement_record_without_a_required_field_raises_malformed_error(
    missing: str, message: str
) -> None:
    with pytest.raises(Malformed, match=message):
        parse_replacement_records(with_entry(**{missing: None}))


@pytest.mark.parametrize(
    ("record", "text"),
    [
        (opened("w-0"), "the replacement of w-0"),
        (succeeded("w-0", "w-1"), "the replacement of w-0 by w-1"),
        (succeeded("w-0", "w-1", is_in_place=True), "the replacement of w-0 by w-1"),
        (succeeded("w-1", "w-1", is_in_place=True), "the in-place update of w-1"),
        (succeeded("w-1", "w-1"), "the replacement that created w-1"),
        (opened("w-0", is_scale_down=True), "the removal of w-0"),
    ],
)
def test_record_is_described_as_a_replacement_an_in_place_update_or_a_removal(record: Replacement, text: str) -> None:
    assert str(record) == text


def test_replacement_record_tells_whether_it_is_for_a_control_plane_machine_or_a_worker() -> None:
    assert (opened("cp-1").scope, opened("w-1").scope) == (CP, WORKERS)
