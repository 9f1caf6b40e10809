"""Names that the steps and the WorkflowTemplate share for suspending a run."""

APPROVAL, WINDOW = "wait-for-approval", "wait-for-window"
"""The names of the Argo Suspend templates that wait for an approval and for a maintenance window.

APPROVAL lasts until a person resumes the Workflow. WINDOW occurs only in Workflows from earlier releases of this
project.
"""
WAIT, WAITING = "wait", "waiting"
"""The names of the Argo step (WAIT) and Steps template (WAITING) that a run uses while it waits, for example for an
approval.

The step keeps monitoring the cluster. The template runs it in parallel with the Suspend step for the approval.
"""
CONTINUE = "continue"
"""The name of the Workflow step that resumes rolling out the control plane or the workers after a suspension."""

SUSPEND, REASON, KEY, TITLE = OUTPUTS = ("suspend", "reason", "key", "title")
"""The names of the output parameters with which a step asks the Workflow to suspend.

`suspend` is empty for no suspension, `indefinite` to wait until a person resumes the run, or a duration. `title` is the
name under which the suspension appears in the Argo UI.
"""
RULE_KEY = "rule="
"""What precedes the rule's ID in the `key` of a suspension that has a duration."""
INDEFINITE = "indefinite"
RELEASED = "released"
"""The name of the output parameter with which the `wait` step cancels a pending request for approval.

Its value is the ID of the Argo Suspend node that waits for the approval. Setting it ends that node without approving
the rollout.
"""
