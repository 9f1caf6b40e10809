"""The helpers that save work change no result."""

import dataclasses
import gc
from functools import cached_property

import pytest

from guards.shared.speed import rare_garbage_collection, remember_last, replace


@dataclasses.dataclass(frozen=True)
class Square:
    side: int
    name: str = ""

    @cached_property
    def area(self) -> int:
        return self.side**2


def test_replace_changes_only_the_copy_and_keeps_no_cached_value() -> None:
    square = Square(2, "a")
    assert replace(square, side=3) == Square(3, "a")
    assert (square, square.area) == (Square(2, "a"), 4)
    assert replace(square, side=3).area == 9


def test_replace_rejects_an_unknown_field() -> None:
    with pytest.raises(TypeError):
        replace(Square(2), width=3)  # type: ignore[call-arg]


def test_last_result_is_reused_only_for_the_very_same_argument() -> None:
    wrap = remember_last(lambda argument: [argument])
    first, equal = {"a": 1}, {"a": 1}
    assert wrap(first) is wrap(first)
    assert wrap(equal)[0] is equal
    assert wrap(first)[0] is first


@pytest.mark.parametrize("youngest", [0, 700])
def test_settings_of_the_collector_are_restored_after_an_error(youngest: int) -> None:
    original = gc.get_threshold()
    gc.set_threshold(youngest)
    try:
        with pytest.raises(KeyError), rare_garbage_collection():
            raise KeyError
        assert gc.get_threshold() == (youngest, *original[1:])
    finally:
        gc.set_threshold(*original)
