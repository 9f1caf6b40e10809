"""Read the cluster once at `submit`, and say what the operator should know about the new run.

A run can end a stop. It also ends at its deadline, and its Workflow has room for only a limited number of machines. A
large cluster can exceed either limit, so this module makes the same forecast as the run's first poll.
"""

from datetime import timedelta

from guards.core.checkpoint import with_history
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.rollout.messages.forecast import deadline_warnings, workflow_size_warnings
from guards.core.run_state import RunState
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.kube.lease.lock import LeaseLock
from guards.kube.lease.requests import read_request_record
from guards.runner.requests import with_missed_ending
from workflows.live.mode import read_template_mode
from workflows.submission.stop_notice import describe_effect_on_stop
from workflows.terminal.target import Target


def describe_new_run(client: Client, target: Target) -> list[str]:
    """Return what the run does to a stop, and a warning if it would outlast its deadline or outgrow its Workflow."""
    try:
        mode = read_template_mode(client, target.namespace, target.parameters)
        parameters = mode.resolve_parameters(target.parameters, target.arguments)
        snapshot = Observer(client, client, parameters).poll()
        lease_state, _ = LeaseLock(client, client, parameters).read_without_acquiring()
    except KubeError:
        return []  # submitting needs no right to read the cluster, and the run gives the same warnings

    run_state = with_history(RunState(started_at=snapshot.taken_at), lease_state)
    poll = Poll(snapshot, run_state, parameters)
    deadline = parameters.deadline or mode.run_timeout
    # The new run has used no time and replaced no machine yet.
    limits = [*deadline_warnings(poll, deadline, timedelta(0)), *workflow_size_warnings(poll, 0)]
    return [*_describe_stop(client, target, poll, lease_state), *(f"warning: {finding}" for finding in limits)]


def _describe_stop(client: Client, target: Target, poll: Poll, lease_state: LeaseState) -> list[str]:
    if not poll.parameters.enforce:
        return []
    parameters = poll.parameters.model_copy(update={"workflow_namespace": target.namespace})
    try:
        record = read_request_record(client, parameters)
        record = with_missed_ending(client, parameters, record, lease_state.last_run, poll.snapshot)
    except KubeError as error:
        return [f"warning: cannot tell whether this run ends a stop: {error}"]
    return describe_effect_on_stop(poll, record)
