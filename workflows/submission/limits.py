"""Warn at `submit` if the new run will probably not finish the rollout.

A run ends at its deadline, and its Workflow has room for only a limited number of machines. A large cluster can
exceed either limit. This module reads the cluster once, and makes the same forecast as the run's first poll.
"""

from datetime import timedelta

from guards.core.checkpoint import with_history
from guards.core.poll import Poll
from guards.core.rollout.messages.forecast import deadline_warnings, workflow_size_warnings
from guards.core.run_state import RunState
from guards.core.verdict import Finding
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.kube.lease.lock import LeaseLock
from workflows.live.mode import read_template_mode
from workflows.terminal.target import Target


def forecast_run_limits(client: Client, target: Target) -> list[Finding]:
    """Return a warning if the rollout would outlast the run's deadline, and one if it would outgrow its Workflow."""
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
    return [*deadline_warnings(poll, deadline, timedelta(0)), *workflow_size_warnings(poll, 0)]
