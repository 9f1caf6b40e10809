"""Build the results with which preflight ends a run. A failure tells the operator what to do next."""

from dataclasses import replace

from guards.core.explain.remedies import suggest_remedies
from guards.core.gate import commands
from guards.core.hosts.advice import last_copy_host_findings
from guards.core.poll import Poll
from guards.core.rollout.rules.dead_ends import dead_end_findings
from guards.core.rollout.rules.pause_commands import pause_commands
from guards.core.verdict import Decision, Finding, Result, collect_remedies
from guards.exits import Exit
from guards.shared.remedies import inspection_remedy, suggest_rerun
from guards.shared.resources import MACHINES


def succeed(decision: Decision, sentence: str) -> Result:
    return Result(Exit.DONE, f"{decision}: {sentence}", decision)


def fail(poll: Poll, decision: Decision, *causes: Finding) -> Result:
    """Return a failure with these causes, and a finding for any host that may hold the last copy of some data."""
    causes += tuple(last_copy_host_findings(poll))
    failure = Result.failed(Exit.REFUSED, *causes, label=decision.value)
    return replace(failure, decision=decision)


def fail_as_unhealthy(poll: Poll, state: str, gist: str) -> Result:
    """Fail because a machine is broken. `state` describes the cluster, and `gist` is the short form of the cause."""
    repair = inspection_remedy("repair it first", commands.kubectl(poll, f"get {MACHINES}"))
    suggestions = suggest_remedies(poll) or (repair,)
    cause = Finding(rule="", text=f"{state}; no rollout is replacing it", remedies=suggestions, gist=gist)
    return fail(poll, Decision.UNHEALTHY, cause)


def refuse(poll: Poll, findings: list[Finding]) -> Result:
    """Return a refusal that has the pause commands, and tells the operator how to start the next run."""
    offers_a_run = any(remedy.only_starts_a_run for remedy in collect_remedies(findings))
    has_next_step = offers_a_run or findings == dead_end_findings(poll)  # a dead end comes with its own advice
    causes = findings if has_next_step else _with_rerun_remedy(poll, findings)
    refusal = fail(poll, Decision.REFUSED, *causes)
    return replace(refusal, commands=pause_commands(poll.snapshot))


def refuse_without_gate(poll: Poll, why: str) -> Result:
    """Refuse a run in enforce mode whose gate is not active, because nothing would stop machine removals."""
    ungated = replace(poll, snapshot=replace(poll.snapshot, gate=None))
    return refuse(ungated, [Finding("gate", why, remedies=(commands.CHECK_INSTALLATION,))])


def _with_rerun_remedy(poll: Poll, findings: list[Finding]) -> list[Finding]:
    """Return the findings, with starting a new run as the very last remedy."""
    *earlier_findings, last_finding = findings
    rerun_remedy = suggest_rerun(commands.submit(poll), "start a run once the cause is fixed")
    return [*earlier_findings, replace(last_finding, remedies=(*last_finding.remedies, rerun_remedy))]
