"""Whether a node test works steadily, from results that are 10 seconds apart."""

from datetime import UTC, datetime, timedelta

import pytest

from guards.workloads.outages import extend_history

START = datetime(2026, 3, 2, tzinfo=UTC)


def results(*stretches, start=0):
    """Return passes for each positive number of seconds, and failures for each negative one."""
    works = [seconds > 0 for seconds in stretches for _ in range(abs(seconds) // 10)]
    return [(START + timedelta(seconds=start + 10 * index), each) for index, each in enumerate(works)]


def history(*stretches):
    return extend_history(None, results(*stretches))


@pytest.mark.parametrize(
    ("stretches", "minutes"),
    [
        ((3600,), None),
        ((-900, 10), None),  # it had never passed
        ((20, -100, 10), None),  # its Node was starting
        ((20, -110, 10), 10),
        ((300, -20, 10), None),
        ((300, -30, 10), 10),
        ((300, -30, 600), 10),
        ((300, -30, 610), None),
        ((300, -30, 900, -30, 1800), 30),
        ((300, -30, 900, -30, 1810), None),
        ((300, -30, 3600, -30, 10), 10),  # the first is forgotten
        ((300, -30, 3570, -30, 10), 10),
        ((300, -30, 3560, -30, 10), 30),
        ((300, *(-10, 60) * 5), None),
        ((300, *(-10, 60) * 6), 30),
    ],
)
def test_how_long_a_test_must_pass_after_its_relapses(stretches, minutes):
    assert history(*stretches).required_proof == (minutes and timedelta(minutes=minutes))


@pytest.mark.parametrize(
    ("stretches", "flaps"),
    [
        ((-10, 10) * 2, False),
        ((*(-10, 10) * 2, -10), False),
        ((-10, 10) * 3, True),
        ((*(-10, 10) * 3, -600), True),
        ((*(-10, 10) * 3, -610), False),
        ((*(-10, 10) * 3, 3600), False),
    ],
)
def test_three_recoveries_are_flapping_until_it_fails_for_ten_minutes(stretches, flaps):
    assert history(*stretches).flaps is flaps


def test_test_that_has_never_passed_is_not_flapping():
    assert not history(-20).may_be_flapping
    assert history(10, -20).may_be_flapping


def test_overlapping_reads_give_the_history_of_one_read():
    lines = results(200, -40, 30, -10, 50, -20)
    seen = None
    for index in range(0, len(lines), 2):
        seen = extend_history(seen, lines[index : index + 5])
    assert seen == extend_history(None, lines)
    assert (len(seen.relapses), seen.failing_for) == (2, timedelta(seconds=10))


def test_clock_that_is_set_back_leaves_no_outage_open():
    seen = extend_history(history(200, -40), results(20, start=-900))
    assert (seen.failing_since, seen.required_proof) == (None, None)


def test_result_of_a_second_that_is_known_already_changes_nothing():
    seen = history(20)
    assert extend_history(seen, [(seen.last_at, False)]) == seen
