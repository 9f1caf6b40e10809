"""Combine the results of the built-in steps, such as `preflight` and `workers`, into the result of the run.

A step that has failed leaves its exit code in Argo's message. One that has succeeded leaves a summary, and may leave a
decision, such as that a newer run has superseded this one.
"""

from guards.core.gate.commands import format_rerun_flags
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.argo.event_output import get_output
from guards.kube.argo.failures import parse_failure_message, stop_result
from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.argo.step_results import StepResult, read_steps
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared import sentences
from guards.shared.cli_hints import cli_hint
from guards.shared.remedies import suggest_rerun
from guards.shared.suspension import SUSPEND_OUTPUT, WAIT_STEP

_SUCCESSFUL_PHASES = ("Succeeded", "Skipped", "Omitted")
_NOTHING_TO_DO = (Decision.SUPERSEDED, Decision.BOOTSTRAPPING, Decision.CONVERGED, Decision.SCALING)
"""The preflight decisions that mean there is nothing to roll out, so that the run succeeds without further steps."""


def result_of_built_in_steps(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the result according to the run's built-in steps, or None while any of them is unfinished."""
    steps = read_steps(workflow)
    if failed_step := next((step for step in steps if step.phase in FAILED_PHASES), None):
        result = _step_failure(failed_step)
        was_stopped = bool(get_str(workflow, "spec", "shutdown"))
        has_own_cause = result.exit not in (Exit.INTERRUPTED, Exit.BUG)
        if failed_step.name == WAIT_STEP and was_stopped and not has_own_cause:
            return _stopped_while_waiting(parameters)
        return result

    if not steps or any(step.phase not in _SUCCESSFUL_PHASES for step in steps):
        return None

    superseded = any(step.decision == Decision.SUPERSEDED for step in steps)
    # A step that asked for a suspension runs again afterwards, unless the run is stopped first.
    if not superseded and any(get_output(step.argo_node, SUSPEND_OUTPUT) for step in steps):
        return _stopped_while_waiting(parameters)
    return result_from_finished_steps(steps)


def result_from_finished_steps(steps: list[StepResult]) -> Result | None:
    """Return the result of a run in which no step has failed, or None if steps are still missing.

    The `workers` step is not needed if a second `preflight`, after the `control-plane` step, finds the workers up to
    date.
    """
    for step in steps:
        if step.decision == Decision.SUPERSEDED:
            return Result(Exit.DONE, step.summary, Decision.SUPERSEDED)

    succeeded_steps = [step for step in steps if step.phase == "Succeeded"]
    earlier_summaries: list[str] = []
    for step in succeeded_steps:
        if step.name == "preflight" and step.decision in _NOTHING_TO_DO:
            if earlier_summaries and step.decision == Decision.CONVERGED:
                return Result(Exit.DONE, sentences.format_success([*earlier_summaries, step.summary]))
            return Result(Exit.DONE, step.summary, Decision(step.decision))
        earlier_summaries.append(step.summary)

    if not succeeded_steps or succeeded_steps[-1].name == "preflight":
        return None  # the steps that roll out have yet to be recorded
    summaries = [step.summary for step in succeeded_steps if step.name != "preflight"]
    return Result(Exit.DONE, sentences.format_success(summaries))


def _stopped_while_waiting(parameters: Parameters) -> Result:
    cause = "the run was stopped while it was suspended, so the rollout stays held"
    flags = format_rerun_flags(parameters)
    command = cli_hint("submit", parameters.cluster_name, parameters.cluster_namespace, flags)
    return stop_result(cause, suggest_rerun(command))


def _step_failure(step: StepResult) -> Result:
    cause = f"{step.name} ended as {step.phase}: {step.argo_message or 'without a message'}"
    return parse_failure_message(step.argo_message, step.argo_node) or Result(Exit.BUG, cause)
