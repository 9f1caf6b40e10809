"""How a storage step waits: it repeats an attempt that was refused, or whose request failed."""

from collections.abc import Callable
from typing import TypeVar

from guards.kube.errors import Forbidden, KubeError
from guards.shared.cli_hints import cli_hint
from guards.storage.steps import Refused, StepContext

T = TypeVar("T")

RETRY_PAUSE_SECONDS = 5.0
"""The seconds between two attempts."""
MAX_DENIALS = 3
"""The number of consecutive 401 or 403 responses that end the step. A starting API server can send a few."""


def retry(context: StepContext, monotonic: Callable[[], float], attempt: Callable[[], T], deadline: float) -> T:
    """Repeat `attempt` until it succeeds. Raises Refused if a refusal is final, or lasts until the deadline."""
    last_logged = ""
    denials = 0
    while True:
        try:
            return attempt()
        except Refused as error:
            denials = 0
            refusal = error
        except Forbidden as error:
            denials += 1
            connect = cli_hint("connect", context.hook_values["cluster"], context.hook_values["namespace"])
            refusal = Refused(f"{error}; next: {connect}", final=denials >= MAX_DENIALS)
        except KubeError as error:
            denials = 0
            refusal = Refused(str(error))

        if refusal.is_final or monotonic() + RETRY_PAUSE_SECONDS > deadline:
            raise refusal
        if str(refusal) != last_logged:
            last_logged = str(refusal)
            context.log(f"waiting: {refusal}")
        context.sleep(RETRY_PAUSE_SECONDS)
