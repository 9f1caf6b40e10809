"""Names that the pods' code and the WorkflowTemplates share for trials.

A trial is a hook's real pod with the command replaced. A drill calls the hook instead, if it has opted in.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from pydantic import TypeAdapter

from guards.shared.hooks import Phase

DRILL = "drill"
"""The name of the drill's first step, which evaluates the preconditions and checks, and of its subcommand."""
TRIALS = "trials"
"""The Argo template that runs TRY and VERDICT in parallel."""
TRY = "try"
"""The Argo template that has the trials."""
VERDICT = "verdict"
"""The Argo template of the pod that judges them."""
ROWS = "rows"
"""The output parameter that holds a step's rows, as JSON."""
SIDECAR = "talosctl"
"""The name of the trial of the talosctl sidecar."""
LABEL = "capi-rollout/trial"
"""The pod label whose value is the trial's name."""
NODES = "nodes"
"""A further value in a drill: the Nodes that a storage step lists."""
PREPARED_BY = "prepared_by"
"""A further value in a drill: the trial whose result becomes `prepared`."""


class Method(StrEnum):
    """How a hook is tried."""

    CALLED = "called"
    IMPORTS = "imports"
    """The pod starts, and Python finds the modules that the hook imports."""
    STARTED = "started"
    STORAGE = "storage"
    SIDECAR = "sidecar"
    REFERENCE = "reference"
    """It is a `templateRef`, and is not tried."""
    OPAQUE = "opaque"
    """Its command cannot be replaced for certain, so it is not tried."""

    @property
    def has_pod(self) -> bool:
        return self not in (Method.REFERENCE, Method.OPAQUE)


@dataclass(frozen=True, slots=True)
class Trial:
    name: str
    """The name of its task, and its key in a call."""
    title: str
    method: Method
    seconds: int
    secret_keys: tuple[tuple[str, str], ...] = ()
    """The Secrets' keys that its pod names, as (Secret, key)."""

    @property
    def template(self) -> str:
        return f"{TRY}-{self.name}"


def trial_name(phase: Phase, hook: str) -> str:
    return f"{phase.template}-{hook}"


_TRIALS = TypeAdapter(tuple[Trial, ...], config={"defer_build": True})


def encode_trials(trials: Iterable[Trial]) -> str:
    return _TRIALS.dump_json(tuple(trials), exclude_defaults=True).decode()


def parse_trials(text: str) -> tuple[Trial, ...]:
    """Parse the result of `encode_trials`. Raises ValueError."""
    return _TRIALS.validate_json(text)
