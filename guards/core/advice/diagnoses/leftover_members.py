"""Report the etcd member of a deleted control-plane machine that nothing has removed, with the command that does."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.machines.etcd_evidence import is_listed
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll, is_available, timestamp_age
from guards.core.replacements import Replacement
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Step, new_run_remedy

_AUDIT_TIME = timedelta(minutes=1)
"""How long the provider gets to remove the member. While etcd is unhealthy, it tries every ten seconds.

After a longer time, the step would already count as deadlocked.
"""


def leftover_member_findings(poll: Poll, grace: timedelta = _AUDIT_TIME) -> Iterator[Finding]:
    """Yield a finding for each deleted machine whose member has outlived it by `grace`, as far as is known."""
    for record in open_replacements(poll):
        if not record.etcd_member_id or not record.gone_at or timestamp_age(record.gone_at, poll) < grace:
            continue
        pool = find_record_pool(poll, record)
        if is_listed(poll, record.etcd_member_id) or not (pool and pool.etcd_healthy):
            yield _describe(poll, record)


def find_abandoned_member(poll: Poll) -> Finding | None:
    """Return the finding for a member that etcd still lists after the last chance of its automatic removal.

    That is the successor's start: the provider audits once every Machine has a Node, and Talos removes a member of its
    own name when it joins. The successor's hooks finish first.
    """
    for record in open_replacements(poll):
        if not record.etcd_member_id or not record.available_at or record.departures_awaiting_hooks:
            continue
        if timestamp_age(record.available_at, poll) >= _AUDIT_TIME and is_listed(poll, record.etcd_member_id):
            return _describe(poll, record)
    return None


def _describe(poll: Poll, record: Replacement) -> Finding:
    member_id, name = record.etcd_member_id, record.removed_machine_name
    verb = "is still" if is_listed(poll, member_id) else "may still be"
    text = f"the deleted {name} {verb} etcd member {member_id}, which counts towards the quorum and keeps new ones out"

    # The successor may not be a member yet, so the command goes to one of the others.
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    peers = [machine for machine in machines if is_available(machine) and machine.name != record.successor_name]
    if not peers:
        return Finding("etcd-member", text)
    command = commands.talosctl(peers[:1], f"etcd remove-member {member_id}")
    removal = Step(f"remove the member of {name}, with an os:admin talosconfig", command)
    rerun = commands.submit_replacement(poll, name)
    return Finding("etcd-member", text, remedies=(new_run_remedy(rerun, removal, text="finish the replacement"),))
