"""Tell an approval from an `argo resume` that was only meant to undo an `argo suspend`.

An approval is an Argo Suspend node, which an operator resumes to approve. A void approval approves nothing, even though
its node was resumed.
"""

from dataclasses import replace

from guards.core.run_state import RunState
from guards.core.verdict import Approval


def note_manual_suspension(run_state: RunState, approval: Approval | None, *, suspended: bool) -> RunState:
    """Record in the run state whether a user has suspended the whole Workflow while an approval is pending.

    Resuming the Workflow also completes Argo's approval step. This record keeps such a resume from being mistaken for
    an approval.
    """
    if approval is None or not approval.is_pending:
        return run_state
    return replace(run_state, suspended_approval_id=approval.id if suspended else "")


def void_accidental_approval(approval: Approval | None, run_state: RunState) -> Approval | None:
    """Return the approval, marked as void if the user only meant to resume a suspended Workflow.

    A user may run `argo suspend` while the Workflow is waiting for approval. The later `argo resume` also completes the
    approval step, although the user has approved nothing.
    """
    if approval and approval.is_resumed and approval.id == run_state.suspended_approval_id:
        return replace(approval, is_void=True)
    return approval
