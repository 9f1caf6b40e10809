"""Tests of how object references and truncated lists are formatted in messages."""

from guards.core.wording.phrases import join_truncated
from guards.shared.values import Reference


def test_object_reference_is_formatted_as_kind_and_name_or_as_absent_if_empty() -> None:
    assert str(Reference("example.com", "MetalMachine", "m-1")) == "MetalMachine m-1"
    assert str(Reference("", "", "")) == "absent"


def test_long_list_in_a_message_is_shortened_to_three_items_and_a_count_of_the_rest() -> None:
    assert join_truncated("abc") == "a, b, c"
    assert join_truncated("abcde") == "a, b, c and 2 more"
