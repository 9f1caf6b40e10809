"""The workflow's steps (preflight, control-plane, workers, wait, report), callable from a pod, a shell or Python.

`run_step` looks a step up in `STEPS`. `supervision` has `control-plane` and `workers`, `ending` has `report`, and the
others have a module of their name. `startup` is what they share. The polling loops are in `guards.runner`.
"""

from collections.abc import Callable
from dataclasses import replace

from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.kube.errors import KubeError
from guards.kube.lease.lock import UnreadableLease
from guards.parameters import SCOPES, Parameters
from guards.runner.revocation import grants_permits, try_revoke
from guards.shared.argo.step_names import CONCLUDE_STEP, WAIT_STEP
from guards.steps.conclude import run_conclude
from guards.steps.ending import run_report
from guards.steps.environment import Environment
from guards.steps.preflight import GATE_TRIES, PREFLIGHT_POLL_INTERVAL, run_preflight
from guards.steps.startup import UNLISTED_CLUSTER_MESSAGE
from guards.steps.supervision import run_control_plane, run_workers
from guards.steps.wait import run_wait

__all__ = [
    "GATE_TRIES",
    "PREFLIGHT_POLL_INTERVAL",
    "STEPS",
    "UNLISTED_CLUSTER_MESSAGE",
    "Environment",
    "run_conclude",
    "run_control_plane",
    "run_preflight",
    "run_report",
    "run_step",
    "run_wait",
    "run_workers",
]


STEPS: dict[str, Callable[[Environment, Parameters], Result]] = {
    "preflight": run_preflight,
    "control-plane": run_control_plane,
    "workers": run_workers,
    WAIT_STEP: run_wait,
    CONCLUDE_STEP: run_conclude,
    "report": run_report,
}


_LABEL_BY_EXIT = {Exit.FORBIDDEN: "not permitted", Exit.CONTRACT: "incompatible", Exit.REFUSED: Decision.REFUSED.value}


def _error_result(error: KubeError | UnreadableLease) -> Result:
    """Convert an API error, or an unreadable Lease, to the step's result."""
    if isinstance(error, KubeError):
        cause = Finding(rule="", text=error.cause, remedies=error.remedies)
    else:
        cause = Finding(rule="", text=str(error))
    label = _LABEL_BY_EXIT.get(error.exit, "")
    if cause.remedies:
        return Result.failed(error.exit, cause, label=label)
    # `Result.failed` would append a full stop, which could corrupt a command at the end of the error's text.
    return Result(error.exit, ": ".join(filter(None, (label, cause.text))), causes=(cause,), label=label)


def run_step(verb: str, environment: Environment, parameters: Parameters) -> Result:
    """Run one step to completion and return its result.

    `verb` is a key of `STEPS`; any other raises `KeyError`. "control-plane" and "workers" block until their machines
    are replaced or a rule fails, which can take hours of `environment.clock`.

    Kubernetes API errors are returned as a `Result`, not raised. `Result.sentence` ends with the commands that pause
    the rollout, if there are any; `Result.reason` is the message without them.
    """
    try:
        result = STEPS[verb](environment, parameters)
    except Exception as error:
        if verb in SCOPES and grants_permits(parameters):
            try_revoke(environment.cluster, environment.clock, parameters)
        if not isinstance(error, KubeError | UnreadableLease):
            raise
        result = replace(_error_result(error), decision=Decision.REFUSED if verb == "preflight" else None)
    environment.journal.finish(result.seen_at or environment.clock.now(), result)
    return replace(result, sentence=result.text)
