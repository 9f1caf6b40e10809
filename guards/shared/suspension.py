"""Names that the steps and the WorkflowTemplate share for suspending a run."""

APPROVAL, WINDOW = "wait-for-approval", "wait-for-window"
"""Names of the Suspend templates. APPROVAL lasts until a person resumes it; only earlier releases use WINDOW."""
WAIT, WAITING = "wait", "waiting"
"""WAIT names the step that monitors the cluster while a run waits.

WAITING names the Argo Steps template that runs that step in parallel with the approval's Suspend template.
"""
CONTINUE = "continue"
"""The name of the Workflow step that restarts the control-plane or workers step after a suspension."""

SUSPEND, REASON, KEY, TITLE = OUTPUTS = ("suspend", "reason", "key", "title")
"""The names of the output parameters with which a step asks the Workflow to suspend.

`suspend` is empty, INDEFINITE, or a duration. `title` is the name under which the suspension appears in Argo's graph.
"""
INDEFINITE = "indefinite"
RELEASED = "released"
"""The name of the `wait` step's output that cancels a pending approval.

Its value is the ID of the approval's Argo node, which then ends without counting as approved.
"""
