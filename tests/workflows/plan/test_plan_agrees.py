"""Seeded commits: `plan` and the run report the same reasons not to start, and healthy rollouts have none."""

import re
from collections import Counter
from itertools import product
from random import Random

import pytest

from guards.shared.messages.rules import PRECONDITION_RULES
from tests.support.plan.live import Live
from tests.support.probes.served import METAL, TALOS, Probing

pytestmark = pytest.mark.thorough


MISTAKES = {
    "minor-skip": lambda lab: lab.change_pool_spec("cp", version="v1.37.0"),
    "downgrade": lambda lab: [lab.change_pool_spec(pool, version="v1.34.0") for pool in ("cp", "w")],
    "version-skew": lambda lab: lab.change_pool_spec("w", version="v1.38.0"),
    "control-plane template": lambda lab: lab.misspell("cp"),
    "worker template": lambda lab: lab.misspell("w", METAL),
    "bootstrap template": lambda lab: lab.misspell("w", TALOS),
    "hold": lambda lab: lab.hold(),
}


def commit(seed: int) -> tuple[Live, dict[str, str]]:
    """Return a cluster after a commit with up to two mistakes, and the parameters of its run."""
    random, lab = Random(seed), Live(workers={"w": 1})
    if seed % 6 == 0:
        lab.change_pool_spec("w", version="v1.32.0")
        lab.run().succeeded()
        lab.change_pool_spec("cp", version="v1.36.0")
    lab.commit(*random.choice([["cp"], ["w"], ["cp", "w"]]))
    for name in random.sample(sorted(MISTAKES), random.choice([0, 1, 1, 2]) if seed % 6 else 0):
        MISTAKES[name](lab)
    if seed % 6 == 1:
        lab.misspell("w")
    lab.advance(10)
    return lab, random.choice([{}, {}, {}, {"waive": "missing-template/typo,minor-skip"}])


def compared(lab: Live, **given: str) -> tuple[set[str], set[str], bool]:
    """Return the rules that `plan` reports as errors, the preconditions that the run reports as failed, and whether the
    run grants a permit.
    """
    errors = {each.rule for each in lab.planned(**given).insights if each.level == "error"}
    before = len(lab.grants)
    run = lab.run(40, until=lambda: lab.grants[before:], **given)
    text = " ".join(line for line in (*run.log.splitlines(), run.sentence) if "waived:" not in line)
    return errors, set(re.findall(r"\[([a-z-]+)\]", text)) & PRECONDITION_RULES.keys(), bool(lab.grants[before:])


def test_plan_and_the_run_both_report_a_downgrade_and_a_missing_template_in_the_same_commit():
    lab = Live()
    MISTAKES["downgrade"](lab)
    lab.misspell("w")
    lab.advance(10)
    assert compared(lab) == ({"downgrade", "missing-template"}, {"downgrade", "missing-template"}, False)


@pytest.mark.deep
def test_plan_and_the_run_agree_on_whether_and_why_a_rollout_cannot_start():
    reached = Counter()
    for seed in range(30):
        lab, given = commit(seed)
        errors, reported, granted = compared(lab, **given)
        assert granted == (not errors), (seed, errors)
        assert "hold" in errors or reported == errors, (seed, errors, reported)
        reached.update(errors or ["feasible"])
    kinds = ("feasible", "minor-skip", "downgrade", "kubelet-skew", "version-skew", "missing-template", "hold")
    assert [kind for kind in kinds if reached[kind] < 2] == [], reached


HEALTHY = ["patch", "minor", "patch in two commits", "minor in two commits", "template", "revert", "revert a minor"]
MAIN_CASES = [("minor", 1), ("revert a minor", 2)]


@pytest.mark.parametrize(
    ("change", "seed"),
    [
        *MAIN_CASES,
        *(pytest.param(*case, marks=pytest.mark.deep) for case in product(HEALTHY, (1, 2)) if case not in MAIN_CASES),
    ],
)
def test_healthy_rollout_succeeds_if_no_preconditions_are_configured(change, seed):
    """Check that a healthy rollout succeeds without the `preconditions` and `waive` parameters, as with a config file
    that lacks the `preconditions` key.
    """
    random = Random(f"{change}/{seed}")
    minor, patch = random.choice([9, 29, 35]), random.randint(1, 9)
    old = f"v1.{minor}.{patch}"
    lab = Probing(seed=seed, version=old, workers={"w": random.randint(1, 2)})
    lab.denied |= {METAL, TALOS}
    new = {"version": f"v1.{minor + 1}.0" if "minor" in change else f"v1.{minor}.{patch + 1}"}
    for pools in [["cp"], ["w"]] if "two" in change else [["cp", "w"]]:
        for pool in pools:
            lab.change_pool_spec(pool, **{"infrastructure": "metal-2"} if change == "template" else new)
        lab.advance(5)
        if "revert" in change:
            lab.on_ready(f"cp-{3 + seed}", lab.lose_pod)
            lab.run(preconditions=None)
            lab.stop_run()
            for pool in pools:
                lab.change_pool_spec(pool, version=old)
            lab.advance(5)
        lab.run(preconditions=None, acknowledge=str("revert" in change).lower()).succeeded()
    assert len(lab.removed) >= 2
    assert lab.reads == {}
