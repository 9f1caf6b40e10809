"""Track since when each machine that is down has been unreachable through the Talos API.

An unreachable machine cannot be rebooted, so a lasting silence can lead to its deletion. The fault may lie in this
pod's network instead. A machine therefore counts as "silent" only if its kubelet has stopped reporting too, and most
other machines answer.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.evidence import TalosAnswer, TalosAnswers
from guards.core.model import Machine
from guards.core.remediation.ladder import is_unreachable
from guards.core.run_state import RunState

_MAX_QUERY_GAP = timedelta(minutes=5)
"""The longest allowed gap between two Talos queries of the machines.

After a longer gap, the time for which a machine has been unreachable starts again from zero.
"""


def record_unreachable_machines(
    run_state: RunState, answers: TalosAnswers, watched: tuple[Machine, ...], now: datetime
) -> RunState:
    """Return the run state, updated with the time since which each `watched` machine has been unreachable.

    `answers` holds the latest Talos responses.
    """
    previous_times = run_state.failures.talos_unreachable_since
    if run_state.failures.talos_queried_at is not None and now - run_state.failures.talos_queried_at > _MAX_QUERY_GAP:
        previous_times = {}  # the machines may have been reachable in between

    unreachable_since = {}
    for machine in watched:
        if _is_silent(machine, answers):
            unreachable_since[machine.uid] = previous_times.get(machine.uid, now)
    return replace(
        run_state, failures=replace(run_state.failures, talos_unreachable_since=unreachable_since, talos_queried_at=now)
    )


def _is_silent(machine: Machine, answers: TalosAnswers) -> bool:
    """Return whether both the machine's kubelet and its Talos API are unresponsive, while most other machines respond.

    If the kubelet still reports, only the route from this pod to the Talos API is broken.
    """
    return (
        machine.is_kubelet_unresponsive
        and is_unreachable(answers.machines.get(machine.uid))
        and _others_answer(machine, answers)
    )


def _others_answer(machine: Machine, answers: TalosAnswers) -> bool:
    """Return whether most of the other machines responded to their Talos API queries. False if none was queried.

    If they are silent too, the fault may be in this pod's network and not in `machine`.
    """
    peer_answers = [answer for uid, answer in answers.machines.items() if uid != machine.uid]
    responding = sum(isinstance(answer, TalosAnswer) for answer in peer_answers)
    return 2 * responding > len(peer_answers)
