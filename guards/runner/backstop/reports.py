"""The results of a pass, which is one execution of the periodic `backstop` step. Each becomes a line of its log."""

from dataclasses import dataclass

from guards.exits import Exit
from guards.flags import BadInput
from guards.kube.errors import KubeError
from guards.kube.lease.lock import UnreadableLease

_ADVICE_BY_EXIT = {
    Exit.UNREACHABLE: "the next pass retries",
    Exit.FORBIDDEN: "next: kubectl apply -k overlay/management/capi-rollout",
}


@dataclass(frozen=True, slots=True)
class BackstopReport:
    """What a pass has found or done for one Cluster, control plane or namespace."""

    message: str
    exit: Exit = Exit.DONE
    is_noteworthy: bool = False  # whether it belongs in the status message of the pass
    has_unsent_alert: bool = False  # whether a person is needed, and no receiver has been told


def error_report(subject: str, error: KubeError | UnreadableLease | BadInput) -> BackstopReport:
    """Return the report of an error about `subject`, with advice on what happens or should be done next."""
    message = f"{subject}: {error}"
    if error.exit in _ADVICE_BY_EXIT:
        message += f"; {_ADVICE_BY_EXIT[error.exit]}"
    return BackstopReport(message, error.exit)
