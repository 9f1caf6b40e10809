"""Keep the replacement of a control-plane machine that a person has deleted open until its etcd member is gone.

Sidero Labs' provider removes that member only in an audit after the Machine is gone, and the community provider gives
up after two minutes. The leftover member still counts towards the quorum, and etcd admits no new member beside it.

The record stores the member's ID from before the delete, because the successor may get the same name and address.
"""

from dataclasses import replace

from guards.core.gate.machines.etcd_evidence import has_only_answering_members, is_listed, member_id_of
from guards.core.gate.machines.named import uses_permit
from guards.core.gate.machines.roster import find_record_pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Scope


def with_etcd_member(poll: Poll, record: Replacement) -> Replacement:
    """Return the record with the ID of the named machine's member, from when it is known until etcd has dropped it."""
    if record.gone_at and record.etcd_member_id and is_listed(poll, record.etcd_member_id) is False:
        return replace(record, etcd_member_id="")
    if not _removes_named_member(poll, record):
        return record
    for machine in poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE):
        if machine.name == poll.parameters.replace_machine:
            return replace(record, etcd_member_id=member_id_of(poll, machine) or record.etcd_member_id)
    return record


def awaits_member_removal(poll: Poll, record: Replacement) -> bool:
    """Return whether it is unproven that the member of the record's machine is gone. Its successor must be up."""
    if not record.etcd_member_id and not _removes_named_member(poll, record):
        return False
    if poll.snapshot.etcd_answers:
        return bool(record.etcd_member_id) or not has_only_answering_members(poll)

    # Only `--replace` on Talos asks etcd. A Talos provider calls etcd healthy only with as many members as Machines, so
    # a successor of the same name does not mislead it. The delete and the successor have both made it look again.
    pool = find_record_pool(poll, record)
    return pool is None or not pool.etcd_healthy


def _removes_named_member(poll: Poll, record: Replacement) -> bool:
    leaving_name = record.removed_machine_name if record.removal_started_at else record.name
    named = poll.parameters.replace_machine
    return record.scope is Scope.CONTROL_PLANE and bool(named) and leaving_name == named and not uses_permit(poll)
