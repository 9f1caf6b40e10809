"""`submit --replace`: say what the replacement of one machine means, and build the run that is bound to that.

The run chooses the means. Cluster API acts on a permit, so the command need not stay. No pod may delete a Machine, so
the person acts on a go-ahead, in `deletion`. The checks here only refuse early what could never work. The run decides
whether and when the machine may go.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.checkpoint import with_history
from guards.core.gate.conditions.means import Means, annotation_remedy, choose_means
from guards.core.gate.conditions.named_machine import describe_successor, other_rebuilds, replace_refusals
from guards.core.gate.conditions.shown import record_shown
from guards.core.gate.machines.last_copies import down_machines_with_data, hosts_keep_disks
from guards.core.model import Machine
from guards.core.observations import Shown, WorkflowState
from guards.core.poll import Poll, is_available
from guards.core.rollout.advance import build_poll
from guards.core.rollout.tracking.lost_quorum import heed_lost_quorum
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.core.wording.host_providers import describe_host_fate
from guards.core.wording.phrases import names_with_verb
from guards.exits import Exit
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.argo.shown import format_shown
from guards.kube.capi.observe import Observer
from guards.kube.lease.lock import LeaseLock
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.messages.sentences import as_sentence
from guards.shared.naming import ATTENDED_UNTIL, SHOWN
from workflows.live.mode import detect_mode
from workflows.submission.backend import ArgoBackend
from workflows.submission.deletion import Deletion
from workflows.submission.workflow import build_submission
from workflows.terminal.problem import CommandError, RunRefused
from workflows.terminal.target import Target

_WORD = "You declare that its data exists elsewhere. Otherwise that data is lost."
_CHECKS = "It goes without a proof of other copies, and even if checks fail. Its successor must pass them."


@dataclass(frozen=True, slots=True)
class Proposal:
    """A replacement that nothing is known to refuse."""

    target: Target
    lines: tuple[str, ...]  # what the operator agrees to
    shown: Shown  # the same for the run
    deletion: Deletion | None = None  # None unless the caller must delete the Machine

    def build_workflow(self) -> Object:
        """Return the run's Workflow, with the promise to wait for its go-ahead if it needs one."""
        body = build_submission(self.target)
        body["metadata"]["annotations"][SHOWN] = format_shown(self.shown)
        if self.deletion:
            body["metadata"]["annotations"][ATTENDED_UNTIL] = self.deletion.attendance_end()
        return body


def propose(client: Client, target: Target) -> Proposal:
    """Return what the run would do. Raise `CommandError` if it would be refused, or if the caller could not delete."""
    missing = _missing_rights_to_delete(client, target)
    poll = _read_first_poll(client, target, can_delete=not missing)
    if refusals := heed_lost_quorum(poll, replace_refusals(poll)):
        raise RunRefused(Result.failed(Exit.REFUSED, *refusals))

    means = choose_means(poll)
    if means is None:
        gone = f"{target.parameters.replace_machine} has been deleted already. The run only finishes its replacement."
        return Proposal(target, (gone, *_describe_word(poll, None)), record_shown(poll))
    if missing and not means.uses_permit:
        error = f"not permitted: {', '.join(missing)}. Next: use the kubeconfig of somebody who may"
        raise CommandError(Exit.FORBIDDEN, "\n".join((error, *_describe_annotations(poll, means))))

    if "scope" not in target.arguments:  # the step of the other scope would have nothing to do
        scope = Scope(means.machine.scope)
        parameters = target.parameters.model_copy(update={"scope": scope})
        target = replace(target, parameters=parameters, arguments=target.arguments | {"scope": scope.value})
    deletion = None if means.uses_permit else Deletion(client, target, means.machine)
    return Proposal(target, tuple(_describe(poll, means)), record_shown(poll), deletion)


def propose_unseen(server: ArgoBackend, target: Target) -> Proposal:
    """Return what is known without the Kubernetes API, through which alone a Machine can be read or deleted."""
    name = target.parameters.replace_machine
    lines = [
        f"Machine {name} will be deleted, which can wipe its disks, if it is outdated or surplus and Cluster API takes "
        "it next. Its successor gets the present spec of its pool. After a scale-down, it gets none.",
        "Otherwise the run ends, because Argo Server cannot delete a Machine. To delete it, or to see its state and "
        "what becomes of its host, pass --context.",
    ]
    if name in target.parameters.repair_machines:
        lines += [_WORD, _CHECKS]
    return Proposal(target, tuple(lines), Shown(at=server.now()))


def _missing_rights_to_delete(client: Client, target: Target) -> list[str]:
    namespace, name = target.parameters.cluster_namespace, target.parameters.replace_machine
    missing = missing_permissions(client, [MACHINE], namespace, ["get", "delete"], name)
    return missing + missing_permissions(client, [WORKFLOW], target.namespace, ["get", "patch"])


def _read_first_poll(client: Client, target: Target, *, can_delete: bool) -> Poll:
    parameters = detect_mode(client, target.namespace, target.parameters).resolve_parameters(
        target.parameters, target.arguments
    )
    snapshot = Observer(client, client, parameters).poll()
    lease_state, _ = LeaseLock(client, client, parameters).read_without_acquiring()
    run_state = RunState(started_at=snapshot.taken_at, workflow=WorkflowState(is_unattended=not can_delete))
    parameters = parameters.model_copy(update={"workflow_namespace": target.namespace})
    return build_poll(with_history(run_state, lease_state), snapshot, parameters)


def _describe(poll: Poll, means: Means) -> Iterator[str]:
    machine = means.machine
    node = f"Node {machine.node_name}" if machine.node_name else "no Node"
    state = "available" if is_available(machine) else "not available"
    yield f"Machine {machine.name} of {machine.pool} ({node}, {state}) will be deleted, which can wipe its disks."
    yield as_sentence(describe_successor(poll))
    yield from _describe_annotations(poll, means)
    yield from _describe_word(poll, machine)
    yield from describe_host_fate(poll, machine)
    when = "the run allows it" if poll.parameters.repair_machines else "the run's checks and hooks have passed"
    if means.uses_permit:
        yield f"Cluster API deletes it once {when}, even if you interrupt this command."
    else:
        yield f"This command deletes it once {when}, so keep it running until then."
    yield "It stays if another machine fails or leaves before that, or if its successor's spec changes."


def _describe_annotations(poll: Poll, means: Means) -> Iterator[str]:
    if remedy := annotation_remedy(poll, means):
        yield f"Instead, {remedy.steps[0].text}, and then repeat this command:"
        yield from (f"  {action}" for action in remedy.actions)


def _describe_word(poll: Poll, machine: Machine | None) -> Iterator[str]:
    """Say what `--data-exists-elsewhere` gives up. `machine` is None once it is being deleted."""
    if not poll.parameters.repair_machines:
        if hosts_keep_disks(poll):
            yield "The run waits for the copies on its kept disks. If one is new or gone, add --data-exists-elsewhere."
        return
    yield _WORD
    if machine:
        yield _CHECKS
        if others := [other for other in down_machines_with_data(poll) if other is not machine]:
            yield f"{names_with_verb(others)} down too, so do not count on a copy there."
        if machine.scope is Scope.WORKERS and not is_available(machine) and (records := other_rebuilds(poll, machine)):
            yield f"If it stays down, it goes although {records[0]} is open, whose copies may still be missing."
    if hosts_keep_disks(poll):
        yield "Copies on its kept disks that do not come back are discarded."
