"""What the person who asked for a run has agreed to."""

from datetime import datetime

from guards.core.model import Machine
from guards.core.poll import Poll


def asked_at(poll: Poll) -> datetime | None:
    """Return the time of the state to which the person agreed, or None in a preview, for which that is now."""
    return poll.run_state.workflow.submitted_at


def has_word(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine's data is said to exist elsewhere, and its Node has not changed its state since."""
    given_at, changed_at = asked_at(poll), machine.node_ready_since
    has_changed_since = given_at is not None and changed_at is not None and changed_at > given_at
    return machine.name in poll.parameters.repair_machines and not has_changed_since
