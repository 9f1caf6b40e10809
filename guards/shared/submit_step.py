"""Names for the step with which a user's own Workflow starts a run, shared by the step's template and its pod."""

SUBMIT_VERB = "submit"
"""The verb of `python -m guards`."""

# The step's output parameters. They are public.
RUN_OUTPUT = "run"
EXIT_CODE_OUTPUT = "exit-code"
FINDINGS_OUTPUT = "findings"
