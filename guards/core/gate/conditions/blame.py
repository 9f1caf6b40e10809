"""Tell the operator when a wait may be a side effect of a before hook.

For example, a `beforeMachine` hook stops a storage daemon, and the storage's health check then fails and holds the
machine. The status message names the hook in that case. No permit depends on this module.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.gate.conditions.checks import is_failing_check
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rounds import describe_suspected_hooks
from guards.core.verdict import Wait
from guards.shared.rules import look_up_rule


def with_suspected_hooks(poll: Poll, wait: Wait, machines: Iterable[Machine] = ()) -> Wait:
    """Return the wait, with a remark that names the before hooks which may have caused it.

    If an earlier poll has already suspected some hooks, they are named again. Otherwise the
    suspects are the hooks that have just run for one of `machines`.
    """
    key = blame_key(wait)
    suspected_hooks = ""
    if key:
        suspected_hooks = poll.run_state.suspected_hooks_by_wait.get(key, _describe_recent_hooks(poll, machines))

    details = [text for text in (describe_suspected_hooks(suspected_hooks), wait.detail) if text]
    return replace(wait, detail="; ".join(details))


def blame_key(wait: Wait) -> str:
    """Return the key of this wait in `RunState.suspected_hooks_by_wait`, or "" if no hook can be its cause."""
    if wait.rule == "check":
        # A failing check's wait has the key "CHECK OCCASION". Use only the check, so the key is the same for every
        # removal that the check delays.
        check_key, _, _occasion = wait.key.partition(" ")
        return f"check {check_key}" if is_failing_check(wait) else ""
    return wait.rule if look_up_rule(wait.rule).may_be_caused_by_hooks else ""


def _describe_recent_hooks(poll: Poll, machines: Iterable[Machine]) -> str:
    """Describe the before hooks that are running or have just ended for one of the machines. Empty if none are."""
    for machine in machines:
        preparation = poll.run_state.preparations.get(machine.name)
        if preparation and preparation.is_recent(poll.snapshot.server_time):
            return preparation.hooks_description
    return ""
