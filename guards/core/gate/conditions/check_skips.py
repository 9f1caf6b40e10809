"""Decide whether the repair of a broken machine may skip a failing health check.

A broken machine often makes a check fail until it is replaced. `skipForRepair` allows the replacement if that machine
is the only explanation: the check passed until the machine failed, and nothing else is missing.

Suppose that Ceph passes until w-1 dies at 10:00, and fails from then on. Replacing w-1 is the cure, so the check may be
skipped. If Ceph has been failing since 09:00, something else is wrong, and wiping w-1 could lose data.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.roster import is_in_service
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine, Ready
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.core.wording import names_with_verb
from guards.shared.check_specs import Check

SILENT_FAULT_DELAY = timedelta(seconds=90)
"""How long Kubernetes may take to mark a Node as not Ready if its kubelet stops responding.

During this time, a health check may already fail while the Node still looks Ready.
"""
REPORTED_FAULT_DELAY = timedelta(seconds=15)
"""How long Kubernetes may take to mark a Node as not Ready if its kubelet reports the fault itself."""


def reasons_not_to_skip(poll: Poll, check: Check, broken: Machine) -> Iterator[str]:
    """Yield the reasons why this failing health check cannot be skipped in order to replace a broken machine."""
    if not check.skip_for_repair:
        yield "the check does not set skipForRepair"

    passed_until = _last_pass_at_failure(poll, check, broken)
    stable_for = timedelta(seconds=check.stable_seconds)
    if passed_until is None:
        yield f"this run did not see the check passing at the time when {broken.name} failed"
    elif any(passed_until < gone_at + stable_for for gone_at in _predecessor_wipe_times(poll, broken)):
        yield f"the check did not pass for stableFor after the wipe or update that led to {broken.name}"
    yield from describe_other_outages(poll, broken)


def _last_pass_at_failure(poll: Poll, check: Check, broken: Machine) -> datetime | None:
    """Return when the check last passed, or None unless it was passing when the machine failed."""
    period = poll.run_state.check_passing_periods.get(check.key)
    failed_at = broken.node_ready_since
    if period is None or failed_at is None:
        return None
    first_pass, last_pass = period
    detection_delay = SILENT_FAULT_DELAY if broken.node_ready_status is Ready.UNKNOWN else REPORTED_FAULT_DELAY
    if first_pass <= failed_at <= last_pass + detection_delay:
        return last_pass
    return None


def _predecessor_wipe_times(poll: Poll, successor: Machine) -> Iterator[datetime]:
    """Yield when the machine that `successor` replaces was gone. A check may be slow to notice that."""
    for record in tracked_records(poll).replacements:
        if record.successor_name == successor.name and record.gone_at:
            yield record.gone_at


def describe_other_outages(poll: Poll, excluded: Machine) -> Iterator[str]:
    """Describe the unavailable machines other than `excluded`, and each pool that lacks a machine."""
    down = []
    for machine in poll.snapshot.machines:
        if machine is excluded or never_had_a_node(machine):
            continue
        if not is_in_service(machine, poll):
            down.append(machine)
    if down:
        yield f"{names_with_verb(down)} not available"

    for pool in poll.snapshot.pools:
        joined = [machine for machine in poll.snapshot.machines_in_pool(pool) if not never_had_a_node(machine)]
        if len(joined) < pool.replicas:
            yield f"{pool} lacks a machine"


def record_check_passes(poll: Poll) -> RunState:
    """Record the latest period in which each check with `skipForRepair` passed without interruption."""
    clock_offset = poll.snapshot.server_clock_offset
    periods = dict(poll.run_state.check_passing_periods)
    for check, reading in poll.snapshot.check_readings.items():
        if check.skip_for_repair and reading.last_passing_period:
            first_pass, last_pass = reading.last_passing_period
            periods[check.key] = (first_pass + clock_offset, last_pass + clock_offset)
    return replace(poll.run_state, check_passing_periods=periods)
