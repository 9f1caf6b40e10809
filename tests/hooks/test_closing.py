"""The printed commands that discard a pending hook or a whole replacement record."""

from dataclasses import replace

import pytest

from guards.core.replacements import Cause, Departure, Replacement
from tests.records.builders import NOON, WORKERS_KEY

RECORD = Replacement(name="w-1", pool=WORKERS_KEY, cause=Cause.PERMIT, opened_at=NOON, departed="w-1")
TWO = (Departure("w-1"), Departure("w-3"))


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({}, "any soak time and checks of the successor of w-1"),
        ({"successor": "w-3"}, "any soak time and checks of w-3"),
        ({"scale_down": True}, "any checks after the removal of w-1"),
        (
            {"successor": "w-4", "pending": TWO},
            "the afterMachine hooks of w-1, w-3 and any soak time and checks of w-4",
        ),
    ],
)
def test_closing_a_record_names_each_machine_whose_hook_or_soak_it_discards(changes, text):
    assert replace(RECORD, **changes).closing_discards == text
