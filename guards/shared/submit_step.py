"""The names on which the template of a rollout step and its pod agree."""

SUBMIT = "submit"
"""The verb of `python -m guards`."""

# The step's output parameters. They are public.
RUN = "run"
EXIT_CODE = "exit-code"
FINDINGS = "findings"
