"""Choose which of a Cluster's runs the CLI reports on."""

from collections.abc import Sequence

from guards.parameters import Parameters
from workflows.live.run import Run


def run_label_selector(parameters: Parameters) -> str:
    """Return the label selector for the Cluster's runs."""
    return f"capi-rollout/cluster={parameters.cluster_name},capi-rollout/namespace={parameters.cluster_namespace}"


def select_current_run(runs: Sequence[Run]) -> Run | None:
    """Return the running run, else the next queued one, else the latest."""
    active_runs = [run for run in runs if run.is_active]
    if active_runs:
        # Prefer a run that has started, then one that is not being stopped, then the oldest.
        return min(active_runs, key=lambda run: (run.phase == "Pending", bool(run.shutdown_strategy), run.created_at))
    return select_latest_run(runs)


def select_latest_run(runs: Sequence[Run]) -> Run | None:
    """Return the newest run that did something, or else the newest of all.

    A run that was stopped in the queue or superseded at once would hide how the rollout really ended.
    """
    return max(runs, key=lambda run: (not run.is_no_op, run.created_at), default=None)
