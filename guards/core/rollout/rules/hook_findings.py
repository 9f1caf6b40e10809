"""Tell the operator what a failed hook means for its machine, and how to go on.

A `Round` is the part of the Workflow that belongs to one machine, and a `HookRun` is one call of its hooks.
"""

from collections.abc import Iterator

from guards.core.explain.retry_runs import suggest_retries
from guards.core.explain.skipping import skip_hooks_remedy
from guards.core.gate import commands
from guards.core.gate.replacements.records import open_replacements, retried_records
from guards.core.poll import Poll
from guards.core.rounds import HookRun, Round
from guards.core.verdict import Finding
from guards.shared.hooks import Phase
from guards.shared.remedies import Remedy, inspection_remedy, safe_remedy, suggest_rerun
from guards.shared.storage import parse_storage


def before_hook_finding(poll: Poll, round_: Round, hook_run: HookRun) -> Finding:
    """Return the finding for a hook that failed before the machine's removal."""
    retries = suggest_retries(poll, retried_records(poll))  # a plain rerun would lack the `--machine` flags
    text = f"{hook_run.failure_message}, so {round_.machine_name} gets no permit"
    return Finding("hook", text, remedies=(*fix_and_rerun_remedies(poll), *retries))


def after_hook_finding(poll: Poll, round_: Round, hook_run: HookRun) -> Finding:
    """Return the finding for a failed `afterMachine` hook. The hook's own remedies replace the general ones."""
    text = f"{hook_run.failure_message}, so the replacement of {round_.machine_name} stays open"
    fixes = hook_run.remedies or (_read_logs_remedy(poll), *_hook_order_remedies(poll, hook_run))
    repeat = suggest_rerun(commands.submit(poll), "start a run, which repeats the hook")
    remedies = (*fixes, repeat, *_retry_or_skip(poll, round_))
    return Finding("hook", text, remedies=remedies, key=Phase.AFTER_MACHINE.value)


def fix_and_rerun_remedies(poll: Poll) -> tuple[Remedy, ...]:
    return _read_logs_remedy(poll), suggest_rerun(commands.submit(poll))


def _read_logs_remedy(poll: Poll) -> Remedy:
    logs = f"argo logs -n {poll.parameters.workflow_namespace} {poll.parameters.workflow_name}"
    return inspection_remedy("find the cause and fix it", logs)


def _hook_order_remedies(poll: Poll, hook_run: HookRun) -> Iterator[Remedy]:
    """Yield a remedy if a user's hook precedes the storage step, and so may wait for a recovery that has not begun."""
    storage_steps = {entry.name for entry in parse_storage(poll.parameters.storage)}
    has_storage_step = any(name in storage_steps for name in hook_run.hook_names)
    if has_storage_step and hook_run.hook_names[0] not in storage_steps:
        yield safe_remedy("if a hook waits for the storage to recover, give it `afterStorage: true`, export and sync")


def _retry_or_skip(poll: Poll, failed_round: Round) -> list[Remedy]:
    """Offer to retry the successor, or to drop the machine's hooks. Empty if a person has already dropped them."""
    for record in open_replacements(poll):
        if record.has_pending_hooks(failed_round.machine_name):
            return [*suggest_retries(poll, [record]), skip_hooks_remedy(poll, record, failed_round.machine_name)]
    return []
