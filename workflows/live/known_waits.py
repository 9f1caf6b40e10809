"""What each pending removal waits for, as far as the CLI can know.

An active run stores its waits in the Lease. They take precedence, because only the run's pods evaluate the health
checks and the preconditions. For the other removals, the CLI predicts the waits with the rules that a run uses. If such
a rule needs a result that the CLI lacks, the wait says that the result is unknown.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Removal
from guards.core.gate.preconditions.probe_rules import RULES_BY_PROBE
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.waits import find_waits
from guards.core.lease_state import LeaseState, is_run_under_way
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from workflows.live.run import Run

_UNKNOWN_UNTIL_RUN = "unknown until a run evaluates it"


def with_known_waits(poll: Poll, lease_state: LeaseState, run: Run | None) -> Poll:
    """Return the poll with its waits filled in, so that the gate's plan is the one that a run would make."""
    active_run = run if run and run.is_active else None
    stored_waits: list[Wait] = []
    broken_workloads: Mapping[str, Wait] = {}  # without a run, the notice of the open replacement names them
    permitted_uids: set[str] = set()
    if active_run and is_run_under_way(lease_state, active_run.uid) and lease_state.run_state:
        # The Workflow is the better source for an `argo suspend`. A run stores that wait late, and not at all while
        # it has no pod.
        stored_waits = [wait for wait in lease_state.run_state.waiting.waits if wait.rule != "suspended"]
        broken_workloads = lease_state.run_state.waiting.broken_workloads
        permitted_uids = {permit.uid for permit in outstanding_permits(poll.snapshot)}

    poll = _poll_as_seen_by_observer(poll, active_run)

    waits = [*_unstored_waits(poll, active_run, stored_waits, permitted_uids), *stored_waits]
    if not _asks_for_approval(active_run):
        # `approve` fails until a run has asked for approval, so it is not offered before then.
        waits = [_without_approve_command(wait) for wait in waits]
    run_state = replace(
        poll.run_state, waiting=replace(poll.run_state.waiting, waits=tuple(waits), broken_workloads=broken_workloads)
    )
    return replace(poll, run_state=run_state)


def _poll_as_seen_by_observer(poll: Poll, active_run: Run | None) -> Poll:
    """Return the poll of an observer that knows the approvals which the active run has been given, but no waits.

    For an observer, the gate repeats `run_state.waiting.waits` instead of computing the waits.
    """
    approval_ids = active_run.approval_ids if active_run else frozenset[str]()
    workflow = replace(poll.run_state.workflow, granted_approval_ids=approval_ids)
    run_state = replace(
        poll.run_state, workflow=workflow, is_read_only=True, waiting=replace(poll.run_state.waiting, waits=())
    )
    return replace(poll, run_state=run_state)


def _asks_for_approval(active_run: Run | None) -> bool:
    suspension = active_run.suspension if active_run else None
    return suspension is not None and suspension.needs_approval


def _without_approve_command(wait: Wait) -> Wait:
    return replace(wait, remedies=()) if wait.rule == "approval" else wait


def _unstored_waits(
    poll: Poll, active_run: Run | None, stored_waits: list[Wait], permitted_uids: set[str]
) -> Iterator[Wait]:
    """Yield a suspension in Argo, and the predicted waits of each removal that the run has not decided on."""
    if not poll.snapshot.gate:
        return

    # `delayed_machines_text` is the key of the removal that the wait delays. A deadlock is stored as a wait too, but
    # only describes the holds.
    delayed_removals = {(wait.pool, wait.delayed_machines_text) for wait in stored_waits if wait.rule != "deadlock"}
    for pool in poll.snapshot.pools:
        for removal in predict_removals(poll, pool):
            if active_run and active_run.is_suspended_in_argo:
                yield Wait(
                    "suspended",
                    "the Workflow is suspended in Argo",
                    pool=pool.reference,
                    delayed_machines_text=removal.key,
                )
            has_stored_wait = (pool.reference, removal.key) in delayed_removals
            if not has_stored_wait and removal.permit.uid not in permitted_uids:
                yield from predict_waits(poll, pool, removal)


def predict_waits(poll: Poll, pool: Pool, removal: Removal) -> list[Wait]:
    """Return what a run would wait for before this removal. Waits that the CLI cannot evaluate come last."""
    known: list[Wait] = []
    unknown: list[Wait] = []
    run_poll = poll.memoize(_poll_that_computes_waits)
    for wait in find_waits(run_poll, pool, removal):
        # A run reads a Node's baseline within a moment, so that wait is not worth showing.
        if wait.rule == "baseline":
            continue
        if reworded := _reword_if_unknown(poll, wait):
            unknown.append(reworded)
        else:
            known.append(wait)
    return list(dict.fromkeys(known + unknown))


def _poll_that_computes_waits(poll: Poll) -> Poll:
    """Return the poll as the rules would get it from a run, and not from an observer such as the CLI."""
    # The cluster is not assumed to be connected, because the operator may be unable to read its kubeconfig Secret.
    run_state = replace(
        poll.run_state, is_read_only=False, nodes=replace(poll.run_state.nodes, was_cluster_connected=False)
    )
    return replace(poll, run_state=run_state)


def _reword_if_unknown(poll: Poll, wait: Wait) -> Wait | None:
    """Return the wait as an open question if it exists only because the CLI lacks a result, or else None.

    For example, only a run records how long a machine has been down. The operator must not conclude that the time is
    being counted already.
    """
    if wait.rule == "workload":
        return replace(wait, reason=f"whether {wait.awaited_description} work again is {_UNKNOWN_UNTIL_RUN}")
    if wait.rule == "downtime":
        return replace(
            wait, reason=f"whether {wait.awaited_description} is {_UNKNOWN_UNTIL_RUN}", until=None, key=ROUTINE_WAIT_KEY
        )

    heartbeats = poll.snapshot.heartbeats
    if wait.rule == "heartbeat" and heartbeats and heartbeats.error:
        reason = f"whether the heartbeats are fresh is {_UNKNOWN_UNTIL_RUN}"
        return replace(
            wait, reason=reason, detail=f"from this machine: {heartbeats.error}", key=ROUTINE_WAIT_KEY, remedies=()
        )

    probes = poll.parameters.preconditions.probes
    unprobed = [probe for probe in probes if probe not in poll.snapshot.probe_results.outcomes_by_probe]
    if any(wait.rule in RULES_BY_PROBE[probe] for probe in unprobed):
        reason = f"whether the preconditions ({', '.join(unprobed)}) are met is {_UNKNOWN_UNTIL_RUN}"
        return Wait(
            "unknown", reason, key=ROUTINE_WAIT_KEY, pool=wait.pool, delayed_machines_text=wait.delayed_machines_text
        )
    return None
