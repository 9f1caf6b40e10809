"""Builders of hook parameters and per-machine run state for the unit tests of hooks."""

import json

from guards.core.observations import WorkflowState
from guards.core.rounds import HookRun, Round, RoundsStatus
from guards.shared.argo.hooks import Phase
from guards.shared.argo.stages import Stage
from tests.support.gate.builders import WORKERS_KEY

START, BEFORE, AFTER, END = Phase


def hooks(pool: str = WORKERS_KEY, **phases: list[str]) -> dict[str, str]:
    """Return the `hooks` run parameter.

    By default the worker pool gets three hooks, named `snapshot`, `prepare` and `purge`.
    """
    return {"hooks": json.dumps({pool: phases or {START: ["snapshot"], BEFORE: ["prepare"], AFTER: ["purge"]}})}


def in_round(machine: str, *runs: HookRun, stage: Stage = Stage.PREPARE, **changes: object) -> dict[str, object]:
    """Return RunState fields for a run whose current per-machine round of Workflow steps, number 7, is for this
    machine.
    """
    rounds = (Round(7, machine, WORKERS_KEY, stage, **changes),)
    return {
        "rounds": rounds,
        "workflow": WorkflowState(
            rounds_status=RoundsStatus(is_active=True, last_started_round_number=7, hook_runs=runs)
        ),
    }


def ran(phase: Phase, failure: str = "", number: int = 7, **results: str) -> HookRun:
    return HookRun(number, phase, tuple(results), failure, results)
