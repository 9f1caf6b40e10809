"""Shell quoting for suggested commands. The safety tests check the result with real bash."""

import pytest

from workflows.terminal import shell


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("lab/x.yaml", "lab/x.yaml"),
        ("it's ü", "'it'\"'\"'s ü'"),
        ("X\n b~'\\ü\udcff", r"$'X\x0a b~\x27\x5c\xc3\xbc\xff'"),
    ],
)
def test_shell_argument_gets_the_simplest_safe_quoting(text: str, word: str) -> None:
    assert shell.quote_word(text) == word


@pytest.mark.parametrize(
    ("text", "path"), [("lab/-x", "lab/-x"), ("-x", "./-x"), ("+1", "./+1"), ("", "./"), ("a+b", "a+b")]
)
def test_path_starting_with_dash_or_plus_is_prefixed_with_dot_slash(text: str, path: str) -> None:
    assert shell.quote_path(text) == path


def test_invalid_kubernetes_name_is_replaced_by_a_placeholder_in_suggested_commands() -> None:
    assert [shell.name_or_placeholder(text) for text in ("lab", "a.b-1", "a b", "-x")] == [
        "lab",
        "a.b-1",
        "NAME",
        "NAME",
    ]
    assert shell.name_or_placeholder("$(x)", "NAMESPACE") == "NAMESPACE"


@pytest.mark.parametrize(
    ("given", "printed"), [("a\nb", r"a\nb"), ("\u202etxt", r"\u202etxt"), ("✖ ü", "✖ ü"), ("\x1b[0m", r"\x1b[0m")]
)
def test_printable_escapes_control_and_bidi_characters(given: str, printed: str) -> None:
    assert shell.escape_unprintable(given) == printed
