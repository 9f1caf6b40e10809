"""Build the result of a run that an operator has stopped or deleted, which Argo would show as an ordinary failure."""

from dataclasses import replace

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.argo.step_results import read_steps
from guards.kube.fields import get_str
from guards.kube.ports import Object


def reword_if_stopped(workflow: Object, result: Result) -> Result:
    """Return the result with a message that says that the run was stopped, if it was. The exit code does not change.

    Argo stops a run by ending its pods, so the step's own result reads like an interruption or an internal error.
    """
    if result.is_stop:
        # The message already reports the stop. Only remove the label, such as the "refused: " that preflight adds.
        return replace(result, sentence=result.sentence.removeprefix(f"{result.label}: "), label="")

    shutdown = get_str(workflow, "spec", "shutdown")
    if not shutdown or result.exit not in (Exit.BUG, Exit.INTERRUPTED):
        return result
    if any(f"(exit code {Exit.BUG:d})" in step.argo_message for step in read_steps(workflow)):
        return result  # the step had crashed by itself

    suffix = " with Terminate, without its report" if shutdown == "Terminate" else ""
    stop_finding = Finding("stopped", f"the run was stopped{suffix}")
    rule_findings = [cause for cause in result.causes if cause.rule]
    stopped_result = Result.failed(result.exit, stop_finding, *rule_findings)
    return replace(stopped_result, commands=result.commands)


def deleted_run_result(namespace: str, name: str) -> Result:
    """Return the result of a run whose Workflow has disappeared before its end."""
    return Result.failed(Exit.BUG, Finding("stopped", f"the run was stopped: Workflow {namespace}/{name} is gone"))
