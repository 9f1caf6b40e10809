"""Names that the steps and the WorkflowTemplate share for suspending a run."""

APPROVAL, WINDOW = "wait-for-approval", "wait-for-window"
"""Names of the Suspend templates. APPROVAL lasts until a person resumes it; only earlier releases use WINDOW."""
WAIT, WAITING = "wait", "waiting"
"""The name of the step that monitors the cluster while a run waits, and of the Steps template that contains it.

That template runs the step alongside the APPROVAL Suspend template.
"""
CONTINUE = "continue"
"""The name of the Workflow step that restarts the control-plane or workers step after a suspension."""

SUSPEND, REASON, KEY, TITLE = OUTPUTS = ("suspend", "reason", "key", "title")
"""The names of the output parameters with which a step asks the Workflow to suspend.

`suspend` is empty, INDEFINITE, or a duration. `title` is the name of the Argo node that shows the wait.
"""
INDEFINITE = "indefinite"
RELEASED = "released"
"""The name of the `wait` step's output with the ID of the Argo approval node to end without an approval."""
