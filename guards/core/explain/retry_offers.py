"""Describe a retry as a remedy: what must be true, the steps in order, and what it can lose.

For example: "if the spec of w-4 is at fault, make w-4 go first", and then "start a run that replaces w-4".
"""

from guards.core.explain.other_runs import simulate_next_run, stop_run_step
from guards.core.explain.retry_preparation import RetryPreparation
from guards.core.gate import commands
from guards.core.gate.conditions.checks import checks_for_pools
from guards.core.gate.conditions.hooks import configured_hooks
from guards.core.gate.conditions.records import retried_records
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.shared.hooks import Phase
from guards.shared.preconditions import PER_MACHINE_RULES
from guards.shared.remedies import Remedy, Risk, Step, new_run_remedy
from guards.shared.storage import Disks, parse_storage


def retry_as_remedy(
    poll: Poll, record: Replacement, successor: Machine, preparation: RetryPreparation, *, active: bool
) -> Remedy:
    """Return the remedy that prepares the retry, stops any active run, and submits the retry."""
    steps = list(preparation.steps)
    if active:
        steps.append(stop_run_step(poll))
    elif preparation.needs_commit:
        steps.append(Step("stop the active run, if the commit has started one", commands.cli(poll, "stop")))

    # A successor that is taken down can fail even the checks that it has already passed.
    defers_checks = preparation.needs_shutdown or not record.awaits_only_workloads
    submit = _submit_step(poll, successor, defers_checks=defers_checks)

    if _storage_verifies_copies(poll, record):
        condition = f"if the spec of {successor.name} is at fault"
        loss = Risk.SAFEGUARDS
    else:
        condition = f"if the spec of {successor.name} is at fault and its data exists elsewhere"
        loss = Risk.DATA

    if not steps:
        return new_run_remedy(submit.command, text=f"{condition}, {submit.text}", loss=loss)
    first, *others = steps
    opening = Step(f"{condition}, {first.text}", first.command)
    return new_run_remedy(submit.command, opening, *others, text=submit.text, loss=loss)


def _submit_step(poll: Poll, successor: Machine, *, defers_checks: bool) -> Step:
    """Return the step that starts the retry. `defers_checks` adds a note that hooks and checks are postponed."""
    # With two failed successors, either can keep a check failing. So the command repeats this run's names.
    names = [record.successor_name for record in retried_records(poll)]
    if successor.name not in names:
        names.append(successor.name)
    text = f"start a run that replaces {successor.name}"
    if defers_checks:
        text += ", and defers the pending hooks and failing checks"
    retry_poll = simulate_next_run(poll, repair_machines=tuple(names))
    return Step(text, commands.submit_named_machines(retry_poll))


def _storage_verifies_copies(poll: Poll, record: Replacement) -> bool:
    """Return whether the run itself verifies that the successor's data exists elsewhere.

    It does if every hook and check that the retry defers belongs to a `storage` entry with wiped disks, because the
    precondition `last-copy` covers those. An entry with kept disks expects the data to survive, and looks for no other
    copy.
    """
    storage = parse_storage(poll.parameters.storage)
    wiped_storage_names = {entry.name for entry in storage if entry.disks is Disks.WIPED}
    if not wiped_storage_names:
        return False
    for waiver in poll.parameters.waive:
        waived_rule, _, _object_name = waiver.partition("/")
        if waived_rule in PER_MACHINE_RULES:
            return False

    # A storage entry gives its name to its hooks, and to the part of its checks' names before the slash.
    deferred_names = set(configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE))
    for check in checks_for_pools(poll, [record.pool_key]):
        entry_name, _, _ = check.name.partition("/")
        deferred_names.add(entry_name)
    return deferred_names.issubset(wiped_storage_names)
