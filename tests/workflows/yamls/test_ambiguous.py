"""A change counts as ambiguous only if the parsers of YAML differ on what has changed."""

import pytest

from workflows.yamls.ambiguous import find_ambiguous_change

LATE = "base: &base {a: 1}\nown:\n  a: 2\n  <<: *base\n"


@pytest.mark.parametrize(
    "line",
    [
        "a: y",
        "a: Off # b",
        "- no",
        "a: [b, n]",
        "on: 1",
        "a: &b yes",
        "a: 2030-01-01",
        "a: 08",
        "a: !!binary YQ==",
        "...",
    ],
)
def test_new_or_removed_ambiguous_line_is_found_and_a_constant_one_is_not(line: str) -> None:
    assert find_ambiguous_change(f"z: 1\n{line}\n", "z: 1\n").line == 2
    assert find_ambiguous_change("z: 1\n", f"z: 1\n{line}\n")
    assert find_ambiguous_change(f"z: 1\n{line}\n", f"z: 2\n{line}\n") is None


@pytest.mark.parametrize("line", ["a: 'y'", "a: true", "a: none", "a: turn on", "# a: y", "a: 0644", "a: 1\r", "---"])
def test_unambiguous_line_is_not_found(line: str) -> None:
    assert find_ambiguous_change(f"z: 1\n{line}\n", "z: 1\n") is None


def test_merge_key_counts_only_after_a_key_that_it_sets_too() -> None:
    assert find_ambiguous_change(LATE, LATE.replace("a: 1", "a: 3")).line == 4
    assert find_ambiguous_change(LATE, f"z: 1\n{LATE}") is None
    for text in (LATE.replace("a: 2", "b: 2"), "base: &base {a: 1}\nown: {<<: *base, a: 2}\n", "a: {{ <<"):
        assert find_ambiguous_change(text, "") is None
