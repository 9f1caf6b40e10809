"""The single-field readers: the values they return, and their error messages."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.kube import fields
from guards.kube.capi.conditions import MISSING_CONDITION, Condition, get_condition
from guards.kube.capi.templates import describe_mismatch, parse_reference
from guards.kube.errors import Malformed
from guards.shared.values import Ready, Reference

Reader = Callable[..., Any]
MACHINE = {"kind": "Machine", "metadata": {"namespace": "default", "name": "w-1"}}
AT_TWO = datetime(2026, 1, 1, 0, 0, 0, 500_000, tzinfo=UTC)

READ: list[tuple[Reader, Any, Any]] = [
    *((fields.get_str, *each) for each in (("a", "a"), (None, ""), ("", ""))),
    *((fields.get_bool, *each) for each in ((True, True), (False, False), (None, False))),
    *((fields.get_int, *each) for each in ((0, 0), (-5, -5), (None, None))),
    *((fields.get_replicas, *each) for each in ((0, 0), (10_000, 10_000), (None, 1))),
    *((fields.get_int_or_str, *each) for each in ((0, 0), ("25%", "25%"), (None, None))),
    *((fields.get_list, *each) for each in (([{"a": 1}], [{"a": 1}]), ([], []), (None, []))),
    *((fields.get_str_list, *each) for each in ((["a", "b"], ("a", "b")), ([], ()), (None, ()))),
    *((fields.get_dict, *each) for each in (({"a": 1}, {"a": 1}), (None, {}))),
    *((fields.get_str_dict, *each) for each in (({"a": "b"}, {"a": "b"}), (None, {}))),
    *(
        (fields.get_duration, *each)
        for each in ((0, timedelta(0)), (2**31 - 1, timedelta(seconds=2**31 - 1)), (None, None))
    ),
    *((fields.get_time, *each) for each in (("2026-01-01T02:00:00.5+02:00", AT_TWO), (None, None), ("", None))),
]


@pytest.mark.parametrize(("reader", "value", "expected"), READ)
def test_field_readers_return_typed_value_or_default(reader: Reader, value: Any, expected: Any) -> None:
    found = reader({**MACHINE, "spec": {"x": value}}, "spec", "x")
    assert (found, type(found)) == (expected, type(expected))
    if value is None:
        assert reader({**MACHINE, "spec": None}, "spec", "x") == reader(MACHINE, "spec", "x") == expected


LONG = "x" * 100
WRONG: list[tuple[Reader, Any, str]] = [
    (fields.get_str, 1, "is '1', expected a string"),
    (fields.get_str, [LONG], f'is "[\'{LONG[:78]}", expected a string'),
    (fields.get_bool, "true", "is 'true', expected true or false"),
    (fields.get_int, True, "is 'True', expected a whole number"),
    (fields.get_dict, [], "is '[]', expected an object"),
    (fields.require_str, None, "is missing"),
    (fields.get_replicas, 10_001, "is 10001, expected 0 to 10000"),
    (fields.get_duration, -1, "is -1, expected 0 to 2147483647"),
    (fields.get_int_or_str, 1.5, "is '1.5', expected a number or a percentage"),
    (fields.get_int_or_str, [LONG], f'is "[\'{LONG[:78]}", expected a number or a percentage'),
    (fields.get_list, ["a"], "is not a list of objects"),
    (fields.get_str_list, [1], "is not a list of strings"),
    (fields.get_time, LONG, f"is '{LONG[:40]}', expected an RFC 3339 timestamp"),
    (fields.get_time, "2026-02-45T00:00:00Z", "is '2026-02-45T00:00:00Z', which is not a valid timestamp"),
    (fields.get_str_dict, {"a": None}, ".a is 'None', expected a string"),
    (fields.get_str_dict, {"a": [LONG]}, f'.a is "[\'{LONG[:78]}", expected a string'),
]


@pytest.mark.parametrize(("reader", "value", "said"), WRONG)
def test_field_error_names_object_path_and_expected_type(reader: Reader, value: Any, said: str) -> None:
    """Check that a field error carries the field's path, which `verify` uses to find the line in the file."""
    with pytest.raises(Malformed) as caught:
        reader({**MACHINE, "spec": {"deep": {"x": value}}}, "spec", "deep", "x")
    assert str(caught.value) == f"Machine default/w-1: spec.deep.x {said}".replace("x .a", "x.a")
    assert caught.value.field_path == ("spec", "deep", "x")


def test_reading_a_nested_field_below_a_string_value_raises_malformed() -> None:
    with pytest.raises(Malformed) as caught:
        fields.get_field({"metadata": [], "a": {"b": "c"}}, "a", "b", "d")
    assert str(caught.value) == "? ?/?: a.b is str, expected an object"
    assert caught.value.field_path == ("a", "b")


def test_metadata_readers_return_labels_annotations_owner_and_creation_time() -> None:
    owners = [{"kind": "Node", "uid": "1"}, {"kind": "MachineSet", "uid": "2", "controller": True}]
    metadata = {"labels": {"a": "1"}, "annotations": {"a": "", "b": "2"}, "ownerReferences": owners}
    item = {"metadata": metadata}
    assert (fields.get_label(item, "a"), fields.get_label(item, "b")) == ("1", None)
    assert (fields.get_annotation(item, "a"), fields.get_annotation(item, "b")) == ("", "2")
    assert (fields.get_owner(item), fields.get_owner({})) == (("MachineSet", "2"), ("", ""))
    assert fields.get_owner({"metadata": {"ownerReferences": owners[:1]}}) == ("", "")
    with pytest.raises(Malformed, match=r"has 2 controllers, expected at most one$"):
        fields.get_controller_ref({"metadata": {"ownerReferences": [owners[1]] * 2}})
    with pytest.raises(Malformed, match=r"metadata\.creationTimestamp is missing"):
        fields.creation_time(item)
    made = fields.creation_time({"metadata": {"creationTimestamp": "2026-01-01T02:00:00.5+02:00"}})
    assert made == AT_TWO
    assert made.tzinfo is UTC, "and not the zone of this machine: messages write it with a Z"


def test_parser_returns_the_least_healthy_condition_if_an_object_has_several_of_the_same_type() -> None:
    def row(status: str, reason: str) -> dict[str, str]:
        return {
            "type": "Ready",
            "status": status,
            "reason": reason,
            "message": "m",
            "lastTransitionTime": "2026-01-01T00:00:00.5Z",
        }

    def found(*rows: dict[str, str]) -> Condition:
        return get_condition(
            {"status": {"conditions": [{"type": "Other", "status": "False"}, *rows]}}, ("status", "conditions"), "Ready"
        )

    assert found() == MISSING_CONDITION
    assert not MISSING_CONDITION.is_present
    assert found(row("True", "a")) == Condition(Ready.TRUE, "a", "m", AT_TWO, is_present=True)
    assert found(row("maybe", "a")).status is Ready.UNKNOWN
    assert found(row("True", "a"), row("Unknown", "b")).reason == "b"
    assert found(row("False", "a"), row("Unknown", "b"), row("True", "c")).reason == "a"


def test_api_group_of_an_object_reference_is_taken_from_its_api_group_or_api_version_field() -> None:
    new = {"ref": {"apiGroup": "g.io", "kind": "Box", "name": "a"}}
    old = {"ref": {"apiVersion": "g.io/v1", "kind": "Box", "name": "a"}}
    assert parse_reference(new, "ref") == parse_reference(old, "ref") == Reference("g.io", "Box", "a")
    assert (parse_reference(new, "ref").api_version, parse_reference(old, "ref").api_version) == ("", "v1")
    assert str(parse_reference({}, "ref")) == "absent"
    assert (
        parse_reference({"ref": {"apiVersion": "v1", "kind": "Secret", "name": "s"}}, "ref").kind_and_group == "Secret"
    )


def test_reference_difference_shows_api_group_only_if_it_differs() -> None:
    box = Reference("g.io", "Box", "a")
    assert describe_mismatch(box, Reference("g.io", "Box", "b")) == "Box a, wanted Box b"
    assert describe_mismatch(box, Reference("g.io", "Fox", "a")) == "Box a, wanted Fox a"
    assert describe_mismatch(box, Reference("h.io", "Box", "a")) == "Box.g.io a, wanted Box.h.io a"
