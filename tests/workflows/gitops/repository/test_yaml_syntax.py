"""YAML syntax in detail: the meaning and line of each form, size limits, and the reasons for rejection."""

from typing import Any

import pytest

from guards.shared import yaml_reading as reading
from guards.shared.located import YamlNode
from guards.shared.yaml_reading import InvalidYaml, ValueQuota, YamlLimitExceeded, parse_documents


def one(text: str, before: int = 0) -> YamlNode:
    (found,) = parse_documents(text, "f", before)
    return found


def refused(text: str, before: int = 0) -> tuple[int, str]:
    """Assert that the text is rejected, and return the line and the reason."""
    with pytest.raises(InvalidYaml) as caught:
        list(parse_documents(text, "f", before))
    assert caught.value.place.path == "f"
    return caught.value.place.line, str(caught.value)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("12", 12),
        ("'12'", "12"),
        ("yes", True),
        ("'yes'", "yes"),
        ("!!str 12", "12"),
        ("!!int 12", 12),
        ("!!int '12'", 12),
        ("!!float 1.5", 1.5),
        ("!!float 1", 1),
        ("!!bool no", False),
        ("!!null ''", None),
        ("!secret 12", "12"),
        ("!vault |\n  12", "12"),
    ],
)
def test_standard_tag_sets_the_type_and_unknown_tag_gives_a_string(text: str, value: Any) -> None:
    found = one(f"a: {text}").to_python()["a"]
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize(
    ("text", "kind"), [("yes", "int"), ("1.5", "int"), ("yes", "float"), ("1", "bool"), ("''", "bool"), ("0", "null")]
)
def test_yaml_parser_reports_an_error_for_a_value_that_does_not_match_its_type_tag(text: str, kind: str) -> None:
    assert refused(f"a: 1\nb: !!{kind} {text}") == (2, f"{text.strip(chr(39))!r} is not a valid {kind}")


def test_error_for_a_value_that_does_not_match_its_tag_quotes_only_the_first_40_characters() -> None:
    assert refused(f"!!int {'x' * 50}") == (1, f"'{'x' * 40}' is not a valid int")


def test_line_number_of_a_yaml_value_is_that_of_its_key_or_list_item() -> None:
    """The `before` argument offsets all line numbers, as is needed for a patch embedded in a manifest."""
    node = one("a:\n  'x'\nb:\n- 1\n-\n  - 2\nc: &c\n  d: 1\ne:\n  *c\n", before=10)
    paths: list[tuple[str | int, ...]] = [("a",), ("b",), ("b", 0), ("b", 1), ("b", 1, 0), ("c", "d"), ("e",)]
    found = [node.find_nearest(*path)[0].place.line for path in paths]
    assert found == [11, 13, 14, 16, 16, 18, 19]
    assert node.place.line == 11


def test_yaml_alias_has_the_same_quoting_style_as_its_anchor() -> None:
    node = one("a: &a 'x'\nb: *a\nc: x\nd: &d |\n  x\ne: *d\nf: &f x\ng: *f\n")
    assert {key: each.style for key, each in node.entries().items()} == {
        **{"a": "'", "b": "'", "c": "", "d": "|", "e": "|", "f": "", "g": ""}
    }


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("a: &x k\n*x : 1", {"a": "k", "k": 1}),
        ("&x a: 1\nb: *x", {"a": 1, "b": "a"}),
        ("a: &x '<<'\n*x : 1", {"a": "<<", "<<": 1}),
        ("'<<': 1", {"<<": 1}),
        ("a: &a {k: 1}\nb: &b {k: 2, l: 2}\nc: {<<: [*a, *b], m: 3}", {"k": 1, "l": 2, "m": 3}),
        ("a: &a {k: 1}\nb: &b {k: 2, l: 2}\nc: {<<: *b, <<: *a, l: 3}", {"k": 2, "l": 3}),
    ],
)
def test_alias_keys_and_merge_keys_are_resolved(text: str, value: Any) -> None:
    found = one(text).to_python()
    assert found.get("c", found) == value


@pytest.mark.parametrize(
    ("text", "line", "reason"),
    [
        ("a: 1\n? [b]\n: 2", 2, "a key that is not text"),
        ("a: &x {b: 1}\n*x : 2", 2, "a key that is not text"),
        ("a: 1\n<<: 2", 2, "`<<` of something that is not a mapping"),
        ("a: &x {b: 1}\nc:\n  <<: [*x, 2]", 3, "`<<` of something that is not a mapping"),
        ("a: 1\nb: 2\na: 3", 3, "key 'a' is given twice"),
        ("a: 1\nb: *x", 2, "undefined alias"),
        ("a: 1\nb: &x [*x]", 2, "an alias that contains itself"),
        ("a:\n  b: 1\n c: 2", 3, "while parsing a block mapping did not find expected key"),
        ("a: 1\nb: [1,\nc: 2\n", 2, "while parsing a flow sequence did not find expected ',' or ']'"),
        ("a: 1\nb: 'x\nc: 2\n", 2, "while scanning a quoted scalar found unexpected end of stream"),
        ("a: 1\nb: \x07\nc: 2\n", 2, "control characters are not allowed (character 7)"),
        (f"# {'ä' * 9}\nb: \x07\n{'c:' * 9}\n\n\n", 2, "control characters are not allowed (character 7)"),
    ],
)
def test_parsing_invalid_yaml_raises_an_error_with_the_line_and_the_reason(text: str, line: int, reason: str) -> None:
    """An unclosed quote or bracket is reported at its opening line, because the parser notices it much later."""
    assert refused(text) == (line, reason)
    assert refused(text, before=10) == (line + 10, reason)


MANY = "a: &x [1, 2]\nb: *x\nc: *x\n"
"""A document with ten values: the mapping, and three lists of two items."""


@pytest.mark.parametrize(("left", "read"), [(20, 2), (19, 1), (10, 1), (9, 0)])
def test_yaml_aliases_count_with_their_expanded_size_towards_the_total_size_limit(left: int, read: int) -> None:
    budget = ValueQuota()
    budget.remaining = left
    found = parse_documents("---\n".join([MANY] * 3), "f", budget=budget)
    for _ in range(read):
        next(found)
    with pytest.raises(YamlLimitExceeded, match=r"^3,000,000 values$"):
        next(found)
    assert budget.remaining == left - 10 * read


@pytest.mark.parametrize(("text", "values"), [("a: 1", 2), ("&x a: 1\nb: *x", 3), ("a: &x [k]\nb: &y k\n*y : 1", 6)])
def test_expanded_aliases_count_towards_the_limit_on_the_number_of_yaml_values(text: str, values: int) -> None:
    budget = ValueQuota()
    assert len(list(parse_documents(text, "f", budget=budget))) == 1
    assert budget.remaining == reading.MAX_YAML_VALUES - values


def test_alias_expansion_is_limited_per_document(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "MAX_ALIASED_VALUES", 6)
    assert one(MANY).to_python()["c"] == [1, 2]
    assert refused(f"{MANY}d: &y 1\ne: *y\n") == (5, "aliases that stand for more than 6 values")
