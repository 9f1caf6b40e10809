"""The single-field readers: the values they return, and their error messages."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.core.model import Ready
from guards.kube import fields
from guards.kube.capi.conditions import MISSING, Condition, condition
from guards.kube.capi.references import Reference, reference, unlike
from guards.kube.errors import Malformed

Reader = Callable[..., Any]
MACHINE = {"kind": "Machine", "metadata": {"namespace": "default", "name": "w-1"}}
AT_TWO = datetime(2026, 1, 1, 0, 0, 0, 500_000, tzinfo=UTC)

READ: list[tuple[Reader, Any, Any]] = [
    *((fields.text, *each) for each in (("a", "a"), (None, ""), ("", ""))),
    *((fields.flag, *each) for each in ((True, True), (False, False), (None, False))),
    *((fields.whole, *each) for each in ((0, 0), (-5, -5), (None, None))),
    *((fields.replicas, *each) for each in ((0, 0), (10_000, 10_000), (None, 1))),
    *((fields.int_or_text, *each) for each in ((0, 0), ("25%", "25%"), (None, None))),
    *((fields.items, *each) for each in (([{"a": 1}], [{"a": 1}]), ([], []), (None, []))),
    *((fields.texts, *each) for each in ((["a", "b"], ("a", "b")), ([], ()), (None, ()))),
    *((fields.mapping, *each) for each in (({"a": 1}, {"a": 1}), (None, {}))),
    *((fields.strings, *each) for each in (({"a": "b"}, {"a": "b"}), (None, {}))),
    *((fields.seconds, *each) for each in ((0, timedelta(0)), (2**31 - 1, timedelta(seconds=2**31 - 1)), (None, None))),
    *((fields.instant, *each) for each in (("2026-01-01T02:00:00.5+02:00", AT_TWO), (None, None), ("", None))),
]


@pytest.mark.parametrize(("reader", "value", "expected"), READ)
def test_field_readers_return_typed_value_or_default(reader: Reader, value: Any, expected: Any) -> None:
    found = reader({**MACHINE, "spec": {"x": value}}, "spec", "x")
    assert (found, type(found)) == (expected, type(expected))
    if value is None:
        assert reader({**MACHINE, "spec": None}, "spec", "x") == reader(MACHINE, "spec", "x") == expected


LONG = "x" * 100
WRONG: list[tuple[Reader, Any, str]] = [
    (fields.text, 1, "is '1', expected a string"),
    (fields.text, [LONG], f'is "[\'{LONG[:78]}", expected a string'),
    (fields.flag, "true", "is 'true', expected true or false"),
    (fields.whole, True, "is 'True', expected a whole number"),
    (fields.mapping, [], "is '[]', expected an object"),
    (fields.required, None, "is missing"),
    (fields.replicas, 10_001, "is 10001, expected 0 to 10000"),
    (fields.seconds, -1, "is -1, expected 0 to 2147483647"),
    (fields.int_or_text, 1.5, "is '1.5', expected a number or a percentage"),
    (fields.int_or_text, [LONG], f'is "[\'{LONG[:78]}", expected a number or a percentage'),
    (fields.items, ["a"], "is not a list of objects"),
    (fields.texts, [1], "is not a list of strings"),
    (fields.instant, LONG, f"is '{LONG[:40]}', expected an RFC 3339 timestamp"),
    (fields.instant, "2026-02-45T00:00:00Z", "is '2026-02-45T00:00:00Z', which is not a valid timestamp"),
    (fields.strings, {"a": None}, ".a is 'None', expected a string"),
    (fields.strings, {"a": [LONG]}, f'.a is "[\'{LONG[:78]}", expected a string'),
]


@pytest.mark.parametrize(("reader", "value", "said"), WRONG)
def test_field_error_names_object_path_and_expected_type(reader: Reader, value: Any, said: str) -> None:
    """Check that a field error carries the field's path, which `verify` uses to find the line in the file."""
    with pytest.raises(Malformed) as caught:
        reader({**MACHINE, "spec": {"deep": {"x": value}}}, "spec", "deep", "x")
    assert str(caught.value) == f"Machine default/w-1: spec.deep.x {said}".replace("x .a", "x.a")
    assert caught.value.path == ("spec", "deep", "x")


def test_reading_a_nested_field_below_a_string_value_raises_malformed() -> None:
    with pytest.raises(Malformed) as caught:
        fields.at({"metadata": [], "a": {"b": "c"}}, "a", "b", "d")
    assert str(caught.value) == "? ?/?: a.b is str, expected an object"
    assert caught.value.path == ("a", "b")


def test_metadata_readers_return_labels_annotations_owner_and_creation_time() -> None:
    owners = [{"kind": "Node", "uid": "1"}, {"kind": "MachineSet", "uid": "2", "controller": True}]
    metadata = {"labels": {"a": "1"}, "annotations": {"a": "", "b": "2"}, "ownerReferences": owners}
    item = {"metadata": metadata}
    assert (fields.label(item, "a"), fields.label(item, "b")) == ("1", None)
    assert (fields.annotation(item, "a"), fields.annotation(item, "b")) == ("", "2")
    assert (fields.owner(item), fields.owner({})) == (("MachineSet", "2"), ("", ""))
    assert fields.owner({"metadata": {"ownerReferences": owners[:1]}}) == ("", "")
    with pytest.raises(Malformed, match=r"has 2 controllers, expected at most one$"):
        fields.controller({"metadata": {"ownerReferences": [owners[1]] * 2}})
    with pytest.raises(Malformed, match=r"metadata\.creationTimestamp is missing"):
        fields.created(item)
    made = fields.created({"metadata": {"creationTimestamp": "2026-01-01T02:00:00.5+02:00"}})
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
        return condition(
            {"status": {"conditions": [{"type": "Other", "status": "False"}, *rows]}}, ("status", "conditions"), "Ready"
        )

    assert found() == MISSING
    assert not MISSING.found
    assert found(row("True", "a")) == Condition(Ready.TRUE, "a", "m", AT_TWO, found=True)
    assert found(row("maybe", "a")).status is Ready.UNKNOWN
    assert found(row("True", "a"), row("Unknown", "b")).reason == "b"
    assert found(row("False", "a"), row("Unknown", "b"), row("True", "c")).reason == "a"


def test_api_group_of_an_object_reference_is_taken_from_its_api_group_or_api_version_field() -> None:
    new = {"ref": {"apiGroup": "g.io", "kind": "Box", "name": "a"}}
    old = {"ref": {"apiVersion": "g.io/v1", "kind": "Box", "name": "a"}}
    assert reference(new, "ref") == reference(old, "ref") == Reference("g.io", "Box", "a")
    assert (reference(new, "ref").version, reference(old, "ref").version) == ("", "v1")
    assert str(reference({}, "ref")) == "absent"
    assert reference({"ref": {"apiVersion": "v1", "kind": "Secret", "name": "s"}}, "ref").kind_and_group == "Secret"


def test_reference_difference_shows_api_group_only_if_it_differs() -> None:
    box = Reference("g.io", "Box", "a")
    assert unlike(box, Reference("g.io", "Box", "b")) == "Box a, wanted Box b"
    assert unlike(box, Reference("g.io", "Fox", "a")) == "Box a, wanted Fox a"
    assert unlike(box, Reference("h.io", "Box", "a")) == "Box.g.io a, wanted Box.h.io a"
