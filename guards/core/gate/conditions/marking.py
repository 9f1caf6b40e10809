"""The advice to change `delete-machine` annotations, so that certain machines are removed first."""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.gate.machines.removals import holds_no_data
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.shared.remedies import Remedy, Risk, multi_command_remedy


def marking_remedy(poll: Poll, machines: Iterable[Machine], text: str, commands: Iterable[str]) -> Remedy:
    """Return the remedy whose `commands` make `machines` the next to be wiped.

    It can lose data, unless none of them has a Node and all are known to be empty.
    """
    remedy = multi_command_remedy(text, commands)
    if any(machine.node_name or not holds_no_data(poll, machine) for machine in machines):
        return replace(remedy, loss=Risk.DATA)
    return remedy
