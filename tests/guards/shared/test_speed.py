"""The garbage collector's settings change only within the block."""

import gc

import pytest

from guards.shared.speed import rare_garbage_collection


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
