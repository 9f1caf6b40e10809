"""Names that the pods' code and the WorkflowTemplates share for trials.

A hook whose pod cannot start, for example because a Secret is missing, would fail in the middle of a rollout. A *trial*
finds that out beforehand: it starts the hook's real pod, with a harmless command in place of the hook's own.

A *drill* is a Workflow that tests the preconditions, checks and hooks without replacing a machine. In a drill, a hook
that sets `drill: true` is really called instead.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from pydantic import TypeAdapter

from guards.shared.argo.hooks import Phase

DRILL_STEP = "drill"  # the drill's first step, which evaluates the preconditions and checks, and its subcommand
TRIALS_TEMPLATE = "trials"  # runs `TRY_TEMPLATE` and `VERDICT_TEMPLATE` in parallel
TRY_TEMPLATE = "try"  # has one task for each trial
VERDICT_TEMPLATE = "verdict"  # its pod waits for the trials, and reports their results
ROWS_OUTPUT = "rows"  # a step's rows of the result table, as JSON
SIDECAR_TRIAL = "talosctl"  # the trial of the talosctl sidecar
TRIAL_LABEL = "capi-rollout/trial"  # on a pod; its value is the trial's name
NODES_INPUT = "nodes"  # of a storage step in a drill: the names of the Nodes, separated by commas
PREPARED_BY_INPUT = "prepared_by"  # in a drill: the `beforeMachine` trial whose result becomes `prepared`


class TrialMethod(StrEnum):
    """How a hook is tried."""

    CALLED = "called"
    """The hook really runs, with the input `dry_run`."""
    IMPORTS = "imports"
    """The pod starts, and Python finds the modules that the hook imports."""
    STARTED = "started"
    """The pod starts with its mounts, but runs a harmless command."""
    STORAGE = "storage"
    """A built-in storage step runs with the read-only account."""
    SIDECAR = "sidecar"
    """A pod with the talosctl sidecar starts."""
    REFERENCE = "reference"
    """The hook is not tried, because it is a `templateRef`."""
    OPAQUE = "opaque"
    """The hook is not tried, because its command cannot be replaced reliably."""

    @property
    def has_pod(self) -> bool:
        return self not in (TrialMethod.REFERENCE, TrialMethod.OPAQUE)


@dataclass(frozen=True, slots=True)
class Trial:
    """The definition of one hook's trial, which the WorkflowTemplate passes to the `verdict` step."""

    name: str  # of the trial's Argo task, and its key in the input of `hooks.encode_hook_inputs`
    title: str  # in the result table, such as `afterMachine hook confirm`
    method: TrialMethod
    seconds: int  # how long the pod may stay pending before the trial fails
    secret_keys: tuple[tuple[str, str], ...] = ()  # those that the pod refers to, as (Secret name, key)

    @property
    def template(self) -> str:
        return f"{TRY_TEMPLATE}-{self.name}"


def trial_name(phase: Phase, hook: str) -> str:
    return f"{phase.template}-{hook}"


_TRIALS = TypeAdapter(tuple[Trial, ...], config={"defer_build": True})


def encode_trials(trials: Iterable[Trial]) -> str:
    return _TRIALS.dump_json(tuple(trials), exclude_defaults=True).decode()


def parse_trials(text: str) -> tuple[Trial, ...]:
    """Parse the result of `encode_trials`. Raises ValueError."""
    return _TRIALS.validate_json(text)
