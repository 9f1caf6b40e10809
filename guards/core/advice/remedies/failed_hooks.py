"""The remedies for a hook that has failed or cannot run."""

from collections.abc import Iterator

from guards.core.advice.remedies.retry_runs import suggest_retries
from guards.core.advice.remedies.skipping import skip_hooks_remedy
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll
from guards.core.rounds import HookRun, Round
from guards.core.wording import commands
from guards.shared.messages.remedies import Remedy, safe_remedy, suggest_rerun
from guards.shared.storage import Disks


def after_hook_remedies(poll: Poll, round_: Round, hook_run: HookRun) -> tuple[Remedy, ...]:
    """Return the remedies for failed `afterMachine` hooks, which keep the replacement open."""
    fixes = hook_run.remedies or (_read_logs_remedy(poll), *_hook_order_remedies(poll, hook_run))
    again = commands.submit(poll)
    has_kept_disks = any(entry.disks is Disks.KEPT for entry in poll.parameters.storage)
    if has_kept_disks and round_.machine_name in poll.parameters.repair_machines:  # the step needs the word again
        again = commands.submit_replacement(poll, round_.machine_name, has_copy_elsewhere=True)
    repeat = suggest_rerun(again, "start a run, which repeats the hook")
    return (*fixes, repeat, *_retry_or_skip(poll, round_))


def fix_and_rerun_remedies(poll: Poll) -> tuple[Remedy, ...]:
    return _read_logs_remedy(poll), suggest_rerun(commands.submit(poll))


def _read_logs_remedy(poll: Poll) -> Remedy:
    logs = f"argo logs -n {poll.parameters.workflow_namespace} {poll.parameters.workflow_name}"
    return commands.find_cause_remedy(logs)


def _hook_order_remedies(poll: Poll, hook_run: HookRun) -> Iterator[Remedy]:
    """Yield a remedy if a user's hook precedes the storage step, and so may wait for a recovery that has not begun."""
    storage_steps = {entry.name for entry in poll.parameters.storage}
    has_storage_step = any(name in storage_steps for name in hook_run.hook_names)
    if has_storage_step and hook_run.hook_names[0] not in storage_steps:
        yield safe_remedy("if a hook waits for the storage to recover, give it `afterStorage: true`, and run install")


def _retry_or_skip(poll: Poll, failed_round: Round) -> list[Remedy]:
    """Offer to retry the successor, or to drop the machine's hooks. Empty if a person has already dropped them."""
    for record in open_replacements(poll):
        if record.has_pending_hooks(failed_round.machine_name):
            return [*suggest_retries(poll, [record]), skip_hooks_remedy(poll, record, failed_round.machine_name)]
    return []
