"""The next run of a Cluster: the command that starts it, and whether preflight would refuse it."""

from dataclasses import replace

from guards.core.poll import Poll
from guards.core.rollout.preflight import preflight, refusals
from guards.core.rollout.rules.last_run import last_run
from guards.core.rollout.rules.outlook import next_scope, scopes_with_work
from guards.core.verdict import Decision, Finding
from guards.exits import Exit
from guards.parameters import Scope
from workflows.live.insight import ours
from workflows.live.situation import Situation
from workflows.terminal.options import ARGO_NAMESPACE


def about_runs(verb: str, now: Situation, *flags: str) -> str:
    """Return a CLI command that finds this Cluster's runs without a config file."""
    return ours(verb, now.poll.snapshot, f"-n {now.namespace}" if now.namespace != ARGO_NAMESPACE else "", *flags)


def submit_command(now: Situation, scope: Scope = Scope.ALL) -> str:
    words = [f"--scope {scope}"] if scope is not Scope.ALL else []
    words += ["--acknowledge"] if unacknowledged(now) else []
    return about_runs("submit", now, *words, "--watch")


def continue_command(now: Situation) -> str:
    """Return the command that continues a stopped rollout. It takes no workers that the request has left out."""
    request = now.record.request
    if request and request.asked_scope is Scope.CONTROL_PLANE and request.asked_scope in scopes_with_work(now.poll):
        return submit_command(now, Scope.CONTROL_PLANE)
    return submit_command(now, next_scope(now.poll))


def unacknowledged(now: Situation) -> list[Finding]:
    """Return the earlier run's failures that would block a new run unless it is submitted with `--acknowledge`."""
    return list(last_run(_with(now.poll, acknowledge=False), now.lease_state))


def for_advice(now: Situation, poll: Poll) -> Poll:
    """Return the poll, changed so that the rules offer `submit` with `--acknowledge` if a run needs it."""
    return _with(poll, acknowledge=True) if unacknowledged(now) else poll


def next_refusals(now: Situation) -> list[Finding]:
    """Return why preflight would refuse the run that `submit_command` starts. Empty if it would not."""
    poll = _with(now.poll, acknowledge=True, scope=next_scope(now.poll))
    result = preflight(poll, now.lease_state, None, None)
    if result.exit is Exit.DONE:
        return []
    found = refusals(poll, now.lease_state, None) if result.decision is Decision.REFUSED else []
    return found or [replace(each, rule="budget-left") for each in result.findings]


def _with(poll: Poll, **parameters: object) -> Poll:
    return replace(poll, parameters=poll.parameters.model_copy(update=parameters))
