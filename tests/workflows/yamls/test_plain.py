"""The private YAML dumper: values round-trip through YAML 1.1 readers (Go, PyYAML), with or without Hera imported."""

import subprocess
import sys

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from workflows.yamls import plain as yamls

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text() | st.text(alphabet="ynoYNO0.:#-'\"{}&*!|> \n\t1e"),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(min_size=1), inner),
)


@pytest.mark.thorough
@given(VALUES)
def test_any_value_round_trips_through_dump_and_load(value: object) -> None:
    assert yaml.safe_load(yamls.dump(value)) == value


AMBIGUOUS = (
    *("y", "N", "yes", "On", "off", "true", "null", "~", ""),
    *("1", "0755", "1e3", "1_000", "0x1f", "1:30", ".5", ".inf", "2026-01-01"),
    *("=", "<<", "- a", "? b", "a: b", "a #b", "{{x}}", "*a", "&a", "!a", "%a", "@a", "`a", " a", "a "),
)


@pytest.mark.parametrize("text", AMBIGUOUS)
def test_strings_that_yaml_could_misread_such_as_yes_or_0755_are_dumped_with_quotes(text: str) -> None:
    assert yamls.dump({"key": text}) == f'key: "{text}"\n'


@pytest.mark.parametrize("text", ["control-plane", "a, b and c", "https://example.org/x", "v1.36.1", "/tmp/out", "a:b"])
def test_unambiguous_strings_are_dumped_without_quotes(text: str) -> None:
    assert yamls.dump({"key": text}) == f"key: {text}\n"


def test_multiline_strings_use_block_style_and_long_lines_are_not_wrapped() -> None:
    assert yamls.dump({"key": "one\n  two\n"}) == "key: |\n  one\n    two\n"
    assert yamls.dump({"key": "word " * 100 + "end"}).count("\n") == 1


def test_dump_keeps_key_order_and_emits_no_aliases() -> None:
    shared = {"b": 1, "a": 2}

    assert yamls.dump({"z": shared, "x": shared}) == "z:\n  b: 1\n  a: 2\nx:\n  b: 1\n  a: 2\n"


def test_dump_all_separates_documents_with_dashes() -> None:
    assert yamls.dump_all([{"a": 1}, {"b": 2}]) == "a: 1\n---\nb: 2\n"


@pytest.mark.thorough
def test_importing_hera_does_not_change_dump_output() -> None:
    program = (
        "from workflows.yamls import plain as yamls;"
        "value = {'a': 'y', 'b': 'x\\ny\\n', 'c': '1', 'd': [None, True, 1]};"
        "before = yamls.dump(value); import hera.workflows; assert yamls.dump(value) == before; print(before)"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)

    assert done.returncode == 0, done.stderr
    assert 'a: "y"' in done.stdout


@pytest.mark.parametrize("text", ["a: 1\na: 2\n", "b: {a: 1, a: 2}\n"])
def test_loading_yaml_with_a_duplicate_key_raises_an_error(text: str) -> None:
    with pytest.raises(yaml.YAMLError, match="key 'a' is given twice"):
        yamls.load(text)
