"""Place faults between the API requests of a handover, and print each counterexample."""

import argparse
import gc
import sys
from itertools import chain

from tests.rollouts.schedules.catalogue import HANDOVERS
from tests.rollouts.schedules.defences import PATCHES, without
from tests.rollouts.schedules.play import play
from tests.rollouts.schedules.schedule import Schedule
from tests.rollouts.schedules.search import PAIRS, pairs, singles
from tests.rollouts.schedules.tally import Tally


def explore(arguments: argparse.Namespace) -> bool:
    tally = Tally()
    for handover in HANDOVERS:
        if arguments.handover in (None, str(handover)):
            alone = () if arguments.only_pairs else singles(handover)
            for outcome in chain(alone, pairs(handover, arguments.pairs, arguments.seed)):
                if line := tally.add(outcome):
                    print(line, flush=True)
    print(tally)
    return not tally.violations


def show(schedule: Schedule) -> bool:
    outcome = play(schedule)
    print(outcome.timeline())
    return not outcome.violations


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.rollouts.schedules", description=__doc__)
    parser.add_argument("schedule", nargs="*", help="print the timeline of this schedule, as a counterexample names it")
    parser.add_argument("--handover", choices=[*map(str, HANDOVERS)], help="explore only this one")
    parser.add_argument("--pairs", type=int, default=PAIRS, metavar="N", help="the pairs to sample for each handover")
    parser.add_argument("--seed", type=int, default=0, help="the seed of that sample")
    parser.add_argument("--only-pairs", action="store_true", help="leave out the schedules with one fault")
    parser.add_argument("--without", choices=PATCHES, action="append", default=[], help="patch this defence out")
    arguments = parser.parse_args()
    gc.freeze()
    gc.set_threshold(50_000)
    with without(*arguments.without):
        passed = show(Schedule.parse(" ".join(arguments.schedule))) if arguments.schedule else explore(arguments)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
