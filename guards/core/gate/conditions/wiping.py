"""The remedies that get a machine wiped, and so depend on what is known of its data.

An override skips the checks and hooks, which are the only proof that an earlier successor has rebuilt its copies. A
`delete-machine` annotation makes a machine the next to be removed.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.replacements.records import unproven_successors
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import Remedy, Risk, multi_command_remedy


def overrides_unless_last_copy(poll: Poll, machines: Collection[Machine], *overrides: Remedy) -> tuple[Remedy, ...]:
    """Return `overrides`, or no remedy at all if removing the machines may destroy a last copy."""
    if last_copy_warning(poll, machines):
        return ()
    return overrides


def last_copy_warning(poll: Poll, machines: Collection[Machine]) -> str:
    """Return a warning to print after the machines' names, or "" if none is needed.

    It is needed while an earlier successor has an open replacement, and so may not have rebuilt its copies.
    """
    successors = unproven_successors(poll, machines)
    if not successors:
        return ""
    return f"may have the last copy of some data unless the storage of {join_truncated(successors)} works"


def marking_remedy(poll: Poll, machines: Iterable[Machine], text: str, commands: Iterable[str]) -> Remedy:
    """Return the remedy whose `commands` make `machines` the next to be wiped.

    It can lose data, unless none of them has a Node and all are known to be empty.
    """
    remedy = multi_command_remedy(text, commands)
    if any(machine.node_name or not holds_no_data(poll, machine) for machine in machines):
        return replace(remedy, loss=Risk.DATA)
    return remedy
