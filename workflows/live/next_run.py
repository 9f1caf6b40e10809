"""Work out how to start a cluster's next run, and whether it would be refused.

`status`, `explain` and `stop` often advise the operator to submit a run. That command must work when it is pasted:
it needs the right namespace and scope, and `--acknowledge` after some failures. A run should not be advised at all
if preflight, its first step, would refuse it.
"""

from dataclasses import replace

from guards.core.poll import Poll
from guards.core.requests.left_pools import pools_to_resume
from guards.core.rollout.preflight import find_refusals, preflight
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.outlook import scope_for_next_run, scopes_with_work
from guards.core.verdict import Decision, Finding
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.naming import ARGO_NAMESPACE
from workflows.live.insight import cluster_command
from workflows.live.situation import Situation


def cli_command(verb: str, situation: Situation, *flags: str) -> str:
    """Return a `capi-rollout VERB` command for this Cluster that works without a config file.

    Unlike `cluster_command`, it also names the namespace of the runs if that is not the default.
    """
    namespace_flag = ""
    if situation.run_namespace != ARGO_NAMESPACE:
        namespace_flag = f"-n {situation.run_namespace}"
    return cluster_command(verb, situation.poll.snapshot, namespace_flag, *flags)


def submit_command(situation: Situation, scope: Scope = Scope.ALL) -> str:
    """Return the `submit` command for this Cluster, with `--acknowledge` if an earlier failure requires it.

    In a rollout that goes pool by pool, the command names the unfinished pools in place of `scope`.
    """
    if name := situation.poll.parameters.replace_machine:  # any other run would roll out a pending commit
        return replace_command(situation, name)
    flags = [f"--pool {name}" for name in pools_to_resume(situation.poll, situation.request_record)]
    if scope is not Scope.ALL and not flags:
        flags.append(f"--scope {scope}")
    if unacknowledged_failures(situation):
        flags.append("--acknowledge")
    return cli_command("submit", situation, *flags, "--watch")


def replace_command(situation: Situation, machine_name: str) -> str:
    return cli_command("submit", situation, f"--replace {machine_name}", "--watch")


def continue_command(situation: Situation) -> str:
    """Return the command that continues a stopped rollout.

    If only the control plane was requested and it is unfinished, the command does not add the workers.
    """
    request = situation.request_record.request
    requested_only_control_plane = request is not None and request.requested_scope is Scope.CONTROL_PLANE
    if requested_only_control_plane and Scope.CONTROL_PLANE in scopes_with_work(situation.poll):
        return submit_command(situation, Scope.CONTROL_PLANE)
    return submit_command(situation, scope_for_next_run(situation.poll))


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
    """Return why preflight would refuse the run that `submit_command` starts. Empty if it would not."""
    pools = pools_to_resume(situation.poll, situation.request_record)
    parameters = situation.poll.parameters.with_scope(scope_for_next_run(situation.poll), pools)
    # `submit_command` adds `--acknowledge` wherever it is needed.
    poll = _with_parameters(replace(situation.poll, parameters=parameters), acknowledge=True)
    result = preflight(poll, situation.lease_state, newer_run=None, holder=None)
    if result.exit is Exit.DONE:
        return []

    if result.decision is Decision.REFUSED:
        findings = find_refusals(poll, situation.lease_state, holder=None)
        if findings:
            return findings

    # Preflight can also fail without such a refusal, for example if nothing is outdated but a machine is down.
    # Those findings get the rule whose notice explains that a failed machine uses up the budget.
    return [replace(finding, rule="budget-left") for finding in result.findings]


def _with_parameters(poll: Poll, **parameters: object) -> Poll:
    return replace(poll, parameters=poll.parameters.model_copy(update=parameters))
