"""Decide when a run with `--replace` ends without its machine.

It ends early if it must refuse the machine, is stopped, or has nobody to delete it. Otherwise it is done once that
machine's pool is complete again (`tracking.completion`) and the replacement has closed, whatever else is outdated.
"""

from dataclasses import replace

from guards.core.advice.remedies.replace_runs import replace_remedies
from guards.core.gate.conditions.means import choose_means, with_annotation_remedy
from guards.core.gate.conditions.named_machine import replace_refusals
from guards.core.gate.conditions.removal_checks import needs_word
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.named import has_unused_go_ahead, is_deserted, machine_to_delete
from guards.core.gate.replacements.checks import failing_checks
from guards.core.gate.replacements.running_hooks import has_running_hooks
from guards.core.poll import Poll
from guards.core.undone import describe_unused_preparations
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import new_run_remedy


def is_ending_unreplaced(poll: Poll) -> bool:
    """Return whether the run will end although the named machine is still there."""
    return _reason_to_end(poll) is not None


def unreplaced_finding(poll: Poll) -> Finding | None:
    """Return why the run ends without the named machine. None while a slow delete could still take it."""
    cause = _reason_to_end(poll)
    if cause is None or usable_permits(poll) or has_running_hooks(poll):
        return None
    if cause.rule == "go-ahead":
        cause = _with_failing_checks(poll, cause)
    return replace(
        cause, text="; ".join((cause.text, *describe_unused_preparations(poll.run_state.hooks.preparations)))
    )


def _with_failing_checks(poll: Poll, cause: Finding) -> Finding:
    """Add that a check holds the machine, because the same command would then only wait again."""
    machine = machine_to_delete(poll)
    if machine is None or poll.parameters.repair_machines:
        return cause
    failing = failing_checks(poll, machine)
    if not failing or not needs_word(poll, machine, failing):
        return cause
    names = join_truncated(f"check {check.name}" for check in failing)
    again = [replace(remedy, text=f"once the checks pass, {remedy.text}") for remedy in cause.remedies]
    with_word = replace_remedies(poll, machine, f"the checks fail only because of {machine.name}", active=False)
    return replace(cause, text=f"{cause.text}; it was held by {names}", remedies=(*again, *with_word))


def _reason_to_end(poll: Poll) -> Finding | None:
    if refusals := replace_refusals(poll):
        return refusals[0]
    means = choose_means(poll)
    if means is None or (means.uses_permit and means.removal is None):
        return None  # its removal has begun

    machine, workflow = means.machine, poll.run_state.workflow
    hint = "" if means.uses_permit else " through the Kubernetes API, and keep that command running"
    again = new_run_remedy(commands.submit(poll), text=f"replace {machine.name}{hint}")
    if workflow.is_stopping:
        return Finding("stopped", f"the run was stopped, so {machine.name} stays", remedies=(again,))
    if has_unused_go_ahead(poll):
        return Finding("go-ahead", f"nobody has deleted {machine.name} in time, so it stays", remedies=(again,))
    if is_deserted(poll):
        finding = Finding("go-ahead", f"no command waits to delete {machine.name}, so it stays", remedies=(again,))
        return finding if workflow.was_attended else with_annotation_remedy(poll, means, finding)
    return None
