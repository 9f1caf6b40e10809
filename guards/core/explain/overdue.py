"""The remedies for a wait that is urgent or has lasted too long. Notifications and `explain` show the same ones."""

from collections.abc import Iterator

from guards.core.explain.other_runs import frees_the_next_machine, may_come_up
from guards.core.explain.retry_runs import retry_runs
from guards.core.gate import commands
from guards.core.gate.conditions.checks import is_failing
from guards.core.gate.conditions.hooks import is_due, round_of, subject_of, successor_of
from guards.core.gate.conditions.records import open_replacements, pool_reference, unproven_successors
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.damage import down_with_data
from guards.core.gate.machines.emptiness import never_served
from guards.core.gate.machines.health import is_down
from guards.core.gate.plan import plan
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Wait
from guards.core.wording import names
from guards.shared.remedies import Purpose, Remedy, Risk, Step, by_loss, safe
from guards.shared.rules import traits


def remedies_of(poll: Poll, wait: Wait) -> tuple[Remedy, ...]:
    """Return how to remove the cause of the wait, followed by how to skip it."""
    advice = traits(wait.rule).advice
    repair = [safe(advice)] if advice else []
    own = [each for each in wait.remedies if each.purpose is not Purpose.EXPLAIN]
    retries = retry_runs(poll, _holding_records(poll, wait), active=True)
    skips = own if own and (retries or len(own) == len(wait.remedies)) else [*own, *_skipping(poll, wait)]
    return by_loss((*(undo_hooks(poll, wait) or repair), *retries, *skips))


def _holding_records(poll: Poll, wait: Wait) -> list[Replacement]:
    """Return the open replacements whose successor may be why this check fails, or this hook does not finish."""
    if is_failing(wait):
        return list(open_replacements(poll))
    return [record for record in open_replacements(poll) if wait.rule == "hook" and is_due(poll, record)]


def undo_hooks(poll: Poll, wait: Wait) -> tuple[Remedy, ...]:
    """Return the advice for a check that has failed since before hooks ran, or nothing for any other wait."""
    if wait.rule != "check" or not (hooks := poll.memory.blamed.get(subject_of(wait))):
        return ()
    undo = Step(f"if the hooks {hooks} make the check fail, waiting does not help: undo their work")
    change = "change the hooks or the check to keep that from recurring, export and apply, and stop and submit again"
    return safe(change, "", undo), safe("if they are not the cause, repair what the check reports")


def _skipping(poll: Poll, wait: Wait) -> Iterator[Remedy]:
    started = [each for each in open_replacements(poll) if each.departed_at]
    for record in started:
        if not wait.before and pool_reference(poll, record) == wait.pool:
            yield from closing(poll, record)
        elif wait.rule == "hook" and is_due(poll, record):
            yield from _skipping_hooks(poll, record)
    removals = (each for turn in plan(poll) for each in turn.removals if each.key == wait.before)
    going = next((removal.machines for removal in removals), ())
    if going and not unproven_successors(poll, going):
        skipped = "".join(f", and {each.closing_discards}" for each in started[:2])
        text = f"override the gate, which may destroy data: it skips the checks and hooks of {wait.before}{skipped}"
        yield commands.overriding(poll, going[0], text)


def as_stored(poll: Poll, record: Replacement) -> Replacement | None:
    """Return the record as the RolloutPermit has it, or None if it has none for the same removed machine."""
    stored = (each for each in gate_of(poll.snapshot).records.replacements if each.departed_at)
    return next((each for each in stored if (each.name, each.departed) == (record.name, record.departed)), None)


def closing(poll: Poll, record: Replacement) -> tuple[Remedy, ...]:
    """Return the remedies that skip a replacement's hooks or close it, each with what it discards.

    There are none if the record was only inferred from the Machines, because every poll would infer it again, or
    while the old Machine exists, because that uses the budget with or without a record.
    """
    successor = successor_of(poll, record)
    if successor and may_come_up(poll, successor):
        return ()
    stored = as_stored(poll, record) if record.gone_at else None
    return (*_skipping_hooks(poll, stored), only_closing(poll, record)) if stored else ()


def only_closing(poll: Poll, record: Replacement) -> Remedy:
    """Return how to close a record. It may be the only evidence that a machine which is down has missed a wipe."""
    text, command = commands.how_to_close(record), commands.close(poll, record)
    if (successor := successor_of(poll, record)) and successor.outdated:
        text += f", and rules out a retry of {successor.name}"
    if record.pending:  # it discards more than `skipping_hooks`, so it must not ask for less
        text = f"if its hooks are not needed or you have done their work, {text}"
    down = (m for m in down_with_data(poll) if m.name not in (record.departed, record.successor) and is_down(m, poll))
    # `RunState.last_copies` is no reassurance: `explain` adds to it, but only a run stores it.
    if unnamed := [m for m in down if _may_have_served(poll, m)]:
        text += f", and can let a later run wipe {names(unnamed)} unnamed, which may hold the last copy of some data"
        return Remedy(text, command, Risk.DATA)
    return _discarding(poll, record, text, command)


def _may_have_served(poll: Poll, machine: Machine) -> bool:
    is_first_start = machine.never_available and may_come_up(poll, machine)
    return machine.name not in never_served(poll) and not is_first_start


def skipping_hooks(poll: Poll, record: Replacement, machine: str) -> Remedy:
    text = f"if you have done their work, skip all afterMachine hooks of {machine}"
    return _discarding(poll, record, text, commands.skip_hooks(poll, record, machine))


def _discarding(poll: Poll, record: Replacement, text: str, command: str) -> Remedy:
    if frees_the_next_machine(poll, record):
        return Remedy(f"{text}, after which no check protects the next machine's data", command, Risk.DATA)
    return Remedy(text, command, Risk.SAFEGUARDS)


def _skipping_hooks(poll: Poll, record: Replacement) -> Iterator[Remedy]:
    for each in sorted(record.pending, key=lambda each: round_of(poll, each.machine) is None):
        yield skipping_hooks(poll, record, each.machine)
