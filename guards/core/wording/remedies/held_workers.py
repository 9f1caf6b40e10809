"""Tell an operator about the workers that the gate keeps from their MachineHealthCheck.

Such a worker is up to date, so no rollout replaces it. A person must bring it back or give it up.
"""

from collections.abc import Iterator

from guards.core.gate.machines.health_checks import held_workers
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.remedies.replace_runs import removal_remedies
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy

_MAX_NAMED_WORKERS = 2  # which keeps a message within Argo's limit


def held_worker_findings(poll: Poll, *, active: bool = False) -> Iterator[Finding]:
    """Yield the workers that have failed, and that their MachineHealthCheck will not be allowed to delete."""
    failed = [worker for worker in held_workers(poll) if worker.is_remediation_due or worker.is_kubelet_unresponsive]
    return (_finding(poll, worker, active=active) for worker in failed[:_MAX_NAMED_WORKERS])


def rejected_remediation_findings(poll: Poll, *, active: bool = False) -> Iterator[Finding]:
    """Yield only those that Cluster API already tries to delete, so that a reboot pages nobody."""
    due = [worker for worker in held_workers(poll) if worker.is_remediation_due]
    return (_finding(poll, worker, active=active) for worker in due[:_MAX_NAMED_WORKERS])


def _finding(poll: Poll, worker: Machine, *, active: bool) -> Finding:
    bring_back = inspection_remedy(f"bring {worker.name} back", commands.describe_machines(poll, worker))
    delete = Remedy(
        f"once the data of {worker.name} exists elsewhere, delete it",
        commands.delete_machine(poll, worker.name),
        Risk.DATA,
    )
    return Finding(
        "held-worker",
        "is down and may hold the last copy of some data, so the gate keeps its MachineHealthCheck from deleting it",
        subject=f"Machine {worker.name}",
        remedies=(bring_back, *removal_remedies(poll, worker, delete, active=active)),
        key=worker.uid,
    )
