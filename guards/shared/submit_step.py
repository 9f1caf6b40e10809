"""Names for the step with which a user's own Workflow starts a run, shared by the step's template and its pod."""

SUBMIT_VERB = "submit"
"""The subcommand of `python -m guards` that the step's pod runs."""

# The step's output parameters. Users' Workflows refer to them, so these names must not change.
RUN_OUTPUT = "run"
EXIT_CODE_OUTPUT = "exit-code"
FINDINGS_OUTPUT = "findings"
