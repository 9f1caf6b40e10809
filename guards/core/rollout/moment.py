"""Apply a run's rules to a single poll, for the guards of the public Python API.

A run tolerates some states for a while, such as a stale status, because later polls will show whether they last. These
functions have no earlier or later poll, so they report a failure wherever a run would wait.

There are three questions: would a run start (`preflight_now`), is the budget met (`check_budget_now`), and is the
cluster *settled*, with nothing left to roll out or wait for (`unsettled_findings`)? G4 is the ID of the rule
for outages of the workload API (docs/rules.md).
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.checkpoint import with_history
from guards.core.gate.conditions.whole_cluster import needs_last_survey
from guards.core.gate.machines.accounting import gate_of, usable_permits
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.outdated import is_outdated
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.replacements.checks import checks_for_pools, find_check_wait
from guards.core.gate.replacements.cluster_baseline import is_kept_for_other_pools
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll, is_state_unknown
from guards.core.readings import CheckReading
from guards.core.rollout.messages.log_lines import describe_budgets
from guards.core.rollout.preflight import SETTLE_PERIOD, preflight, refuse_without_gate
from guards.core.rollout.preflight_waits import wait_before_refusing
from guards.core.rollout.rules.budget import find_budget_violations, missing_replicas_finding
from guards.core.rollout.rules.counts import BudgetCounts, count_budgets, count_other_scope
from guards.core.rollout.rules.requirements import check_pools_exist
from guards.core.rollout.rules.waiting import replacements_to_await
from guards.core.rollout.tracking.completion import describe_unfinished
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.verdict import Decision, Finding, Result, prepend_remedies
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, join_truncated
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.check_specs import Check
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import new_run_remedy, safe_remedy


def preflight_now(poll: Poll, lease_state: LeaseState, lease_refusal: str | None) -> Result:
    """Return preflight's result. If a run would wait before it refuses, the first finding says for what.

    `lease_refusal` is the refusal message to use if another run holds the Lease, else None.
    """
    result = preflight(poll, lease_state, newer_run=None, holder=lease_refusal)
    if poll.parameters.enforce:
        why_gate_is_missing = gate_of(poll.snapshot).not_found_message
        if why_gate_is_missing and result.decision in (Decision.ROLL, Decision.REFUSED):
            return refuse_without_gate(poll, why_gate_is_missing)

    stale_findings = _stale_status_findings(poll)
    if result.decision is Decision.ROLL and stale_findings:  # the run would start, and then wait
        return replace(Result.failed(Exit.REFUSED, *stale_findings), decision=result.decision)

    if result.exit is not Exit.REFUSED:
        return result
    wait_finding = wait_before_refusing(poll, lease_state)
    if wait_finding is None:
        return result
    leading_finding = replace(wait_finding, text=f"a run would be {wait_finding.text}")
    failed = Result.failed(result.exit, leading_finding, *result.findings, label=result.label)
    return replace(failed, decision=result.decision, commands=result.commands)


def check_budget_now(poll: Poll) -> Result:
    """Return a success if the unavailability budgets are known to be met, and otherwise a refusal."""
    findings = [*check_pools_exist(poll), *_unknown_status_findings(poll), *find_budget_violations(poll)]
    if not findings:
        findings = _missing_replica_findings(poll)
    if not findings:
        findings = _permits_over_budget(poll)
    if findings:
        return Result.failed(Exit.REFUSED, *prepend_remedies(suggest_remedies(poll), findings))
    return Result(Exit.DONE, "; ".join(describe_budgets(poll)))


def _missing_replica_findings(poll: Poll) -> list[Finding]:
    """Return a finding for each budget in which too many replicas are missing or unavailable.

    A run tolerates that for 30 s, and excuses the replicas of a scale-up. This function does neither, because a single
    poll cannot tell a machine that was added from a successor that has failed.
    """
    findings = []
    for counts in _relevant_budgets(poll):
        strict_counts = replace(counts, scaling_machines=(), uncreated_count=0)
        if strict_counts.unexcused_missing_count > strict_counts.max_unavailable:
            findings.append(missing_replicas_finding(strict_counts, poll, poll.now))
    return findings


def _relevant_budgets(poll: Poll) -> list[BudgetCounts]:
    """Return the counts of the run's budgets. For a workers-only run, add those of the control plane."""
    other_scope_counts = count_other_scope(poll)
    if other_scope_counts and other_scope_counts.label == Scope.CONTROL_PLANE:
        return [*count_budgets(poll), other_scope_counts]
    return list(count_budgets(poll))


def _permits_over_budget(poll: Poll) -> list[Finding]:
    """Return a finding for each usable permit, if the budget allows no machine to be down.

    A run that was killed can leave its permit behind, and Cluster API may still use it.
    """
    if any(counts.max_unavailable > 0 for counts in _relevant_budgets(poll)):
        return []  # a permit is granted only within the budget
    return _usable_permit_findings(poll)


def _usable_permit_findings(poll: Poll) -> list[Finding]:
    revoke_remedy = safe_remedy("if no run is active, revoke it", commands.cli(poll, "gate close"))
    findings = []
    for permit in usable_permits(poll):
        findings.append(Finding("permit", f"the permit for {permit} may still be used", remedies=(revoke_remedy,)))
    return findings


def _unknown_status_findings(poll: Poll) -> list[Finding]:
    """Return why the Machines' conditions may not reflect their Nodes: they are stale, or Cluster API is paused."""
    if findings := _stale_status_findings(poll):
        return findings
    if poll.snapshot.cluster.paused or any(machine.paused for machine in poll.machines):
        text = f"{join_truncated(poll.paused_objects)} is paused, so Cluster API does not report the state of its Nodes"
        return [Finding("paused", text, remedies=(commands.inspect_cluster_remedy(poll),))]
    return []


def _stale_status_findings(poll: Poll) -> list[Finding]:
    """Return a finding if the workload API is unreachable, or a machine's status is out of date."""
    subject = f"Cluster {poll.snapshot.cluster.name}"
    remedies = (commands.inspect_cluster_remedy(poll),)
    if is_cluster_unreachable(poll.snapshot):
        text = "Cluster API cannot reach the Nodes, so their state is unknown"
        return [Finding("G4", text, subject, remedies=remedies)]
    stale_machines = [machine for machine in exclude_deleting(poll.machines) if is_state_unknown(machine)]
    if stale_machines:
        text = f"the status of {join_machine_names(stale_machines)} is out of date"
        return [Finding("G4", text, subject, remedies=remedies)]
    return []


def unsettled_findings(poll: Poll, lease_state: LeaseState) -> list[Finding]:
    """Return what keeps the cluster from being settled. Empty if preflight would find nothing to do."""
    if findings := [*check_pools_exist(poll), *_unknown_status_findings(poll)]:
        return findings

    if is_kept_for_other_pools(poll):  # each run of this scope would survey again, so it would never settle
        gate = gate_of(poll.snapshot)
        gate = replace(gate, records=replace(gate.records, cluster_baseline=None))
        poll = replace(poll, snapshot=replace(poll.snapshot, gate=gate))

    result = preflight(poll, lease_state, newer_run=None, holder=None)
    if result.decision is Decision.CONVERGED:
        return _missing_replica_findings(poll) or _usable_permit_findings(poll)
    if result.exit is not Exit.DONE:
        return list(result.findings)

    poll = replace(poll, run_state=with_history(poll.run_state, lease_state))
    return [_work_in_progress_finding(poll)]


def checks_in_scope(poll: Poll) -> list[Check]:
    """Return the health checks of the cluster, of its `storage` entries and of the pools in scope."""
    return checks_for_pools(poll, [pool_key_of(pool) for pool in poll.pools])


def check_findings(poll: Poll, readings: Mapping[Check, CheckReading], since: datetime | None) -> list[Finding]:
    """Return a finding for each check that has not passed for its `stableFor`.

    `since` is when the machines settled. A pass from before that may describe a machine that has left meanwhile.
    """
    poll = replace(poll, snapshot=replace(poll.snapshot, check_readings=readings))
    waits = (find_check_wait(poll, check, since, occasion="") for check in checks_in_scope(poll))
    return [Finding(wait.rule, wait.text) for wait in waits if wait]


def _work_in_progress_finding(poll: Poll) -> Finding:
    """Describe what is still going on in a cluster that preflight neither refuses nor finds converged."""
    scopes = poll.scopes_with_pools
    open_replacements = replacements_to_await(poll, scopes[-1])
    causes = list(describe_unfinished(poll.snapshot, scopes, poll.pools))
    causes += [f"{replacement} is open" for replacement in open_replacements]
    if needs_last_survey(poll):
        causes.append("no run has confirmed yet that the workloads work after the rollout")
    default_text = f"a machine has changed within the last {format_duration(SETTLE_PERIOD)}, or is being updated"
    text = "; ".join(causes) or default_text

    remedies = suggest_remedies(poll)
    has_outdated_pool = any(is_outdated(poll.snapshot, pool) for pool in poll.pools)
    needs_a_run = open_replacements or has_outdated_pool or needs_last_survey(poll)
    if poll.parameters.enforce and needs_a_run and not remedies:
        remedies = (new_run_remedy(commands.submit(poll), text="if no run is active, start one"),)
    return Finding(rule="", text=text, remedies=remedies)


def describe_settled(poll: Poll) -> str:
    """Return the status message for a cluster in which `unsettled_findings` finds nothing."""
    cluster = poll.snapshot.cluster
    summary = "; ".join(describe_budgets(poll))
    return f"Cluster {cluster.namespace}/{cluster.name} has settled: {summary}"
