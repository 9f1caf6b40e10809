"""Simulate seeded clusters with replicated data. One seed prints its timeline; a range prints one line per failure."""

import argparse
import gc
import re
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from functools import partial
from multiprocessing import get_context
from pprint import pformat

import pytest

from tests.rollouts.replicated.driver import World, simulate
from tests.rollouts.replicated.missing_holds import HOLDS, faults_of, invariants_named_by, is_livelocked, remove_hold
from tests.rollouts.replicated.model import judge
from tests.rollouts.replicated.repository import flaw_of
from tests.rollouts.replicated.scenario import Scenario, draw
from tests.rollouts.replicated.trace import clock, timeline

REMEDIES = {
    "scale a pool down": r"et replicas of",
    "submit --replace --data-exists-elsewhere": r"submit .*--data-exists-elsewhere",
    "submit --replace": r"submit .*--replace", "submit --repair": r"submit .*--repair",
    "remove a finalizer": r"finalizers", "close a replacement": r"gate skip",
    "repair a machine": r"^repair \S+$",
}  # fmt: skip
COMMAND = re.compile(r"capi-rollout (gate )?\w+|argo resume|nudge|delete-machine|delete machine")
Outcome = tuple[str, dict[str, set[str]], float]
"""A seed's line if it fails, the names under which it is counted by the title of their table, and its CPU seconds."""


def simulate_without(hold: str | None, scenario: Scenario) -> World:
    with pytest.MonkeyPatch.context() as monkeypatch:
        if hold:
            remove_hold(monkeypatch, hold)
        return simulate(scenario)


def show(scenario: Scenario, full_log: bool, without: str | None) -> bool:
    world = simulate_without(without, scenario)
    print(pformat(scenario, width=120), timeline(world, full_log=full_log), sep="\n")
    if without:
        failures = _failures_without(without, world)
        objections = sum(bool(invariants_named_by(run.message)) for run in world.history.runs)
        print(f"\nWithout the {without} holds, the second check ended {objections} of {len(world.history.runs)} runs.")
        print("\n".join(failures) or "The fault that those holds prevent did not occur.")
        return not failures
    return all(finding.excuse for finding in judge(world.history))


def outcome(scenario: Scenario) -> Outcome:
    began = time.process_time()
    world = simulate(scenario)
    findings = judge(world.history)
    found = [finding for finding in findings if not finding.excuse]
    kinds = list(dict.fromkeys(finding.kind for finding in found))
    line = (
        f"{scenario.seed}: {', '.join(kinds)}; {clock(found[0].at)} {found[0].text.splitlines()[0][:240]}"
        if found
        else ""
    )
    flaws = {f"spec {flaw}" for each in world.recorder.specs if (flaw := flaw_of(each))}
    counts = {
        "option": set(scenario.options()),
        "disturbance": set(world.disturber.injected) | flaws,
        "remedy": set(map(_kind_of, world.operator.remedies)),
        "excuse": {f"{finding.kind}: {finding.excuse}" for finding in findings if finding.excuse},
        "violation": set(kinds),
    }
    return line, counts, time.process_time() - began


def _failures_without(hold: str, world: World) -> list[str]:
    """Judge only the fault that the missing hold prevents. A run is expected to fail at the second check."""
    found = faults_of(world.history, hold)
    if world.history.crash and not is_livelocked(world.history, hold):
        found.append(world.history.crash)
    return found


def outcome_without(hold: str, scenario: Scenario) -> Outcome:
    began = time.process_time()
    world = simulate_without(hold, scenario)
    found, effects = _failures_without(hold, world), set()
    for run in world.history.runs:
        effects |= {f"the second check objects: {name}" for name in invariants_named_by(run.message)}
    if is_livelocked(world.history, hold):
        effects.add("the before hooks repeat for ever")
    line = f"{scenario.seed}: {found[0]}" if found else ""
    return line, {"effect": effects}, time.process_time() - began


def _kind_of(remedy: str) -> str:
    named = (name for name, pattern in REMEDIES.items() if re.search(pattern, remedy))
    return next(named, match[0] if (match := COMMAND.search(remedy)) else remedy)


def summarize(outcomes: Iterable[Outcome]) -> bool:
    tables, failures, seconds = defaultdict(Counter), 0, []
    for line, counts, cpu in outcomes:
        seconds.append(cpu)
        for title, found in counts.items():
            tables[title].update(found)
        if line:
            failures += 1
            print(line, flush=True)
    for title, table in tables.items():
        rows = (f"{count:>5} {count / len(seconds):>6.1%} {name}" for name, count in table.most_common())
        print(f"\nSeeds by {title}:", *rows, sep="\n")
    print(f"\n{failures} of {len(seconds)} seeds fail; {sum(seconds) / len(seconds):.2f} CPU seconds per seed")
    return failures == 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.rollouts.replicated", description=__doc__)
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("last", type=int, nargs="?", help="the last seed, inclusive")
    parser.add_argument("--jobs", type=int, default=1, metavar="N", help="the number of processes")
    parser.add_argument("--undisturbed", action="store_true", help="leave out the disturbances")
    parser.add_argument("--log", action="store_true", help="include every log line of the runs in the timeline")
    parser.add_argument("--without", choices=HOLDS, help="remove these holds, so that only the second check remains")
    arguments = parser.parse_args()
    last = arguments.first if arguments.last is None else arguments.last
    if last < arguments.first:
        parser.error("the last seed is lower than the first")
    if arguments.jobs < 1:
        parser.error("--jobs must be at least 1")
    scenarios = [draw(seed) for seed in range(arguments.first, last + 1)]
    if arguments.undisturbed:
        scenarios = [scenario.undisturbed() for scenario in scenarios]
    play = partial(outcome_without, arguments.without) if arguments.without else outcome
    gc.freeze()
    gc.set_threshold(50_000)
    if len(scenarios) == 1:
        passed = show(scenarios[0], arguments.log, arguments.without)
    elif arguments.jobs == 1:
        passed = summarize(map(play, scenarios))
    else:
        with get_context("fork").Pool(arguments.jobs) as pool:  # a spawned worker cannot import this module
            passed = summarize(pool.imap(play, scenarios))
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
