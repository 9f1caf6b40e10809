"""The names on which the template of a rollout step and its pod agree."""

SUBMIT = "submit"
"""The verb of `python -m guards`."""
RUN, EXIT_CODE, FINDINGS = "run", "exit-code", "findings"
"""The step's output parameters. They are public."""
