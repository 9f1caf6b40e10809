"""Names that the steps and the WorkflowTemplate share for suspending a run."""

APPROVAL, WINDOW = "wait-for-approval", "wait-for-window"
"""Names of the Suspend templates. APPROVAL lasts until a person resumes it; only earlier releases use WINDOW."""
WAIT, WAITING = "wait", "waiting"
"""The step that watches during a wait, and the Steps template that runs it beside APPROVAL."""
CONTINUE = "continue"
"""The step that starts a scope again after a wait."""

SUSPEND, REASON, KEY, TITLE = OUTPUTS = ("suspend", "reason", "key", "title")
"""Outputs of a step. `suspend` is empty, INDEFINITE, or a duration. `title` names the node of the wait."""
INDEFINITE = "indefinite"
RELEASED = "released"
"""Output of WAIT: the `id` of the APPROVAL node that must end without approving anything."""
