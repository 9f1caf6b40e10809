"""Decide when the user's hooks are due, and what their results allow.

Argo runs hooks in a round, the group of Workflow steps for one machine. A `HookRun` is the result of one phase, such as
`beforeMachine`, in one round.

A machine's permit is withheld until its before hooks have succeeded. A `beforeRollout` result counts for every machine.
A `beforeMachine` result counts only for its own machine, and only in that round.

The `afterMachine` hooks start once the old Machine is gone and the successor's Node is Ready. The soak time begins
after they succeed.

A machine that is updated in place keeps its name and can be updated again. So a result counts only if no update has
started or ended since the hook was called.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TypeGuard

from guards.core.gate.machines.named import is_named_replacement, is_vouched_for, machine_to_delete, started_replacement
from guards.core.gate.machines.removals import is_retried, is_successor_to_go
from guards.core.gate.machines.roster import is_node_in_service, update_marker
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY, is_failing_check
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rounds import HookRun, Round, describe_suspected_hooks
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.argo.stages import Stage
from guards.shared.messages.rules import look_up_rule
from guards.shared.runs import RunKind


def before_hook_waits(poll: Poll, pool_key: str, machine: Machine) -> Iterator[Wait]:
    """Yield a reason to wait until the machine's `beforeRollout` and `beforeMachine` hooks have succeeded.

    If a machine is held for long after its hooks, their effect may have worn off, so the run repeats them. Once the
    repeats are used up, the wait asks an operator to decide.
    """
    preparation = poll.run_state.hooks.preparations.get(machine.name)
    if preparation and preparation.needs_operator:
        text = f"if the hooks' work still stands, let {machine.name} go"
        override = commands.override_remedy(poll, machine, text)
        yield Wait("hook", preparation.exhausted_message, key=machine.name, remedies=(override,), urgent=True)
    else:
        yield from pending_hook_waits(find_missing_hooks(poll, pool_key, machine.name))


def find_missing_hooks(poll: Poll, pool_key: str, machine_name: str) -> dict[Phase, tuple[str, ...]]:
    """Return the names of the hooks that must still succeed before the machine gets a permit, by phase."""
    succeeded: set[str] = set()
    for run in poll.run_state.workflow.rounds_status.hook_runs:
        if run.phase is Phase.BEFORE_ROLLOUT and not run.failure_message:
            succeeded.update(run.hook_names)

    missing = {}
    rollout_hooks = configured_hooks(poll, pool_key, Phase.BEFORE_ROLLOUT)
    before_rollout = tuple(name for name in rollout_hooks if name not in succeeded)
    if before_rollout:
        missing[Phase.BEFORE_ROLLOUT] = before_rollout

    before_machine = configured_hooks(poll, pool_key, Phase.BEFORE_MACHINE)
    if before_machine and not _is_prepared(poll, machine_name, before_machine):
        missing[Phase.BEFORE_MACHINE] = before_machine
    return missing


def _is_prepared(poll: Poll, machine_name: str, hook_names: Iterable[str]) -> bool:
    """Return whether these `beforeMachine` hooks have succeeded for the machine, and need not be repeated."""
    preparation = poll.run_state.hooks.preparations.get(machine_name)
    if preparation and preparation.is_stale:
        return False
    return has_succeeded_for(find_before_machine_run(poll, machine_name), machine_name, hook_names)


def find_before_machine_run(poll: Poll, machine_name: str) -> HookRun | None:
    """Return the result of `beforeMachine` in the machine's unfinished round, unless an update has followed it."""
    open_round = find_open_round(poll, machine_name)
    if open_round is None:
        return None
    is_past_replacement = open_round.stage.rank > Stage.REPLACE.rank
    if is_past_replacement or _is_updated_since_hooks(poll, open_round):
        return None
    return find_hook_run_in_round(poll, open_round.number, Phase.BEFORE_MACHINE)


def after_hook_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield a reason to wait until the `afterMachine` hooks of this machine replacement have succeeded."""
    if record.departures_awaiting_hooks:
        names = configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE)
        yield from pending_hook_waits({Phase.AFTER_MACHINE: names})


def are_after_hooks_due(poll: Poll, record: Replacement) -> bool:
    """Return whether a replacement's `afterMachine` hooks may start: the old Machine is gone, the new Node back."""
    if not record.departures_awaiting_hooks or record.gone_at is None or defers_after_hooks(poll, record):
        return False
    successor = find_successor(poll, record)
    if successor is None:
        return record.is_scale_down  # a scale-down has no new Node to wait for
    return is_node_in_service(successor, poll)


def defers_after_hooks(poll: Poll, record: Replacement) -> bool:
    """Return whether the record's `afterMachine` hooks wait for a replacement, because they may fail without it.

    That is the replacement of their own successor, or of a named machine that is down. A user's hook may be all that
    guards the data, so it waits only with the user's word. A `storage` entry has other guards.
    """
    if not is_successor_to_go(poll, record):
        return not is_named_replacement(poll, record) and _awaits_given_up_machine(poll)
    storage_steps = {entry.name for entry in poll.parameters.storage}
    return is_retried(poll, record) or storage_steps >= {*configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE)}


def _awaits_given_up_machine(poll: Poll) -> bool:
    """Return whether the named machine was down, has the user's word, and has no successor that was Ready yet."""
    parameters = poll.parameters
    if parameters.kind is not RunKind.REPLACE or not (parameters.repair_machines and poll.is_repairing):
        return False
    if machine := machine_to_delete(poll):
        return is_vouched_for(poll, machine)
    own = started_replacement(poll)
    return own is not None and not (own.gone_at and (own.is_scale_down or own.successor_was_ready))


def has_finished_after_hooks(poll: Poll, record: Replacement, machine_name: str) -> bool:
    """Return whether the `afterMachine` hooks have succeeded for the machine's latest removal or update.

    Hooks that followed an in-place update were called with the machine as its own successor. If the machine is then
    updated again or removed, they must run again.
    """
    open_round = find_open_round(poll, machine_name)
    run = find_hook_run(poll, machine_name, Phase.AFTER_MACHINE)
    hook_names = configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE)
    if open_round is None or not has_succeeded_for(run, machine_name, hook_names):
        return False
    if _is_updated_since_hooks(poll, open_round):
        return False

    followed_an_update = run.successor_name == machine_name
    if followed_an_update:
        return record.successor_name == machine_name  # otherwise it has been removed since
    return True


def needs_new_hook_round(poll: Poll, record: Replacement, open_round: Round) -> bool:
    """Return whether the machine needs a new round for its `afterMachine` hooks.

    A round calls these hooks only once. The call can be insufficient without having failed, for example if the machine
    has been updated in place again since then.
    """
    if open_round.stage.rank < Stage.FINISH.rank or not record.has_pending_hooks(open_round.machine_name):
        return False
    run = find_hook_run_in_round(poll, open_round.number, Phase.AFTER_MACHINE)
    if run is None:
        is_in_place = record.successor_name == open_round.machine_name
        return is_in_place and _is_updated_since_hooks(poll, open_round)
    if run.failure_message:
        return False
    return not has_finished_after_hooks(poll, record, open_round.machine_name)


def configured_hooks(poll: Poll, pool_key: str, phase: Phase) -> tuple[str, ...]:
    """Return the names of a pool's hooks in this phase. An exempt pool has none."""
    if pool_key in poll.parameters.exempt:
        return ()
    return select_hook_names(poll.parameters.hooks, phase, [pool_key])


def has_machine_hooks(poll: Poll, pool_key: str) -> bool:
    """Return whether a hook runs before or after each machine of the pool with this key."""
    return any(configured_hooks(poll, pool_key, phase) for phase in (Phase.BEFORE_MACHINE, Phase.AFTER_MACHINE))


def find_open_round(poll: Poll, machine_name: str) -> Round | None:
    """Return the machine's unfinished round, or None."""
    for candidate in poll.run_state.hooks.rounds:
        if candidate.machine_name == machine_name and not candidate.is_finished:
            return candidate
    return None


def find_hook_run(poll: Poll, machine_name: str, phase: Phase) -> HookRun | None:
    """Return the result of this phase's hooks in the machine's unfinished round. Earlier rounds do not count."""
    open_round = find_open_round(poll, machine_name)
    return find_hook_run_in_round(poll, open_round.number, phase) if open_round else None


def find_hook_run_in_round(poll: Poll, number: int, phase: Phase) -> HookRun | None:
    """Return the result of this phase's hooks in the round with this number, or None if there is none yet."""
    for run in poll.run_state.workflow.rounds_status.hook_runs:
        if run.round_number == number and run.phase == phase:
            return run
    return None


def has_succeeded_for(run: HookRun | None, machine_name: str, hook_names: Iterable[str] = ()) -> TypeGuard[HookRun]:
    """Return whether the result shows that all these hooks succeeded, and were called for this machine."""
    if run is None or run.failure_message:
        return False
    if run.machine_name and run.machine_name != machine_name:
        return False
    return all(name in run.hook_names for name in hook_names)


def find_update_marker(poll: Poll, name: str) -> str:
    """Return a value that changes whenever an in-place update of the named Machine starts or ends.

    A round stores the value when it calls hooks. It is empty if the Machine is gone or has never been updated.
    """
    machine = poll.snapshot.find_machine(name)
    return update_marker(machine) if machine else ""


def _is_updated_since_hooks(poll: Poll, open_round: Round) -> bool:
    """Return whether an in-place update of the machine has started or ended since the round last called hooks."""
    return open_round.update_marker != find_update_marker(poll, open_round.machine_name)


def pending_hook_waits(hooks: Mapping[Phase, tuple[str, ...]]) -> Iterator[Wait]:
    """Yield one reason to wait that names all of these pending hooks, or nothing if there are none."""
    if hooks:
        listing = " and ".join(f"{phase} ({', '.join(names)})" for phase, names in hooks.items())
        subject = f"the hooks {listing}"
        yield Wait("hook", f"waiting for {subject}", key=ROUTINE_WAIT_KEY, awaited_description=subject)


def find_successor(poll: Poll, record: Replacement) -> Machine | None:
    """Return the new Machine of a replacement, or None if it does not exist."""
    return poll.snapshot.find_machine(record.successor_name)


def with_suspected_hooks(poll: Poll, wait: Wait, machines: Iterable[Machine] = ()) -> Wait:
    """Return the wait, with a remark that names the before hooks which may have caused it.

    If an earlier poll has already suspected some hooks, they are named again. Otherwise the
    suspects are the hooks that have just run for one of `machines`.

    For example, a `beforeMachine` hook stops a storage daemon, and the storage's health check then fails and holds the
    machine. The status message names the hook in that case. No permit depends on the remark.
    """
    key = blame_key(wait)
    suspected_hooks = ""
    if key:
        suspected_hooks = poll.run_state.hooks.suspected_hooks_by_wait.get(key, _describe_recent_hooks(poll, machines))

    details = [text for text in (describe_suspected_hooks(suspected_hooks), wait.detail) if text]
    return replace(wait, detail="; ".join(details))


def blame_key(wait: Wait) -> str:
    """Return the key of this wait in `HookState.suspected_hooks_by_wait`, or "" if no hook can be its cause."""
    if wait.rule == "check":
        # A failing check's wait has the key "CHECK OCCASION". Use only the check, so the key is the same for every
        # removal that the check delays.
        check_key, _, _occasion = wait.key.partition(" ")
        return f"check {check_key}" if is_failing_check(wait) else ""
    return wait.rule if look_up_rule(wait.rule).may_be_caused_by_hooks else ""


def _describe_recent_hooks(poll: Poll, machines: Iterable[Machine]) -> str:
    """Describe the before hooks that are running or have just ended for one of the machines. Empty if none are."""
    for machine in machines:
        preparation = poll.run_state.hooks.preparations.get(machine.name)
        if preparation and preparation.is_recent(poll.snapshot.server_time):
            return preparation.hooks_description
    return ""
