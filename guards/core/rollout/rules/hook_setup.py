"""Detect hooks that a Workflow cannot run: added too late, set for an unknown pool, or never scheduled."""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.hooks import parse_hooks, pool_name
from guards.shared.remedies import Step, new_run_remedy, safe_remedy, suggest_rerun


def find_hook_setup_failure(poll: Poll) -> Finding | None:
    """Return why this Workflow cannot run the hooks as they are configured."""
    submit = commands.submit(poll)
    if added_hook := next(_hooks_added_during_run(poll), None):
        text = f"the hook {added_hook} was added after this run had started"
        return Finding("new-run", text, remedies=(new_run_remedy(submit),))

    if unknown_pool := next(_unknown_pools(poll), None):
        text = f"hooks are set for the MachineDeployment {unknown_pool}, which does not exist"
        fix_name = safe_remedy(f"correct the name {unknown_pool} in rollout.yaml, export and sync")
        return Finding("hook", text, remedies=(fix_name, suggest_rerun(submit)))

    if unscheduled := poll.run_state.workflow.rounds_status.unscheduled_hook_message:
        stop_first = Step("stop the run", commands.cli(poll, "stop"))
        fix = replace(safe_remedy("fix the cause"), first=(stop_first,))
        return Finding("hook", unscheduled, remedies=(fix, suggest_rerun(submit)))
    return None


def _hooks_added_during_run(poll: Poll) -> Iterator[str]:
    """Yield the names of the configured hooks that this Workflow has no template for, because they were added later.

    A Workflow keeps the templates that it started with, but it reads a large configuration from a ConfigMap that can
    change during the run.
    """
    templates = poll.run_state.workflow.rounds_status.template_names
    if not templates:
        return  # the Workflow's templates are unknown
    for pool_hooks in parse_hooks(poll.parameters.hooks).values():
        for phase, names in pool_hooks.items():
            yield from (name for name in names if phase.template_of(name) not in templates)


def _unknown_pools(poll: Poll) -> Iterator[str]:
    """Yield the pools that have hooks but do not exist.

    With a misspelled name, the intended pool's machines would be removed without their hooks.
    """
    # The empty key stands for all pools.
    valid_keys = {"", Scope.CONTROL_PLANE}
    valid_keys.update(pool_key_of(pool) for pool in poll.snapshot.pools)
    valid_keys.update(record.pool_key for record in open_replacements(poll))
    valid_keys.update(poll.parameters.exempt)  # the snapshot omits them
    yield from (pool_name(key) for key in parse_hooks(poll.parameters.hooks) if key not in valid_keys)
