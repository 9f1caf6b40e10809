"""Delay the next grant after a write to the RolloutPermit has failed or was withheld."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.poll import Poll
from guards.kube.errors import Forbidden, KubeError
from guards.kube.lease.lock import LeaseLost
from guards.kube.ports import Clock
from guards.runner.revocation import PermitWithheld
from guards.shared.remedies import Remedy

INITIAL_RETRY_DELAY = timedelta(seconds=1)
"""The first retry delay after a failed write or probe. It doubles each time, up to `MAX_RETRY_DELAY`."""
MAX_RETRY_DELAY = timedelta(minutes=1)


@dataclass
class BackOff:
    """The growing delay after a failed write or a withheld permit."""

    retry_at: datetime | None = None
    retry_delay: timedelta = INITIAL_RETRY_DELAY
    last_failure: str = ""
    """Why the last write or probe failed, until one succeeds."""
    failure_remedies: tuple[Remedy, ...] = ()

    def reset(self) -> None:
        self.retry_at = None
        self.retry_delay = INITIAL_RETRY_DELAY
        self.last_failure = ""

    def is_over(self, poll: Poll) -> bool:
        return self.retry_at is None or poll.now >= self.retry_at

    @contextmanager
    def on_failure(self, clock: Clock) -> Iterator[None]:
        """Catch a failed or withheld write, remember its cause, and schedule the next attempt with a growing delay."""
        try:
            yield
        except Forbidden:
            raise  # waiting does not bring a permission
        except (KubeError, LeaseLost, PermitWithheld) as error:
            self.retry_at = clock.now() + self.retry_delay
            self.last_failure = str(error)
            self.failure_remedies = error.remedies if isinstance(error, PermitWithheld) else ()
            self.retry_delay = min(2 * self.retry_delay, MAX_RETRY_DELAY)
