"""Names that the steps and the WorkflowTemplate share for suspending a run.

A pod cannot suspend its own Workflow. A step that must wait for an approval or a maintenance window therefore exits
with the `SUSPENSION_OUTPUTS` set. Argo then runs the `waiting` template, and afterwards starts the step again.
"""

APPROVAL_TEMPLATE = "wait-for-approval"
"""The name of the Argo Suspend template that lasts until a person resumes the Workflow."""
WINDOW_TEMPLATE = "wait-for-window"
"""The name of the Argo Suspend template with which earlier releases waited for a maintenance window."""
WAIT_STEP = "wait"
"""The name of the step that keeps monitoring the cluster while a run waits, for example for an approval."""
WAITING_TEMPLATE = "waiting"
"""The name of the Steps template that runs the `wait` step in parallel with the Suspend step for an approval."""
CONTINUE_STEP = "continue"
"""The name of the Workflow step that resumes rolling out the control plane or the workers after a suspension."""

SUSPEND_OUTPUT = "suspend"
REASON_OUTPUT = "reason"
KEY_OUTPUT = "key"
TITLE_OUTPUT = "title"
SUSPENSION_OUTPUTS = (SUSPEND_OUTPUT, REASON_OUTPUT, KEY_OUTPUT, TITLE_OUTPUT)
"""The names of the output parameters with which a step asks the Workflow to suspend.

`suspend` is empty for no suspension, `indefinite` to wait until a person resumes the run, or a duration. `title` is the
name under which the suspension appears in the Argo UI.
"""

RULE_KEY_PREFIX = "rule="
"""The prefix of the output `key` for a timed suspension. The ID of the rule follows, as in `rule=window`."""
INDEFINITE = "indefinite"
RELEASED_OUTPUT = "released"
"""The name of the output parameter with which the `wait` step cancels a pending request for approval.

Its value is the ID of the Argo Suspend node that waits for the approval. Setting it ends that node without approving
the rollout.
"""
