"""Describe a schedule by what happens at its points, so that a test survives a change in the number of requests."""

from tests.rollouts.schedules.play import play
from tests.rollouts.schedules.schedule import Fault, Handover, Schedule

Placed = tuple[str, str, float | str]
"""A point such as `grant`, `before grant` or `second grant`, the kind of fault, and its value."""


def placed(handover: Handover, *faults: Placed) -> Schedule:
    """Put each fault at the first such point that does not precede the previous fault."""
    schedule, number = Schedule(handover), 0
    for place, kind, value in faults:
        name = place.removeprefix("before ").removeprefix("second ")
        names = [point.name for point in play(schedule).points]
        if place.startswith("second "):
            number = names.index(name, number) + 1
        number = names.index(name, number) - place.startswith("before ")
        schedule = schedule.plus(number, Fault(kind, value))
    return schedule
