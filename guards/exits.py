"""Exit codes of steps, runs and the CLI. 64 and 65 are reserved by Argo's executor."""

from enum import IntEnum


class Exit(IntEnum):
    """The exit code of a step, a run or a CLI command. Argo retries a step after UNREACHABLE and INTERRUPTED."""

    DONE = 0
    """The rollout is complete, or there was nothing to do.

    There is nothing to do if the cluster is up to date, is still being created or is only scaling, or if a newer run
    supersedes this one.
    """
    BUG = 1
    """Internal error, or the outcome of the run is unknown."""
    USAGE = 2
    """Invalid parameters or flags. Nothing was changed."""
    REFUSED = 3
    """A safety rule failed, before or during the rollout."""
    TIMED_OUT = 4
    """Timed out: the rollout made no progress, or the workload cluster stayed unreachable."""
    UNREACHABLE = 69
    """The management API was unreachable for 15 minutes."""
    INTERRUPTED = 75
    """Interrupted by a signal. It is safe to retry."""
    FORBIDDEN = 77
    """An RBAC permission is missing."""
    CONTRACT = 78
    """The step's container image is incompatible with the WorkflowTemplate or with the cluster's API versions."""
    CLI_TIMEOUT = 124
    """The CLI's `--timeout` expired. The run continues."""
    CTRL_C = 130
    """The CLI was interrupted with Ctrl-C. The run continues."""


RETRIED_EXIT_CODES = (-1, Exit.UNREACHABLE, Exit.INTERRUPTED, 128, 137, 143, 255)
"""The exit codes after which Argo retries a step.

Argo reports -1 if the pod was deleted or never ran. The container runtime reports 128 if it could not start the
container, 137 and 143 after a signal, and 255 if it has lost the container, as in a power cut.
"""
RETRIED_IN_A_FAILED_POD = (Exit.DONE, *RETRIED_EXIT_CODES)
"""The same for a pod that has failed. An eviction or a Node's shutdown can fail it after its step has succeeded."""
