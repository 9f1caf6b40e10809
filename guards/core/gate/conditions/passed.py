"""Keep looking at the last two successors that have passed, because a fault can take minutes to show.

For example, a container lives for a minute on each new Node. w-4 replaces w-1, passes, and its record moves from
`replacements` to `passed`. The container crashes again and again while w-2 is replaced, so the record of w-1 is opened
again. From then on it is an ordinary replacement that waits for its workloads, with the same holds and remedies.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.conditions.checks import ROUTINE_WAIT_KEY
from guards.core.gate.conditions.comparisons import connect_cluster_remedy, latest_reading, latest_regressions
from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.roster import find_record_pool, is_departing
from guards.core.gate.machines.tracking import tracked_records
from guards.core.poll import Poll, is_available
from guards.core.replacements import Replacement, ReplacementRecords
from guards.core.verdict import Wait
from guards.core.workloads import MAX_READING_AGE

WATCHED_SUCCESSORS = 2
"""The newest successor has only just passed when the next permit is due. The one before it has had time to fail."""
WATCH_AFTER_ROLLOUT = timedelta(days=1)
"""How long the last successors of a finished rollout can hold another one. A later fault has some other cause."""


def passed_records(poll: Poll) -> list[Replacement]:
    """Return the stored closed records whose successors are still the machines that passed."""
    if not poll.parameters.compares_workloads:
        return []
    started = [record for record in tracked_records(poll).replacements if record.removal_started_at]
    in_replacement = {name for record in started for name in (record.name, record.successor_name)}

    records = []
    for record in gate_of(poll.snapshot).records.passed:
        successor = find_successor(poll, record)
        if successor is None or is_departing(successor) or successor.name in in_replacement:
            continue
        if record.watched_until is None or poll.snapshot.server_time < record.watched_until:
            records.append(record)
    return records


def watched_records(poll: Poll) -> list[Replacement]:
    """Return the closed records whose workloads are read. A machine that is down is left to the rules for repairs."""
    if poll.parameters.repair:
        return []
    available_names = {machine.name for machine in poll.snapshot.machines if is_available(machine)}
    return [record for record in passed_records(poll) if record.successor_name in available_names]


def with_passed_records(poll: Poll, records: ReplacementRecords, closed: Iterable[Replacement]) -> ReplacementRecords:
    """Return the open `records` together with the last closed ones, and open those again whose successors are broken.

    `closed` are the replacements that have become complete at this poll.
    """
    now = poll.snapshot.server_time
    open_names = {record.name for record in records.replacements}
    reopened = []
    passed = []
    for record in passed_records(poll):
        reading = latest_reading(poll, record)
        # A successor with a permit has a record of its own until that permit is revoked.
        if reading and reading.keeps_failing and record.successor_name not in open_names:
            reopened.append(replace(record, wait_message=f"the workloads of {record.successor_name} (failing)"))
        else:
            passed.append(record)

    for record in closed:
        if record.passed_at and record.workload_baseline:
            passed.append(record)
        elif reading := latest_reading(poll, record):
            passed.append(replace(record, passed_at=now, restart_counts=reading.restart_counts))

    passed.sort(key=lambda record: (record.passed_at or now, record.name))
    recent = passed[-WATCHED_SUCCESSORS:]
    # With a budget above one, a faster pool would otherwise push out the successors of a slower one.
    for pool in poll.snapshot.pools:
        if any(machine.outdated_reasons for machine in poll.snapshot.machines_in_pool(pool)):
            recent += [record for record in passed if find_record_pool(poll, record) == pool][-WATCHED_SUCCESSORS:]

    is_finished = not open_names and not any(machine.outdated_reasons for machine in poll.snapshot.machines)
    kept = []
    for record in passed:
        if record not in recent and not latest_regressions(poll, record):
            continue
        until = record.watched_until or (now + WATCH_AFTER_ROLLOUT if is_finished else None)
        kept.append(replace(record, has_passed_checks=True, watched_until=until, wait_message=""))
    return replace(records, replacements=(*reopened, *records.replacements), passed=tuple(kept))


def second_look_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield a reason to wait unless the successor of a closed record is known to work now."""
    subject = f"the workloads of {record.successor_name}"
    reading = latest_reading(poll, record)
    if reading and reading.error:
        reason = f"{subject} cannot be read"
        connect = connect_cluster_remedy(poll)
        yield Wait("baseline", reason, detail=reading.error, key=record.successor_name, remedies=(connect,))
    elif reading is None or poll.now - reading.read_at > MAX_READING_AGE:
        yield Wait("baseline", f"{subject} are being read", key=ROUTINE_WAIT_KEY)
    elif reading.regressions:  # it ends with the restart, or else the record is opened again
        yield Wait("workload", reading.regressions[0].text, key=ROUTINE_WAIT_KEY, awaited_description=subject)
