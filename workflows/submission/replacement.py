"""`submit --replace`: check that one machine can be replaced, say what that means, and submit its run.

No pod may delete a Machine, so the person who submits the run does it, in `deletion`. The checks here only refuse early
what could never work. The run decides whether and when the machine may go.
"""

from dataclasses import dataclass, replace

from guards.core.checkpoint import with_history
from guards.core.gate.conditions.named_machine import describe_successor, replace_refusals, replacements_in_the_way
from guards.core.model import Machine
from guards.core.poll import Poll, is_available
from guards.core.rollout.advance import build_poll
from guards.core.rollout.tracking.lost_quorum import heed_lost_quorum
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.capi.observe import Observer
from guards.kube.lease.lock import LeaseLock
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.messages.sentences import as_sentence
from guards.shared.naming import ATTENDED_UNTIL
from workflows.live.mode import detect_mode
from workflows.submission.backend import ArgoBackend
from workflows.submission.deletion import attendance_end
from workflows.submission.workflow import build_submission
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target


@dataclass(frozen=True, slots=True)
class Proposal:
    """A replacement that nothing is known to refuse."""

    target: Target
    machine: Machine | None  # None if it is being deleted or gone, so that the run only finishes its replacement
    lines: tuple[str, ...]  # what the operator agrees to
    copy_holders: tuple[Machine, ...] = ()  # with `--machine`, the other machines on which its data may exist


def require_kubernetes_api(backend: ArgoBackend) -> Client:
    """Return the backend, or raise `CommandError` if it cannot delete a Machine."""
    if isinstance(backend, Client):
        return backend
    cause = "--replace deletes the Machine with your credentials, which Argo Server cannot do"
    raise CommandError(Exit.USAGE, f"{cause}. Next: pass --context")


def propose(client: Client, target: Target) -> Proposal:
    """Return what the run would do. Raise `CommandError` if it would be refused, or if the caller could not delete."""
    poll = _read_first_poll(client, target)
    if refusals := heed_lost_quorum(poll, replace_refusals(poll)):
        raise CommandError(Exit.REFUSED, Result.failed(Exit.REFUSED, *refusals).sentence)

    name = target.parameters.replace_machine
    machine = poll.snapshot.find_machine(name)
    if machine is None or machine.deleting_since:
        return Proposal(target, None, (f"{name} has been deleted already. The run only finishes its replacement.",))

    _require_permissions(client, target)
    if "scope" not in target.arguments:  # the step of the other scope would have nothing to do
        scope = Scope(machine.scope)
        parameters = target.parameters.model_copy(update={"scope": scope})
        target = replace(target, parameters=parameters, arguments=target.arguments | {"scope": scope.value})
    others = (each for each in poll.snapshot.machines if each is not machine and not each.deleting_since)
    copy_holders = tuple(others) if name in target.parameters.repair_machines else ()
    return Proposal(target, machine, _describe(poll, machine), copy_holders)


def build_attended_submission(client: Client, target: Target) -> Object:
    """Return the run's Workflow, with the promise that somebody waits for its go-ahead."""
    body = build_submission(target)
    body["metadata"]["annotations"][ATTENDED_UNTIL] = attendance_end(client)
    return body


def _read_first_poll(client: Client, target: Target) -> Poll:
    parameters = detect_mode(client, target.namespace, target.parameters).resolve_parameters(
        target.parameters, target.arguments
    )
    snapshot = Observer(client, client, parameters).poll()
    lease_state, _ = LeaseLock(client, client, parameters).read_without_acquiring()
    run_state = with_history(RunState(started_at=snapshot.taken_at), lease_state)
    return build_poll(run_state, snapshot, parameters.model_copy(update={"workflow_namespace": target.namespace}))


def _require_permissions(client: Client, target: Target) -> None:
    namespace, name = target.parameters.cluster_namespace, target.parameters.replace_machine
    missing = missing_permissions(client, [MACHINE], namespace, ["get", "delete"], name)
    missing += missing_permissions(client, [WORKFLOW], target.namespace, ["get", "patch"])
    if missing:
        advice = "use the kubeconfig of somebody who may"
        raise CommandError(Exit.FORBIDDEN, f"not permitted: {', '.join(missing)}. Next: {advice}")


def _describe(poll: Poll, machine: Machine) -> tuple[str, ...]:
    node = f"Node {machine.node_name}" if machine.node_name else "no Node"
    state = "available" if is_available(machine) else "not available"
    lines = [
        f"Machine {machine.name} of {machine.pool} ({node}, {state}) will be deleted, which can wipe its disks.",
        as_sentence(describe_successor(poll)),
    ]
    if machine.name in poll.parameters.repair_machines:
        lines.append("You declare that its data exists elsewhere. Otherwise that data is lost.")
        if not is_available(machine) and (records := replacements_in_the_way(poll, machine)):
            lines.append(f"If it stays down, it goes although {records[0]} is open, and even if checks fail.")
        elif not is_available(machine):
            lines.append("If it stays down, it goes even if checks with skipForRepair, or those of its storage, fail.")
    lines.append("This command deletes it once the run's checks and hooks have passed, so keep it running until then.")
    return tuple(lines)
