"""The helpers that save work change no result."""

import gc

import pytest

from guards.shared.speed import rare_garbage_collection, remember_last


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
