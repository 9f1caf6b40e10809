"""Grouping values by a key."""

from guards.shared.groups import group_pairs


def test_groups_and_their_values_keep_their_order() -> None:
    assert list(group_pairs([("b", 3), ("a", 2), ("b", 1)]).items()) == [("b", [3, 1]), ("a", [2])]
