"""The rules that forbid a reboot or delete because of what the machines answer on their Talos API.

Cluster API's conditions can be out of date, so a run also asks the machines themselves. The answers must confirm that
the stuck machine (the "target") is down, and that the other machines (its "peers") are up.

A machine's answer is a `TalosAnswer` if it responded, a `FailedQuery` if it did not, and None if it was not queried.
"""

from collections.abc import Iterator

from guards.core.evidence import TalosAnswer, is_same_host
from guards.core.lease_state import Action
from guards.core.remediation.case import RemediationCase
from guards.core.remediation.ladder import has_stayed_unreachable, is_in_maintenance_mode, is_unreachable
from guards.core.verdict import Finding
from guards.shared.durations import format_duration
from guards.shared.remedies import safe_remedy

WORKING_STAGES = ("booting", "running")
"""The Talos machine stages in which a reboot or delete is allowed.

In any other stage, Talos is busy with an operation that must not be interrupted.
"""


def may_still_be_booting(case: RemediationCase) -> bool:
    """Return whether the machine may still be starting: it never had a Node, or is installing or booting now."""
    if isinstance(case.target_answer, TalosAnswer):
        return any(_check_stage(case, case.target_answer))
    return not case.machine.node_name


def check_peer_answers(case: RemediationCase) -> Iterator[Finding]:
    """Forbid remediation unless every other machine responds on its Talos API.

    Each response must give that machine's own hostname, and show that Talos is booting or running.
    """
    for machine in case.peers:
        answer = case.talos_answers.machines.get(machine.uid)
        if not isinstance(answer, TalosAnswer):
            reason = answer.message if answer else "not queried"
            yield Finding("R-silence", f"{machine.name} does not answer: {reason}")
        elif not is_same_host(machine.node_name, answer.hostname):
            text = f"{answer.address} answers as {answer.hostname}, expected {machine.node_name} of {machine.name}"
            yield Finding("R-identity", text)
        elif answer.stage not in WORKING_STAGES:
            yield Finding("R-stage", f"{machine.name}: Talos is in stage {answer.stage}, and may go down next")


def check_target_answer(case: RemediationCase) -> Iterator[Finding]:
    """Forbid the action unless the machine's Talos API response, or its lasting silence, confirms that it is stuck."""
    answer = case.target_answer
    if not case.machine.addresses:
        yield Finding("R-silence", "its Machine lists no IP address: its Talos API cannot be queried")
    if answer is None:
        yield Finding("R-silence", "it is not known to be unreachable: it was not queried")
    elif isinstance(answer, TalosAnswer):
        if answer.ready:
            check = safe_remedy("check that Cluster API's controllers are running")
            yield Finding("R-sight", "Talos reports the machine and its Node as healthy", remedies=(check,))
        yield from _check_identity(case, answer)
        yield from _check_stage(case, answer)
    elif is_in_maintenance_mode(answer):
        text = f"{answer.message}: a reboot or delete cannot help; insecure access is never used"
        yield Finding("R-maintenance", text)
    elif not is_unreachable(answer):
        yield Finding("R-silence", f"it is not known to be unreachable: {answer.message}")
    elif case.step.action is Action.REBOOT or not has_stayed_unreachable(case.machine, case.poll):
        # An unreachable machine cannot be rebooted, and is deleted only once its silence has lasted.
        yield Finding("R-silence", f"{answer.message}; {_explain_silence(case)}")


def _explain_silence(case: RemediationCase) -> str:
    """Say when the machine's silence will count as a failed reboot, or why it does not count."""
    since = case.poll.run_state.talos_unreachable_since.get(case.machine.uid)
    if since is not None:
        deadline = since + case.poll.parameters.stuck_after
        return f"counts as a failed reboot at {deadline:%H:%M:%S} UTC"
    if not case.machine.is_kubelet_unresponsive:
        return "its kubelet still reports: only the connection from this pod is broken (route, firewall, apid)"
    return "inconclusive while most other machines are unreachable too, or none is queried"


def _check_identity(case: RemediationCase, answer: TalosAnswer) -> Iterator[Finding]:
    """Forbid the action if another host responds at the machine's address."""
    if case.machine.node_name and not is_same_host(case.machine.node_name, answer.hostname):
        yield Finding("R-identity", f"{answer.address} answers as {answer.hostname}, expected {case.machine.node_name}")
    for other in case.poll.snapshot.machines:
        if other.uid != case.machine.uid and is_same_host(other.node_name, answer.hostname):
            yield Finding("R-identity", f"{answer.address} answers as {answer.hostname}, the node of {other.name}")


def _check_stage(case: RemediationCase, answer: TalosAnswer) -> Iterator[Finding]:
    """Forbid the action while Talos is busy, or has only just booted."""
    if answer.stage not in WORKING_STAGES:
        yield Finding("R-stage", f"Talos is in stage {answer.stage}, must be {' or '.join(WORKING_STAGES)}")
    if answer.uptime < case.poll.parameters.stuck_after:
        uptime = format_duration(answer.uptime)
        limit = format_duration(case.poll.parameters.stuck_after)
        yield Finding("R-stage", f"it booted {uptime} ago: it has until stuckAfter ({limit}) to come up")
