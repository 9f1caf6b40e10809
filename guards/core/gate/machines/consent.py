"""What the person who asked for a run has agreed to.

`submit --replace` records what it has shown. A run without that record, as from the Argo UI, has only its submission.
"""

from datetime import datetime
from enum import StrEnum

from guards.core.model import Machine
from guards.core.poll import Poll, is_ready, is_state_unknown
from guards.core.request_record import fingerprint


class Seen(StrEnum):
    """A machine's state, as the first character of its entry in `Shown.states`."""

    READY = "+"
    DOWN = "-"
    UNKNOWN = "?"
    LEAVING = "x"


def asked_at(poll: Poll) -> datetime | None:
    """Return the time of the state to which the person agreed, or None in a preview, for which that is now."""
    workflow = poll.run_state.workflow
    if workflow.shown is None:
        return workflow.submitted_at
    return min(workflow.shown.at, workflow.submitted_at or workflow.shown.at)  # the command's clock may be ahead


def has_word(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine's data is said to exist elsewhere, and its Node has not changed its state since."""
    return machine.name in poll.parameters.repair_machines and not has_node_changed(poll, machine)


def has_node_changed(poll: Poll, machine: Machine) -> bool:
    """Return whether the Node's Ready condition has changed since the person agreed. The record needs no clock."""
    shown = poll.run_state.workflow.shown
    if shown and shown.states is not None:
        return shown.states.get(key_of(machine), "")[1:] != state_of(machine)[1:]
    return is_later(poll, machine.node_ready_since)


def is_later(poll: Poll, time: datetime | None) -> bool:
    """Return whether something happened after the person had agreed."""
    since = asked_at(poll)
    return since is not None and time is not None and time > since


def key_of(machine: Machine) -> str:
    """Return the machine's key in `Shown.states`. It is short, so that thousands fit into one annotation."""
    return fingerprint(machine.uid)[:10]


def state_of(machine: Machine) -> str:
    """Return the machine's state, followed by a mark of its Node's latest transition."""
    if machine.deleting_since or machine.is_leaving_etcd:
        seen = Seen.LEAVING
    elif is_state_unknown(machine):
        seen = Seen.UNKNOWN
    else:
        seen = Seen.READY if is_ready(machine) else Seen.DOWN
    return seen + fingerprint(machine.node_ready_status.name, str(machine.node_ready_since))[:6]
