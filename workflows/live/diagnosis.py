"""Diagnose a cluster: the findings that `status`, `watch`, `explain` and `plan` print, and the ways out of them.

Each subject has one source. The *obstacles*, for which a run fails or is refused, are evaluated first. The sources that
could name the same cause get them as an argument, and add only what those lack: the machines that are down, and what
the last run has stored.

Several findings can have one way out. So a screen lists the causes, and then `ways_out` once for all of them.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from guards.core.advice.remedies.other_runs import findings_with_start
from guards.core.request_record import Ending
from guards.core.requests.next_start import predict_start
from guards.core.rollout.tracking.lost_quorum import heed_lost_quorum
from guards.core.verdict import Finding, collect_remedies, sort_by_severity
from guards.shared.messages.remedies import Purpose, Remedy, Start, sort_by_risk
from workflows.live.last_failure import has_just_failed
from workflows.live.named_machine import with_unfinished_replacement
from workflows.live.notices import gate, holds, machines, remarks, runs
from workflows.live.notices.certificates import certificate_notices
from workflows.live.notices.failures import failed_run_notices
from workflows.live.notices.idle import pending_work_notices
from workflows.live.notices.obstacles import Obstacles, find_obstacles
from workflows.live.notices.retries import unfinished_revert_notices
from workflows.live.notices.run_limits import run_limit_notices
from workflows.live.notices.stopped import stop_notices
from workflows.live.notices.suspended import argo_suspension_notices
from workflows.live.situation import Situation


def diagnose(
    situation: Situation, missing_copies: Iterable[Finding] = (), others: Iterable[Finding] = ()
) -> tuple[Finding, ...]:
    """Return the cluster's findings, the worst first.

    The caller supplies those that take further requests. Only a lost quorum precedes `missing_copies` of some data.
    """
    situation = with_unfinished_replacement(situation)
    causes = find_causes(situation, find_obstacles(situation), run_limit_notices(situation))
    return worst_first(situation, with_usable_remedies(situation, (*missing_copies, *causes, *others)))


def worst_first(situation: Situation, findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return all that a command has found, in its final order. A lost quorum leads, and overrules other advice."""
    return sort_by_severity(heed_lost_quorum(situation.poll, findings))


def find_causes(situation: Situation, obstacles: Obstacles, run_limits: Iterable[Finding]) -> Iterator[Finding]:
    """Ask every source. `plan` previews a run of its own, and passes the `obstacles` and the `run_limits` of that.

    Findings of the same level keep this order, and `explain` leads with the first.
    """
    yield from gate.gate_health_notices(situation)
    yield from machines.held_worker_notices(situation)
    yield from obstacles.violations
    yield from gate.abandoned_permit_notices(situation)
    yield from remarks.unreachable_cluster_notices(situation)
    yield from argo_suspension_notices(situation)
    yield from machines.deletion_notices(situation)
    yield from holds.deadlock_notices(situation)
    yield from machines.paused_pool_notices(situation)
    yield from obstacles.refusals
    yield from unfinished_revert_notices(situation)
    yield from failed_run_notices(situation, obstacles.rules)
    yield from stop_notices(situation)
    yield from runs.failed_step_notices(situation)
    yield from runs.unmonitored_rollout_notices(situation)
    yield from machines.last_copy_notices(situation)
    yield from machines.late_machine_notices(situation, obstacles.machine_names)
    yield from machines.unhealthy_control_plane_notices(situation)
    yield from machines.blocked_pool_notices(situation)
    yield from runs.pending_pod_notices(situation)
    yield from holds.gate_state_notices(situation, obstacles.refusals)
    yield from pending_work_notices(situation)
    yield from certificate_notices(situation)
    yield from run_limits
    yield from runs.replace_run_notices(situation)
    yield from runs.queue_notices(situation)
    yield from remarks.missing_data_notices(situation)
    yield from remarks.open_remediation_notices(situation)
    yield from remarks.run_log_notices(situation)


def with_usable_remedies(situation: Situation, findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Say how each advised run starts. Drop the advice to ask for this diagnosis, or to repeat what has just failed."""
    usable = []
    for finding in findings:
        remedies = [remedy for remedy in finding.remedies if remedy.purpose is not Purpose.EXPLAIN]
        remedies = [remedy for remedy in remedies if not has_just_failed(situation, remedy)]
        usable.append(replace(finding, remedies=tuple(remedies)))
    has_run = any(remedy.start for remedy in collect_remedies(usable))
    return findings_with_start(situation.poll, _predict_start(situation) if has_run else Start.UNKNOWN, usable)


def _predict_start(situation: Situation) -> Start:
    poll, run = situation.poll, situation.active_run
    if run is None:
        return predict_start(poll, situation.request_record, situation.lease_state, situation.start_facts)
    if poll.snapshot.cluster.hold_annotation is None or run.is_stopping:
        return Start.UNKNOWN  # that depends on how the run ends
    return predict_start(poll, situation.request_record, situation.lease_state, situation.start_facts, Ending.HOLD)


def ways_out(findings: Sequence[Finding]) -> tuple[Remedy, ...]:
    """Return the set of what an operator can do about the findings, the safest first.

    A way out is identified by what the operator types. If two findings disagree on what it can lose, the worse holds.
    """
    remedies = collect_remedies(findings)
    runs_by_themselves = [remedy for remedy in remedies if remedy.only_starts_a_run and not remedy.finishes_a_revert]

    ways: dict[object, Remedy] = {}
    for remedy in remedies:
        if remedy.purpose is Purpose.RERUN and remedy in runs_by_themselves[1:] and not remedy.is_last_resort:
            continue  # a cluster has one next run
        known = ways.setdefault(_typed(remedy), remedy)
        if known.loss is not remedy.loss and not known.finishes_a_revert:
            ways[_typed(remedy)] = remedy  # the riskier ones come later
    # Whatever else is wrong is put right before a stopped rollout continues.
    return sort_by_risk(sorted(ways.values(), key=lambda remedy: remedy.purpose is Purpose.CONTINUE))


def _typed(remedy: Remedy) -> object:
    """Return a remedy's commands, or the text of a step without one. Flags that change no run do not count."""
    steps: list[object] = [step.action or step.text for step in remedy.steps]
    if remedy.run and remedy.last_step.action:
        run = replace(remedy.run, namespace="", acknowledge=False, watch=False)
        # After a fix, any ordinary run is the same way out, however a rule has scoped it.
        steps[-1] = replace(run, scope="", pools=()) if remedy.first and remedy.start else run
    return tuple(steps)
