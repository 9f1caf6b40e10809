"""Record what `submit --replace` shows, and refuse its run once the cluster differs. Consent covers nothing else.

The consent *lapses* if the Machine's UID or its successor's spec changes, or if another machine fails or leaves. A
record shows that without a clock. For a run that has none, the objects' timestamps are compared with `asked_at`.
"""

from collections.abc import Iterator, Mapping

from guards.core.gate.conditions.means import Means, choose_means
from guards.core.gate.machines.consent import Seen, has_node_changed, is_later, key_of, state_of
from guards.core.gate.machines.named import is_on_delete
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine
from guards.core.observations import Shown
from guards.core.poll import Poll, is_ready, is_state_unknown
from guards.core.request_record import fingerprint
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy, new_run_remedy
from guards.shared.values import Ready


def record_shown(poll: Poll) -> Shown:
    """Return what a person agrees to who is asked about this poll."""
    means = choose_means(poll)
    return Shown(
        at=poll.snapshot.server_time,
        uid=means.machine.uid if means else "",
        successor_spec=_successor_spec(poll, means) if means else "",
        states={key_of(machine): state_of(machine) for machine in poll.snapshot.machines},
    )


def lapse_refusals(poll: Poll, means: Means) -> Iterator[Finding]:
    """Yield each way in which the cluster is no longer what the person has agreed to."""
    if means.uses_permit and means.removal is None:
        return  # the permit has been used, so the run must see the replacement through
    machine, shown = means.machine, poll.run_state.workflow.shown
    if shown and shown.states is not None:
        is_another = machine.uid != shown.uid
        has_other_spec = _successor_spec(poll, means) != shown.successor_spec
        failed, departure = _failed(poll, machine, shown.states), _departure(poll, machine, shown.states)
    else:
        is_another = is_later(poll, machine.created_at)
        has_other_spec = _has_later_commit(poll, means)
        failed, departure = _failed_later(poll, machine), _later_departure(poll, machine)

    if is_another:
        yield _refusal(f"{machine.name} has got a new UID", commands.inspect_machines_remedy(poll))
        return
    look_again = inspection_remedy(f"see what is safe now for {machine.name}", commands.cli(poll, "explain"))
    if failed:
        yield _refusal(f"{join_machine_names(failed)} failed", look_again, commands.repair_remedy(poll, failed[0]))
    elif departure:
        yield _refusal(departure, look_again)
    elif has_other_spec:
        loss = Risk.DATA if poll.parameters.repair_machines else Risk.NOTHING
        text = f"read what it gets now, and replace {machine.name}"
        again = new_run_remedy(commands.submit_named_machines(poll), text=text, loss=loss)
        yield _refusal(f"the spec for the successor of {machine.name} has changed", again)


def _refusal(change: str, *remedies: Remedy) -> Finding:
    return Finding("replace", f"{change} after this replacement had been asked for", remedies=remedies)


def _others(poll: Poll, named: Machine) -> Iterator[Machine]:
    return (machine for machine in poll.snapshot.machines if machine is not named)


def _gets_pools_spec(means: Means) -> bool:
    """Return whether a commit reaches the successor. After a worker's delete, its own MachineSet creates that."""
    return means.uses_permit or means.pool.scope is Scope.CONTROL_PLANE or is_on_delete(means.pool)


def _has_been_ready(machine: Machine) -> bool:
    return not machine.was_node_never_ready


# With a record


def _successor_spec(poll: Poll, means: Means) -> str:
    """Return a fingerprint of what the successor is made from. Empty if there is none."""
    pool, topology = means.pool, poll.snapshot.cluster.topology
    if not means.has_successor:
        return ""
    if not _gets_pools_spec(means):
        return fingerprint(means.machine.machine_set_uid)
    # A ClusterClass can hand its version to the pool at any time.
    return fingerprint(pool.version, topology.version if topology else "", *pool.spec_parts.values())


def _failed(poll: Poll, named: Machine, states: Mapping[str, str]) -> list[Machine]:
    """Return the machines that were shown as Ready and have not stayed so, and those whose Node has failed since."""

    def has_failed(machine: Machine) -> bool:
        if state_of(machine)[0] in (Seen.UNKNOWN, Seen.LEAVING):
            return False  # the holds wait for an unknown state
        if states.get(key_of(machine), "").startswith(Seen.READY):
            return not is_ready(machine) or has_node_changed(poll, machine)
        is_node_down = machine.node_ready_status is not Ready.TRUE and _has_been_ready(machine)
        return is_node_down and has_node_changed(poll, machine)

    return list(filter(has_failed, _others(poll, named)))


def _departure(poll: Poll, named: Machine, states: Mapping[str, str]) -> str:
    """Say which machine has left that was not shown as leaving. Empty if none has."""
    staying = {key for key, state in states.items() if not state.startswith(Seen.LEAVING)}
    leaving = [machine for machine in _others(poll, named) if state_of(machine).startswith(Seen.LEAVING)]
    if unforeseen := [machine for machine in leaving if key_of(machine) in staying or key_of(machine) not in states]:
        return f"{join_machine_names(unforeseen)} left"
    return "another machine left" if staying - set(map(key_of, poll.snapshot.machines)) else ""


# Without a record


def _has_later_commit(poll: Poll, means: Means) -> bool:
    pool = means.pool
    pin = poll.run_state.pinned_pools.get(pool.uid)
    has_changed = is_later(poll, pool.spec_changed_at) or (pin is not None and pin.generation != pool.generation)
    return has_changed and _gets_pools_spec(means)


def _failed_later(poll: Poll, named: Machine) -> list[Machine]:
    down = (each for each in _others(poll, named) if not (is_ready(each) or is_state_unknown(each)))
    return [each for each in down if _has_been_ready(each) and not each.deleting_since and has_node_changed(poll, each)]


def _later_departure(poll: Poll, named: Machine) -> str:
    """Say which machine has left. While the run was queued, that has left no trace but a successor."""
    if leaving := [machine for machine in _others(poll, named) if is_later(poll, machine.deleting_since)]:
        return f"{join_machine_names(leaving)} left"
    records = tracked_records(poll).replacements
    expected = {record.successor_name for record in records if not is_later(poll, record.removal_started_at)}
    new = [each for each in _others(poll, named) if is_later(poll, each.created_at) and each.name not in expected]
    unseen = [machine for machine in new if machine.created_at <= poll.run_started_at]
    return f"{join_machine_names(unseen)} may have replaced another machine" if unseen else ""
