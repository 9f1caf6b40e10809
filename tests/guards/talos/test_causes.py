"""An error of talosctl that has no prepared text is shown without anything that a patch may have put into it."""

import pytest

from guards.talos.causes import GENERIC_CAUSE, describe_rejection


def shown(message: str, patch: str) -> str:
    return (
        describe_rejection(f"1 error occurred:\n\t* {message}\n", lambda _: True, [patch])
        .removeprefix(GENERIC_CAUSE)
        .strip()
    )


def test_the_words_of_talosctl_are_shown() -> None:
    message = ".cluster.discovery should be enabled when .machine.network.kubespan is enabled"
    assert shown(message, "machine: {network: {kubespan: {enabled: true}}}") == f"({message})"


def test_a_warning_is_not_taken_for_the_error() -> None:
    assert (
        describe_rejection("WARNING: old\n1 error occurred:\n\t* wrong", lambda _: True, ["a: b"])
        == f"{GENERIC_CAUSE} (wrong)"
    )


@pytest.mark.parametrize(
    ("quote", "patch"),
    [
        ("hunter", "a: hunter"),
        ("HUNTER", "a: [{b: hunter}]"),
        ("hunt", "a: hunter"),
        ("xhunter", "a: hunter"),
        ("abc de", "a: abc de"),
        ("hunter", 'a: "\\x68unter"'),
        ("hunter", "a: !!binary aHVudGVy"),
        ("hunter", "{a: b,hunter}"),
        ("hunter", "a: &a [*a, hunter]"),
        ('"any thing"', "a: b"),
        ("`any thing`", "a: b"),
        ("1234 p4ss $%&", "a: b"),
    ],
)
def test_no_part_of_a_value_is_shown(quote: str, patch: str) -> None:
    assert shown(f"invalid {quote} here", patch) == "(invalid * here)"


def test_nothing_is_shown_if_the_values_are_unknown() -> None:
    assert shown("invalid hunter", "a: [hunter") == ""
