"""Enumerate the schedules with one fault, and sample those with two."""

from collections.abc import Iterator
from random import Random

from tests.rollouts.schedules.catalogue import faults_of
from tests.rollouts.schedules.play import Outcome, play
from tests.rollouts.schedules.schedule import Fault, Handover, Point, Schedule

CRITICAL_WEIGHT = 30
"""How much likelier a critical point is sampled than another one."""
PAIRS = 2400
"""The number of pairs to sample for each handover."""
PAIRS_PER_FIRST_FAULT = 8
"""The first fault must be played alone to find the points that follow it, so several pairs share it."""


def singles(handover: Handover) -> Iterator[Outcome]:
    undisturbed = play(Schedule(handover))
    yield from map(play, extensions(undisturbed.schedule, undisturbed.points))


def pairs(handover: Handover, count: int = PAIRS, seed: int = 0) -> Iterator[Outcome]:
    """Play `count` different schedules with two faults."""
    random, undisturbed = Random(f"{handover} {seed}"), play(Schedule(handover))
    seen: set[Schedule] = set()
    while len(seen) < count:
        first = play(sample(undisturbed.schedule, undisturbed.points, random))
        for _ in range(PAIRS_PER_FIRST_FAULT):
            pair = sample(first.schedule, first.points, random)
            if pair not in seen and len(seen) < count:
                seen.add(pair)
                yield play(pair)


def extensions(schedule: Schedule, points: list[Point]) -> Iterator[Schedule]:
    """Yield the schedule with each further fault at each point. `points` are those that the schedule has passed."""
    faults = faults_of(schedule.handover)
    for number in range(_first_free(schedule), len(points)):
        for fault in faults:
            if _can_add(schedule, number, fault, points[number]):
                yield schedule.plus(number, fault)


def sample(schedule: Schedule, points: list[Point], random: Random) -> Schedule:
    """Return one of `extensions`. Each kind of fault is equally likely, and critical points are preferred."""
    by_kind: dict[str, list[Schedule]] = {}
    for each in extensions(schedule, points):
        by_kind.setdefault(each.faults[-1][1].kind, []).append(each)
    candidates = random.choice([*by_kind.values()])
    weights = [CRITICAL_WEIGHT if is_critical(each, points) else 1 for each in candidates]
    return random.choices(candidates, weights)[0]


def is_critical(schedule: Schedule, points: list[Point]) -> bool:
    """Return whether the last fault is next to a write that changes the permits, or overlaps the fault before it."""
    number = schedule.faults[-1][0]
    if any(point.changes_permits for point in points[number : number + 2]):
        return True
    return not points[number].is_request or any(earlier == number for earlier, _ in schedule.faults[:-1])


def _first_free(schedule: Schedule) -> int:
    return schedule.faults[-1][0] if schedule.faults else 0


def _can_add(schedule: Schedule, number: int, fault: Fault, point: Point) -> bool:
    """Two faults at one point are of different kinds, and are listed in only one order."""
    return fault.fits(point) and all(at < number or each.kind < fault.kind for at, each in schedule.faults)
