"""Names that the steps and the WorkflowTemplate share for suspending a run."""

APPROVAL, WINDOW = "wait-for-approval", "wait-for-window"
"""Names of the Suspend templates. APPROVAL lasts until a person resumes it; only earlier releases use WINDOW."""
WAIT, WAITING = "wait", "waiting"
"""The names of an Argo step and an Argo template that are used while a run waits, such as for an approval.

WAIT is the step that monitors the cluster. WAITING is the Steps template that runs it in parallel with the approval's
Suspend template.
"""
CONTINUE = "continue"
"""The name of the Workflow step that continues the control-plane or worker rollout after the run was suspended."""

SUSPEND, REASON, KEY, TITLE = OUTPUTS = ("suspend", "reason", "key", "title")
"""The names of the output parameters with which a step asks the Workflow to suspend.

`suspend` is empty, INDEFINITE, or a duration. `title` is the name under which the suspension appears in Argo's graph.
"""
INDEFINITE = "indefinite"
RELEASED = "released"
"""The name of the output parameter with which the `wait` step cancels a pending request for approval.

Its value is the ID of the request's Argo node. That node then ends without counting as approved.
"""
