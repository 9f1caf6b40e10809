"""Names for the step with which a user's own Workflow starts a run, shared by the step's template and its pod."""

SUBMIT = "submit"
"""The verb of `python -m guards`."""

# The step's output parameters. They are public.
RUN = "run"
EXIT_CODE = "exit-code"
FINDINGS = "findings"
