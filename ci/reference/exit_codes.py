"""Render the table of exit codes in docs/cli.md."""

from ci.reference.commands import table
from guards.exits import Exit

ENTRIES = {
    Exit.DONE: ("The command succeeded. For a run, the rollout is complete or there was nothing to do.", ""),
    Exit.BUG: (
        "The run was stopped, a step that you added failed, its outcome is unknown, or there is a bug.",
        "After a stop, run `capi-rollout explain`. Otherwise read `argo logs -n argo NAME`.",
    ),
    Exit.USAGE: ("An argument, a parameter or the config file is invalid.", "Correct what the message names."),
    Exit.REFUSED: (
        "A safety rule or a check failed, or `stop --after-machine` has left machines to replace.",
        "Look up the message's [tag](rules.md).",
    ),
    Exit.TIMED_OUT: (
        "The rollout made no progress, or the workload cluster stayed unreachable.",
        "Run `capi-rollout explain`. For slow hardware, raise `controlPlaneTimeout` or `workersTimeout`.",
    ),
    Exit.UNREACHABLE: (
        "The management cluster's API is unreachable. A step waits 15 minutes, and Argo retries it up to 50 times.",
        "Check `kubectl get --raw /readyz`.",
    ),
    Exit.INTERRUPTED: (
        "A signal interrupted the step, or you stopped a suspended or queued run.",
        "It is safe to try again. Argo retries an evicted step by itself.",
    ),
    Exit.FORBIDDEN: ("An RBAC permission is missing.", "If a run lacks it, repeat `capi-rollout install`."),
    Exit.CONTRACT: (
        "The step image does not fit the WorkflowTemplate or the cluster's API versions.",
        "Install the image and the template of one release that supports your cluster.",
    ),
    Exit.CLI_TIMEOUT: ("The CLI's `--timeout` expired. The run continues.", "Follow it with `capi-rollout watch`."),
    Exit.CTRL_C: ("You pressed Ctrl-C. The run continues.", "To end it, run `capi-rollout stop`."),
}
"""What each code means, and what to do."""


def exit_code_table() -> str:
    return table(("Code", "Meaning", "What to do"), [(str(code.value), *ENTRIES[code]) for code in Exit])
