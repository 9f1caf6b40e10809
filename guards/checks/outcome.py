"""The result of evaluating a check once, and the limits of one evaluation."""

from dataclasses import dataclass, field
from enum import StrEnum

from guards.kube.api.exchange import Limits

CHECK_TIMEOUT_SECONDS = 10.0  # for one evaluation, including all its requests
MAX_RESPONSE_BYTES = 2 * 1024 * 1024
"""The size limit of a query result or a page of objects. Parsing takes about ten times as much memory."""
MAX_OBJECT_BYTES = 8 * 1024 * 1024
"""The size limit of one object. etcd stores 1.5 MiB by default, and JSON escapes can expand that to 6 MiB."""
CHECK_LIMITS = Limits(
    total_seconds=CHECK_TIMEOUT_SECONDS,
    read_seconds=CHECK_TIMEOUT_SECONDS,
    max_body_bytes=MAX_OBJECT_BYTES,
    max_attempts=1,
    objects_per_page=50,
    max_page_bytes=MAX_RESPONSE_BYTES,
)
MAX_PARALLEL_CHECKS = 16  # outside a run, which has a thread for each
MAX_OUTCOME_LENGTH = 400  # of an outcome's message, in characters
MAX_NAMED_FAILURES = 3  # the failing objects or series that a message names


class CheckState(StrEnum):
    PASSING = "passing"
    FAILING = "failing"
    """The source answered, and the answer is not healthy or cannot be used."""
    UNKNOWN = "unknown"
    """The source could not be queried. This never passes, but the query may work from another network or identity."""


@dataclass(frozen=True, slots=True)
class CheckOutcome:
    state: CheckState
    message: str  # the observed value, or the error message
    lacks_access: bool = field(default=False, compare=False)
    """Whether a credential or a permission is missing or was rejected, which waiting does not change."""
    needs_connect: bool = field(default=False, compare=False)
    """Whether `message` advises running `capi-rollout connect`."""


class UnusableCredential(Exception):
    """Raised if a health check's credential is missing or invalid. The message never quotes the credential."""


class MissingKubeconfig(UnusableCredential):
    """Raised if no kubeconfig is stored for the workload cluster. Unlike a failed read, that never ends by itself."""


class NotConnected(MissingKubeconfig):
    """Raised if the missing kubeconfig is the one that `capi-rollout connect` stores."""


def summarize_failures(failing: list[str], total: int, noun: str) -> CheckOutcome:
    """Summarize failures, such as `2 of 40 Volume objects: a (...), b (...)`."""
    summary = ", ".join(failing[:MAX_NAMED_FAILURES])
    if len(failing) > MAX_NAMED_FAILURES:
        summary += ", ..."
    if total != 1:
        summary = f"{len(failing)} of {total} {noun}: {summary}"
    return CheckOutcome(CheckState.FAILING, summary)
