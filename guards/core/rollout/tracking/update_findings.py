"""Explain why the in-place update of a machine, which changes it without replacing it, has failed or is delayed."""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.gate.machines.order import exclude_deleting, is_skipped_by_update
from guards.core.model import Machine, Pool
from guards.core.poll import UPDATE_SETTLE_TIME, Poll, is_settling_after_update
from guards.core.verdict import Finding
from guards.shared.durations import format_duration
from guards.shared.remedies import Remedy, Risk, inspection_remedy
from guards.shared.resources import MACHINES


def in_place_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each machine that has a problem or delay with its in-place update.

    There are three cases. The update failed. The update finished, but the machine is not yet stable on its new version.
    Or the machine has no Node, so Cluster API does not update it.
    """
    for pool in poll.pools:
        for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
            if machine.update_failed:
                yield _failed_update_finding(machine, poll)
            elif is_settling_after_update(machine, poll):
                yield _settling_finding(machine)
            elif _is_left_without_node(pool, machine):
                yield _missing_node_finding(machine, poll)


def _is_left_without_node(pool: Pool, machine: Machine) -> bool:
    """Return whether the update skips a machine that has no Node and is not marked for maintenance."""
    if machine.node_name:
        return False
    return is_skipped_by_update(pool, machine) and not machine.maintenance_annotations


def _failed_update_finding(machine: Machine, poll: Poll) -> Finding:
    text = (
        f"{machine.in_place_update_message}. Cluster API retries without limit and does not roll back; "
        "the extension's error is in the log of Cluster API's core controller"
    )
    check = inspection_remedy(f"check {machine.name}", commands.describe_machines(poll, machine))
    return Finding("update-failed", text, subject=f"Machine {machine.name}", remedies=(check,))


def _settling_finding(machine: Machine) -> Finding:
    if machine.outdated_kubelet_version:
        text = f"was updated in place to {machine.version}, but its kubelet is still {machine.outdated_kubelet_version}"
    else:
        text = f"was updated in place, and must stay Ready for {format_duration(UPDATE_SETTLE_TIME)}"
    return Finding("in-place", text, subject=f"Machine {machine.name}")


def _missing_node_finding(machine: Machine, poll: Poll) -> Finding:
    delete = commands.kubectl(poll, f"delete {MACHINES} {machine.name}")
    risk = commands.removal_risk(machine)
    quorum = " and etcd has its quorum without it" if risk is Risk.QUORUM else ""
    remedy = Remedy(f"if {machine.name} does not start{quorum}, delete it", delete, risk)
    text = "has no Node, so Cluster API neither updates nor removes it"
    return Finding("in-place", text, subject=f"Machine {machine.name}", remedies=(remedy,))
