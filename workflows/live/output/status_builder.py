"""Fill in the document of `status` from a `Situation`. `runs` and `report` use the part that describes one run.

`snapshot.gate` is the cluster's RolloutPermit. If there is one, pools and machines are listed in rollout order.

A run's message appears in three lengths: `sentence` is all of it, `reason` lacks the commands that pause the rollout,
and `gist` fits a screen.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.advice.reports.certificates import find_held_rotation
from guards.core.gate.conditions.maintenance import machines_in_maintenance
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.order import outdated_in_deletion_order, pools_in_order
from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll, is_available, max_unavailable_in
from guards.core.rollout.tracking.completion import describe_machine_wait
from guards.core.stops.pools import is_all_work_stopped
from guards.core.verdict import Finding, Result
from guards.kube.fields import get_label
from guards.probes.bare_metal.hosts import INVENTORY_READERS
from guards.shared.admission import SCALE_DOWN_STEP_LABEL
from guards.shared.messages import sentences
from guards.shared.messages.text import printable
from guards.shared.values import Ready
from guards.shared.versions import scan_version
from workflows.live.diagnosis import diagnose
from workflows.live.next_run import cli_command
from workflows.live.output.document import MachineStatus, PoolStatus, RunStatus, Safeguards, Status, TimeLeft
from workflows.live.output.gate_status import build_gate_status
from workflows.live.progress import (
    STEADY_PHASES,
    Delay,
    classify_delay,
    estimate_time_left,
    machine_phase,
    phase_started_at,
    typical_phase_duration,
)
from workflows.live.replacements import describe_machine_state
from workflows.live.run import Run
from workflows.live.situation import LeaseHolder, Situation
from workflows.safeguards import find_disabled_safeguards

_MAX_SUMMARY_LENGTH = 300  # of a run's status message in `status` and `runs`


def build_status(situation: Situation, volume_notices: Iterable[Finding] = ()) -> Status:
    """Build the status of one poll. `volume_notices` come from the caller, because they take extra API requests."""
    snapshot = situation.poll.snapshot
    old_versions, target_versions = _old_and_target_versions(snapshot)

    run_status = None
    if situation.run:
        run_status = build_run_status(situation.run, situation.run_namespace, situation.lease_holder)

    pools = pools_in_order(situation.poll) if snapshot.gate else snapshot.pools
    certificate_rotation = find_held_rotation(situation.poll)
    return Status(
        cluster=snapshot.cluster.name,
        namespace=snapshot.cluster.namespace,
        looked_at=snapshot.server_time,
        version_from=old_versions,
        version_to=target_versions,
        left=build_time_left(situation),
        run=run_status,
        pools=tuple(_pool_status(situation, pool) for pool in pools),
        machines=tuple(_machine_status(situation, machine) for machine in _sorted_machines(situation.poll)),
        insights=diagnose(situation, others=volume_notices),
        safeguards=_summarize_safeguards(situation),
        gate=build_gate_status(situation, situation.poll_with_run_scope),
        certificates_expire_at=certificate_rotation.expires_at if certificate_rotation else None,
        explain=cli_command("explain", situation),
    )


def _old_and_target_versions(snapshot: Snapshot) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the versions that the rollout leaves and goes to. Without one, the current versions are the targets."""
    outdated_pools = [pool for pool in snapshot.pools if is_outdated(snapshot, pool)]
    target_pools = outdated_pools or snapshot.pools
    target_versions = sort_versions(pool.version for pool in target_pools)
    running_versions: list[str] = []
    for pool in outdated_pools:
        running_versions += [machine.version for machine in snapshot.machines_in_pool(pool)]
    old_versions = [version for version in sort_versions(running_versions) if version not in target_versions]
    return tuple(old_versions), target_versions


def _sorted_machines(poll: Poll) -> Iterable[Machine]:
    """Return the machines. With the gate, the outdated ones come last, in the order in which they will be replaced."""
    outdated: list[Machine] = []
    if poll.snapshot.gate:
        for pool in pools_in_order(poll):
            outdated += outdated_in_deletion_order(poll.snapshot, pool)
    positions = {machine.uid: position for position, machine in enumerate(outdated)}
    return sorted(poll.machines, key=lambda machine: positions.get(machine.uid, -1))  # the others come first


def sort_versions(versions: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct, non-empty versions, oldest first."""
    return tuple(sorted({version for version in versions if version}, key=scan_version))


def _pool_status(situation: Situation, pool: Pool) -> PoolStatus:
    machines = situation.poll.snapshot.machines_in_pool(pool)
    up_to_date_count = sum(not machine.outdated_reasons and machine.deleting_since is None for machine in machines)
    available_count = sum(is_available(machine) for machine in machines)
    return PoolStatus(
        kind=pool.kind,
        name=pool.name,
        scope=pool.scope,
        replicas=pool.replicas,
        ready=sum(machine.ready_status is Ready.TRUE for machine in machines),
        updated=up_to_date_count - pool.manual_delete_count,  # with the OnDelete strategy, these await deletion by hand
        deleting=sum(machine.deleting_since is not None for machine in machines),
        down=max(0, pool.replicas - available_count),
        allowed=max_unavailable_in(situation.poll, pool.scope),
    )


def build_time_left(situation: Situation) -> TimeLeft | None:
    """Return None if nothing is left, a stop holds all of it, or there is no estimate."""
    if situation.active_run is None and is_all_work_stopped(situation.poll, situation.request_record):
        return None
    estimate = estimate_time_left(situation.poll, situation.pool_timings)
    if estimate is None:
        return None
    return TimeLeft(
        seconds=int(estimate.remaining.total_seconds()), machines=estimate.sample_size, source=estimate.source
    )


def _machine_status(situation: Situation, machine: Machine) -> MachineStatus:
    poll = situation.poll
    typical_duration = typical_phase_duration(situation.pool_timings, machine)
    current_phase = machine_phase(machine)
    is_in_maintenance = poll.parameters.enforce and machines_in_maintenance([machine])
    delay = Delay.NONE
    if not is_in_maintenance:
        delay = classify_delay(machine, poll, typical_duration)
    return MachineStatus(
        name=machine.name,
        pool=machine.pool,
        version=machine.version,
        phase=current_phase,
        state=describe_machine_state(situation, machine),
        since=phase_started_at(machine),
        usual_seconds=int(typical_duration.total_seconds()) if typical_duration else None,
        delay=delay,
        waits_for="" if current_phase in STEADY_PHASES else describe_machine_wait(machine),
        draining=machine.teardown is not None and machine.teardown.reason == "DrainingNode",
    )


def _summarize_safeguards(situation: Situation) -> Safeguards | None:
    """Return the safeguards that are off and the storage entries, or None if the WorkflowTemplate is unreadable."""
    installed = situation.mode.installed_parameters
    if installed is None:
        return None

    # `protect` is read from a label that it puts on the RolloutPermit. Without one, it is unknown.
    snapshot = situation.poll.snapshot
    permit = dict(gate_of(snapshot).raw_object)
    disabled_keys = find_disabled_safeguards(
        installed,
        is_protected=not permit or get_label(permit, SCALE_DOWN_STEP_LABEL) is not None,
        tries_hooks=situation.mode.has_hook_trials,
        can_check_hosts=any(pool.infrastructure_provider in INVENTORY_READERS for pool in snapshot.pools),
    )
    storage = (f"{entry.kind} (disks {entry.disks})" for entry in installed.storage)
    return Safeguards(off=disabled_keys, storage=tuple(storage))


def build_run_status(run: Run, namespace: str, lease_holder: LeaseHolder | None = None) -> RunStatus:
    result = run.result
    looked_at = None
    if lease_holder and lease_holder.matches_run(run):
        looked_at = lease_holder.renewed_at

    if result:
        sentence = result.text
        reason = result.reason
        gist = summarize_result(result)
    else:
        sentence = reason = run.blocked_reason
        gist = printable(run.blocked_reason, _MAX_SUMMARY_LENGTH)

    return RunStatus(
        name=run.name,
        namespace=namespace,
        scope=run.scope,
        pools=run.pool_names,
        replaces=run.named_machine,
        by_change=bool(run.trigger_generation),  # only a triggered run records the control plane's generation
        creator=run.submitted_by,
        phase=run.phase,
        step=run.current_step_name,
        created_at=run.created_at,
        began_at=run.started_at,
        ended_at=run.ended_at,
        looked_at=looked_at,
        exit=int(result.exit) if result else None,
        replaced=run.replaced_count,
        updated=run.updated_in_place_count,
        sentence=sentence,
        reason=reason,
        commands=result.commands if result else (),
        suspended_for=run.suspended_for,
        origin=run.origin,
        is_stopped=result is not None and result.is_stop,
        is_stopping=run.is_active and run.is_stopping,
        gist=gist,
    )


def summarize_result(result: Result) -> str:
    """Shorten a run's status message. A long one loses its advice, which `explain` shows."""
    # The message of a stop lists the steps that were left undone. They may have been done since, so they are omitted.
    if result.is_stop:
        summary = sentences.format_failure([cause.brief for cause in result.causes])
    elif len(result.reason) > _MAX_SUMMARY_LENGTH and result.causes:
        causes = [replace(cause, remedies=()) for cause in result.causes]
        summary = sentences.format_failure(causes, result.label)
    else:
        summary = result.reason
    return printable(summary, _MAX_SUMMARY_LENGTH)
