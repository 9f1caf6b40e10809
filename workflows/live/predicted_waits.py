"""Predict what a run would wait for before it removes a machine.

The CLI applies the same rules as a run. If a rule needs a result that only a run's pods have, such as that of a health
check, the wait says that the result is unknown.
"""

from dataclasses import replace

from guards.core.gate.conditions.preconditions import RULES_BY_PROBE
from guards.core.gate.machines.removals import Removal
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.waits import find_waits
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.shared.preconditions import parse_probes

UNKNOWN_UNTIL_RUN = "unknown until a run evaluates it"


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
    run_state = replace(poll.run_state, is_read_only=False, was_cluster_connected=False)
    return replace(poll, run_state=run_state)


def _reword_if_unknown(poll: Poll, wait: Wait) -> Wait | None:
    """Reword a wait that exists only because the CLI lacks a result. Return None for any other wait.

    For example, the CLI has no results of health checks, so the rules make it wait for each one. The operator must
    not conclude that the check is failing.
    """
    if wait.rule == "check":
        return replace(wait, reason=f"whether {wait.awaited_description} passes is {UNKNOWN_UNTIL_RUN}", remedies=())
    if wait.rule == "workload":
        return replace(wait, reason=f"whether {wait.awaited_description} work again is {UNKNOWN_UNTIL_RUN}")
    if wait.rule == "downtime":
        return replace(
            wait, reason=f"whether {wait.awaited_description} is {UNKNOWN_UNTIL_RUN}", until=None, key=ROUTINE_WAIT_KEY
        )

    heartbeats = poll.snapshot.heartbeats
    if wait.rule == "heartbeat" and heartbeats and heartbeats.error:
        reason = f"whether the heartbeats are fresh is {UNKNOWN_UNTIL_RUN}"
        return replace(
            wait, reason=reason, detail=f"from this machine: {heartbeats.error}", key=ROUTINE_WAIT_KEY, remedies=()
        )

    probes = parse_probes(poll.parameters.preconditions)
    unprobed = [probe for probe in probes if probe not in poll.snapshot.probe_results.outcomes_by_probe]
    if any(wait.rule in RULES_BY_PROBE[probe] for probe in unprobed):
        reason = f"whether the preconditions ({', '.join(unprobed)}) are met is {UNKNOWN_UNTIL_RUN}"
        return Wait(
            "unknown", reason, key=ROUTINE_WAIT_KEY, pool=wait.pool, delayed_machines_text=wait.delayed_machines_text
        )
    return None
