"""In the model's worlds, the real CLI names the holds that the real steps log and the rules for which they refuse.

Each hold is compared twice: with the run visible, and with its Workflow hidden, as after `argo delete`. Debug a seed
with `python -m tests.rollouts.replicated SEED --log`.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from guards.checks.outcome import CheckOutcome, CheckState
from guards.output.journal import Journal
from tests.rollouts.replicated.driver import World, simulate
from tests.rollouts.replicated.scenario import draw_without_outage
from tests.rollouts.replicated.terminal import Client, Terminal
from workflows.live.checks import CheckEvaluation

CLUSTER = "--cluster homelab"
HELD = re.compile(r"\s*\w+ ([\w-]+): ([\w-]+)[\w, -]* is held: .* \[([\w-]+)\]")
OF_ONE_RUN = {"new-run", "scope", "suspended"}
"""The holds that end with the run that has them."""
CAUSED_BY = {"cycle": "check"}
"""Without a run, a hold that a failing check may cause shows as that check, whose result is unknown."""
IN_WORDS = {"G1": "deleting", "G2": "not Ready", "G5": "missing or unavailable"}
"""How `explain` names the rules whose IDs it omits."""
MOST_SAMPLES = 8

Hold = tuple[str, str, str]
"""A pool, a machine and a rule."""


class Administrator(Client):
    connection = SimpleNamespace(endpoint=SimpleNamespace(cert_file=None))
    hidden: tuple[str, ...] = ("Node",)

    def list(self, kind, namespace, labels, read):
        return [] if kind.name in self.hidden else self.__getattr__("list")(kind, namespace, labels, read)


def terminal(world: World, *, with_runs: bool) -> Terminal:
    found = Terminal(world.cluster)
    found.client = Administrator(world.cluster)
    found.client.hidden += () if with_runs else ("Workflow",)
    return found


def disagreements(world: World, holds: frozenset[Hold], *, with_runs: bool) -> Iterator[str]:
    differs = any(rule in OF_ONE_RUN for _, _, rule in holds)  # the next run, which `plan` previews, has other holds
    if differs and not with_runs:
        return
    shell = terminal(world, with_runs=with_runs)
    explained = shell.run(f"capi-rollout explain {CLUSTER}").text
    said = {verb: shell.run(f"capi-rollout {verb} {CLUSTER} -o json").stdout for verb in ("status", "plan")}
    for pool, machine, logged in sorted(holds):
        rule = logged if with_runs else CAUSED_BY.get(logged, logged)
        if f"[{rule}]" not in explained and logged != "suspended":
            yield f"explain does not name [{rule}] of {machine}:\n{explained}"
        if f"{machine} goes next" in explained:
            yield f"explain says that {machine} goes next, but [{rule}] holds it:\n{explained}"
        for verb in ("status",) if differs else said:
            document = json.loads(said[verb])
            pending = next((each["rule"] for each in document["gate"]["pending"] if each["pool"] == pool), None)
            if not pending or rule not in {pending, *(each["rule"] for each in document["insights"])}:
                yield f"{verb} has {pending!r} for {pool}, and does not name [{rule}]:\n{explained}"
        opened = shell.run(f"capi-rollout gate open {CLUSTER} --machine {machine} --reason test --dry-run")
        if not opened.exit and f"[{rule}]" not in opened.text and not differs:
            yield f"gate open does not warn of [{rule}]:\n{opened.text}"


@dataclass
class Comparison:
    """Asks the CLI between two polls of a step, and keeps its answers if both polls logged the same holds."""

    logged: frozenset[Hold] = frozenset()
    polls: int = 0
    """The number of consecutive polls that have logged these holds."""
    seen: set[frozenset[str]] = field(default_factory=set)
    asked: tuple[int, list[str]] | None = None
    compared: Counter[str] = field(default_factory=Counter)
    faults: list[str] = field(default_factory=list)
    world: World | None = None

    def on_poll(self, lines: tuple[object, ...]) -> None:
        holds = frozenset(found.groups() for line in lines if (found := HELD.fullmatch(str(line))))
        if self.asked and holds == self.logged and self.asked[0] == len(self.world.history.states):
            self.faults += self.asked[1]
            self.compared.update(rule for _, _, rule in holds)
        self.polls, self.logged, self.asked = self.polls * (holds == self.logged) + 1, holds, None

    def on_event(self, world: World, event: str) -> None:
        self.world, rules = world, frozenset(rule for _, _, rule in self.logged)
        if event in ("pod-started", "pod-lost", "spec"):
            self.logged, self.asked = frozenset(), None
        elif event == "run-ended":
            self._compare_refusal(world)
        elif event == "wait" and rules and self.polls > 1 and rules not in self.seen and len(self.seen) < MOST_SAMPLES:
            self.seen.add(rules)
            found = [
                f"{world.cluster.seconds:.0f} s, {'with' if visible else 'without'} the run: {each}"
                for visible in (True, False)
                for each in disagreements(world, self.logged, with_runs=visible)
            ]
            self.asked = len(world.history.states), found

    def _compare_refusal(self, world: World) -> None:
        """Compare a refusal if the cluster has not changed since well before it."""
        run = world.history.runs[-1]
        if world.cluster.runs[-1].exit != 3 or world.history.states[-1].at > run.ended - 10:
            return
        explained = terminal(world, with_runs=True).run(f"capi-rollout explain {CLUSTER}").text
        rules = set(re.findall(r" \[([\w-]+)\](?:;|\.?$)", run.message)) - OF_ONE_RUN - {"override"}
        self.compared["refusal"] += 1
        if missing := [rule for rule in rules if IN_WORDS.get(rule, f"[{rule}]") not in explained]:
            self.faults.append(f"explain does not name {missing} of: {run.message}\n{explained}")
        if run.outcome == "refused" and rules - {"last-run"} and "tart a run:" in explained:
            self.faults.append(f"explain advises the run that was just refused: {run.message}\n{explained}")


def unreachable(_client, _namespace, checks) -> list[CheckEvaluation]:
    """Stand in for `plan`'s own evaluation of the checks, because the model has no Prometheus."""
    return [CheckEvaluation(*each, CheckOutcome(CheckState.UNKNOWN, "no route")) for each in checks]


def compare(seed: int) -> Counter[str]:
    """Simulate a world, and return how often each rule was compared."""
    comparison, say = Comparison(), Journal.log_new_lines

    def recording(journal: Journal, now, *lines) -> None:
        comparison.on_poll(lines)
        say(journal, now, *lines)

    with (
        patch.object(Journal, "log_new_lines", recording),
        patch("workflows.plan.checks.evaluate_checks_once", unreachable),
    ):
        history = simulate(draw_without_outage(seed), comparison.on_event).history
    assert not history.crash, f"seed {seed}: {history.crash}"
    assert not comparison.faults, "\n".join([f"seed {seed}", *comparison.faults[:4]])
    return comparison.compared


@pytest.mark.thorough
def test_cli_names_the_holds_and_refusals_of_the_real_steps() -> None:
    compared = sum(map(compare, range(1, 4)), Counter())
    assert compared.keys() >= {"soak", "check", "hook", "approval", "refusal"}, "choose seeds that cover these"


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(4, 60))
def test_cli_agrees_with_the_real_steps_in_further_worlds(seed: int) -> None:
    compare(seed)
