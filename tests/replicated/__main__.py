"""Simulate seeded clusters with replicated data. One seed prints its timeline; a range prints one line per failure."""

import argparse
import sys
from collections import Counter
from pprint import pformat

from tests.replicated.driver import simulate
from tests.replicated.model import judge
from tests.replicated.scenario import Scenario, draw
from tests.replicated.trace import clock, timeline


def show(scenario: Scenario, full_log: bool) -> bool:
    operator = simulate(scenario)
    print(pformat(scenario, width=120), timeline(operator, full_log=full_log), sep="\n")
    return all(finding.excuse for finding in judge(operator.history))


def summarize(scenarios: list[Scenario]) -> bool:
    violated, excused, failures = Counter(), Counter(), 0
    for scenario in scenarios:
        findings = judge(simulate(scenario).history)
        excused.update({f"{finding.kind}: {finding.excuse}" for finding in findings if finding.excuse})
        if found := [finding for finding in findings if not finding.excuse]:
            kinds = list(dict.fromkeys(finding.kind for finding in found))
            violated.update(kinds)
            failures += 1
            print(f"{scenario.seed}: {', '.join(kinds)}; {clock(found[0].at)} {found[0].text[:200]}", flush=True)
    print(f"\n{failures} of {len(scenarios)} seeds fail")
    for title, counts in (("Seeds by violation", violated), ("Seeds by excuse", excused)):
        print(f"\n{title}:", *(f"{count:>5} {name}" for name, count in counts.most_common()), sep="\n")
    return failures == 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.replicated", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("last", type=int, nargs="?", help="the last seed, inclusive")
    parser.add_argument("--undisturbed", action="store_true", help="leave out the disturbances")
    parser.add_argument("--log", action="store_true", help="include every log line of the runs in the timeline")
    arguments = parser.parse_args()
    last = arguments.first if arguments.last is None else arguments.last
    if last < arguments.first:
        parser.error("the last seed is lower than the first")
    scenarios = [draw(seed) for seed in range(arguments.first, last + 1)]
    if arguments.undisturbed:
        scenarios = [scenario.undisturbed() for scenario in scenarios]
    passed = show(scenarios[0], arguments.log) if len(scenarios) == 1 else summarize(scenarios)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
