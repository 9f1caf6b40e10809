"""Parsing of unquoted YAML scalars, and lookup of values in a node tree."""

import math
from typing import Any

import pytest

from guards.shared.located import SourceLocation, YamlNode, to_node
from guards.shared.yaml_reading import parse_documents, parse_plain_scalar

VALUES: dict[str, Any] = {
    **{"": None, "~": None, "Null": None, "yes": True, "On": True, "TRUE": True, "no": False, "OFF": False},
    **{"0": 0, "-12": -12, "+3": 3, "1_000": 1000, "0x1F": 31, "-0x10": -16, "0b101": 5, "0o17": 15, "017": 15},
    **{"1.5": 1.5, ".5": 0.5, "-1.5e-3": -0.0015, "1e3": 1000.0, "1_0.5": 10.5, "7.": 7.0},
    **{".inf": math.inf, "-.INF": -math.inf, "+.Inf": math.inf},
    **{text: text for text in ("x", "yEs", "089", "0x", "-", "+", ".", "1.2.3", "v1.36", "2026-01-01", "12:30", "1 2")},
}


@pytest.mark.parametrize("text", VALUES)
def test_unquoted_yaml_scalar_is_parsed_as_null_boolean_number_or_string_depending_on_its_form(text: str) -> None:
    """Dates and base-60 numbers stay strings, as they do in Kubernetes."""
    found = parse_plain_scalar(text)
    assert (found, type(found)) == (VALUES[text], type(VALUES[text]))


def test_dot_nan_is_parsed_as_float_nan() -> None:
    assert math.isnan(parse_plain_scalar(".nan"))


HERE = SourceLocation("f", 7)
NODE = to_node({"a": {"b": ["x", None, {"c": 1}]}, "empty": {}, "none": None}, HERE)


def test_lookup_of_absent_or_wrongly_typed_value_returns_empty() -> None:
    assert NODE.text("a", "b", 0) == "x"
    assert NODE.text("a", "b", 2, "c") == "1"
    assert [NODE.text(*path) for path in (("a",), ("a", "b"), ("none",), ("z",), ("a", "b", 1))] == [""] * 5
    assert [NODE.at(*path) for path in (("a", "b", 3), ("a", "b", -1), ("a", "b", "x"), ("none",))] == [None] * 4
    assert NODE.find_nearest("a", "b", 0, 0) == (NODE.at("a", "b", 0), (0,)), "the letters of a text are no values"
    assert [len(NODE.items(*path)) for path in (("a", "b"), ("a",), ("z",))] == [3, 0, 0]
    assert [list(NODE.entries(*path)) for path in ((), ("a",), ("a", "b"), ("z",))] == [
        ["a", "empty", "none"],
        ["b"],
        [],
        [],
    ]


def test_yaml_nodes_built_from_python_data_all_get_the_given_file_and_line() -> None:
    node = to_node({"a": [1, {"b": "x"}], "c": None}, HERE)
    assert node.to_python() == {"a": [1, {"b": "x"}], "c": None}
    inner = node.at("a", 1, "b")
    assert inner
    assert {node.place, node.entries()["c"].place, inner.place} == {HERE}


def test_looking_up_a_missing_yaml_path_returns_the_deepest_existing_node_and_the_remaining_keys() -> None:
    found, rest = NODE.find_nearest("a", "b", 2, "d", "e")
    assert (found.to_python(), rest) == ({"c": 1}, ("d", "e"))
    assert NODE.find_nearest("a", "b", 0)[1] == ()


def test_transforming_the_scalars_of_a_yaml_tree_reuses_its_unchanged_nodes() -> None:
    def louder(node: YamlNode) -> YamlNode:
        return YamlNode("X", node.place) if node.value == "x" else node

    changed = NODE.map_scalars(louder)
    assert changed.to_python() == {"a": {"b": ["X", None, {"c": 1}]}, "empty": {}, "none": None}
    assert changed.place == HERE
    assert changed.at("empty") is NODE.at("empty")
    assert changed.map_scalars(louder) is changed
    changed_list, old_list = changed.items("a", "b"), NODE.items("a", "b")
    assert [new is old for new, old in zip(changed_list, old_list, strict=True)] == [False, True, True]


def test_scalar_records_whether_it_is_quoted_or_a_block() -> None:
    (node,) = parse_documents("a: 'x'\nb: \"x\"\nc: x\nd: |\n  x\ne: >\n  x\n", "f")
    styles = [(each.is_quoted, each.is_block) for each in node.entries().values()]
    assert styles == [(True, False), (True, False), (False, False), (False, True), (False, True)]
