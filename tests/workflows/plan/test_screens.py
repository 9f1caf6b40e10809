"""Golden tests of the `plan` output at 80 columns.

To rewrite the golden files: UPDATE_GOLDEN=1 python -m pytest tests/workflows/plan/test_screens.py
"""

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from tests.support.status.ended import ended
from tests.support.status.screens import watched
from tests.support.status.world import Person, parameters, reader, world
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan
from workflows.plan.markdown import render_markdown
from workflows.plan.model import Plan
from workflows.plan.screen import render_plan

GOLDEN = Path(__file__).parent / "golden"
UPDATE = os.environ.get("UPDATE_GOLDEN") == "1"


def next_roll() -> Person:
    """Return a cluster with a pending rollout, after an earlier run has recorded how long a machine takes."""
    with TemporaryDirectory() as folder:
        simulation = ended("healthy", Path(folder))
    for pool in (CONTROL_PLANE, WORKERS):
        simulation.change_pool_spec(pool, version="v1.35.2")
    return simulation


def workers_first() -> Person:
    simulation = world("converged")
    simulation.change_pool_spec(WORKERS, version="v1.36.0")
    return simulation


SITUATIONS: dict[str, Callable[[], Person]] = {
    "at-rest": partial(world, "converged"),
    "first-roll": partial(world, "healthy"),
    "next-roll": next_roll,
    "under-way": partial(watched, "thirteen", 40),
    "refused": partial(world, "refusal", 3),
    "workers-first": workers_first,
}


def planned(simulation: Person, **changes: str) -> Plan:
    return build_live_plan(preview_run(reader(simulation), parameters(**changes)))


@pytest.mark.thorough
@pytest.mark.parametrize("name", SITUATIONS)
def test_plan_output_matches_golden_file(name: str) -> None:
    plan = planned(SITUATIONS[name]())
    lines = [
        *(line for line, _ in render_plan(plan, 80)),
        "",
        f"exit {plan.exit}, as Markdown:",
        *render_markdown(plan),
        "",
    ]
    text = "\n".join(lines)
    path = GOLDEN / f"{name}.txt"
    if UPDATE:
        path.write_text(text, encoding="utf-8")
    assert path.exists(), f"{path} is missing; write it with UPDATE_GOLDEN=1 and read it"
    assert text == path.read_text(encoding="utf-8")


@pytest.mark.parametrize("width", [60, 80, 140])
@pytest.mark.deep
def test_plan_output_fits_the_screen_width_except_for_kubectl_commands(width: int) -> None:
    lines = [line for line, _ in render_plan(planned(world("refusal", 3)), width)]
    assert [line for line in lines if len(line) > width and not line.startswith("    kubectl ")] == []
