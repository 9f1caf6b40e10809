"""Work out how to start a cluster's next run, and whether it would be refused.

`status`, `explain` and `stop` often advise the operator to submit a run. That command must work when it is pasted:
it needs the right namespace and scope, and `--acknowledge` after some failures. A run should not be advised at all
if preflight, its first step, would refuse it.
"""

from dataclasses import replace

from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.requests.left_pools import pools_to_resume
from guards.core.rollout.preflight import find_refusals, preflight
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scope_for_next_run, scopes_with_work
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import cli_hint, runs_namespace_flag
from guards.shared.runs import RunKind
from workflows.live.situation import Situation


def cluster_command(verb: str, snapshot: Snapshot, *flags: str) -> str:
    """Return a CLI command line that selects this Cluster explicitly, so that it works without a config file."""
    return cli_hint(verb, snapshot.cluster.name, _namespace_to_name(snapshot), *flags)


def _namespace_to_name(snapshot: Snapshot) -> str:
    """Return the Cluster's namespace, or "" if it is the default, which needs no flag."""
    return "" if snapshot.cluster.namespace == "default" else snapshot.cluster.namespace


def cli_command(verb: str, situation: Situation, *flags: str) -> str:
    """Return a `capi-rollout VERB` command for this Cluster that works without a config file.

    Unlike `cluster_command`, it also names the namespace of the runs if that is not the default.
    """
    return cluster_command(verb, situation.poll.snapshot, runs_namespace_flag(situation.run_namespace), *flags)


def next_run(situation: Situation, scope: Scope = Scope.ALL) -> AdvisedRun:
    """Return the run to submit for this Cluster. It acknowledges an earlier failure if that is required.

    In a rollout that goes pool by pool, it names the unfinished pools in place of `scope`.
    """
    if name := situation.poll.parameters.replace_machine:  # any other run would roll out a pending commit
        return replace_run(situation, name)
    pools = pools_to_resume(situation.poll, situation.request_record)
    return replace(
        _watched_run(situation),
        scope="" if pools or scope is Scope.ALL else scope,
        pools=pools,
        acknowledge=bool(unacknowledged_failures(situation)),
    )


def replace_run(situation: Situation, machine_name: str) -> AdvisedRun:
    return replace(_watched_run(situation), kind=RunKind.REPLACE, replaced_machine=machine_name)


def continuing_run(situation: Situation) -> AdvisedRun:
    """Return the run that continues a stopped rollout.

    If only the control plane was requested and it is unfinished, the run does not add the workers.
    """
    request = situation.request_record.request
    requested_only_control_plane = request is not None and request.requested_scope is Scope.CONTROL_PLANE
    if requested_only_control_plane and Scope.CONTROL_PLANE in scopes_with_work(situation.poll):
        return next_run(situation, Scope.CONTROL_PLANE)
    return next_run(situation, scope_for_next_run(situation.poll))


def _watched_run(situation: Situation) -> AdvisedRun:
    snapshot = situation.poll.snapshot
    return AdvisedRun(snapshot.cluster.name, _namespace_to_name(snapshot), situation.run_namespace, watch=True)


def unacknowledged_failures(situation: Situation) -> list[Finding]:
    """Return the earlier run's failures that would block a new run unless it is submitted with `--acknowledge`."""
    poll = _with_parameters(situation.poll, acknowledge=False)
    return list(check_last_run(poll, situation.lease_state))


def with_acknowledge_flag(situation: Situation, poll: Poll) -> Poll:
    """Return the poll with `acknowledge` set, if an earlier failure has not been acknowledged yet.

    The rules build their `submit` commands from the poll's parameters, so those commands then include the flag.
    """
    if unacknowledged_failures(situation):
        return _with_parameters(poll, acknowledge=True)
    return poll


def predict_refusals(situation: Situation) -> list[Finding]:
    """Return why preflight would refuse the run that `next_run` returns. Empty if it would not."""
    pools = pools_to_resume(situation.poll, situation.request_record)
    parameters = situation.poll.parameters.with_scope(scope_for_next_run(situation.poll), pools)
    # `next_run` acknowledges a failure wherever that is needed.
    poll = _with_parameters(replace(situation.poll, parameters=parameters), acknowledge=True)
    result = preflight(poll, situation.lease_state, newer_run=None, holder=None)
    return refusals_behind(result, poll, situation.lease_state)


def refusals_behind(result: Result, poll: Poll, lease_state: LeaseState, holder: str | None = None) -> list[Finding]:
    """Return the causes of preflight's result for these arguments, without the advice that a run adds."""
    if result.exit is Exit.DONE:
        return []

    if result.decision is Decision.REFUSED:
        findings = find_refusals(poll, lease_state, holder)
        if findings:
            return findings

    # Preflight can also fail without such a refusal, for example if nothing is outdated but a machine is down.
    # Those findings get the rule whose notice explains that a failed machine uses up the budget.
    return [replace(finding, rule=finding.rule or "budget-left") for finding in result.findings]


def _with_parameters(poll: Poll, **parameters: object) -> Poll:
    return replace(poll, parameters=poll.parameters.model_copy(update=parameters))
