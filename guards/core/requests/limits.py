"""Tell a run what the request record lets it replace."""

from dataclasses import replace

from guards.core.observations import WorkflowState
from guards.core.request_record import (
    RequestRecord,
    request_of_run,
)
from guards.core.requests.rotations import is_rotation
from guards.core.requests.workers import leaves_workers
from guards.core.stops.runs import binding_stop, is_bound
from guards.parameters import Parameters


def with_limits(state: WorkflowState, record: RequestRecord, parameters: Parameters) -> WorkflowState:
    """Return the state with the recorded stop, the one that binds the run, and what its origin lets it replace."""
    request = request_of_run(record, parameters.workflow_uid)
    asks_for_no_pool = request is not None and not request.is_persons_rollout
    return replace(
        state,
        recorded_stop=record.stop,
        stopped_at=record.stopped_at,
        binding_stop=binding_stop(record, parameters),
        leaves_workers=leaves_workers(record, parameters),
        is_rotation=is_rotation(request),
        left_pool_names=record.left_pool_names if is_bound(record, parameters) else (),
        unadvised_pool_names=record.left_pool_names if asks_for_no_pool else (),
        is_automatic=request.submission.origin.is_automatic if request else bool(parameters.workflow_uid),
        submitted_at=request.submission.created_at if request else None,
    )
