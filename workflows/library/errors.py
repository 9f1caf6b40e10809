"""The errors of the Python API, and their translation from those of the commands."""

from collections.abc import Iterator
from contextlib import contextmanager

from guards.exits import Exit
from guards.flags import BadInput
from guards.kube.errors import KubeError
from guards.shared.messages.cli_hints import reword_for_python_api
from workflows.site import SiteError
from workflows.terminal.problem import CommandError, Unconfirmed


class RunError(Exception):
    """A run could not be submitted or awaited. The message gives the cause and the next step.

    `exit_code` is the code that `capi-rollout submit` exits with in the same case: 2 for invalid input, 69 if the
    server is unreachable, 77 if a permission is missing, 78 if the WorkflowTemplate is missing or incompatible.
    """

    def __init__(self, message: str, exit_code: int = Exit.USAGE) -> None:
        super().__init__(message)
        self.exit_code = int(exit_code)


class MaybeSubmitted(RunError):
    """The create request got no valid response, so the run may exist. List the Workflows before you submit again.

    With `replaceMachine`, it can also be the delete request, so the Machine may be going.
    """


class StillRunning(RunError):
    """`wait` gave up before the run finished. The run is unaffected, and you can call `wait` again."""


@contextmanager
def translate_errors() -> Iterator[None]:
    """Turn the errors of the command line's code into RunError, with advice for a Python caller."""
    try:
        yield
    except Unconfirmed as error:
        raise MaybeSubmitted(str(error), error.exit) from error
    except SiteError as error:
        raise RunError(str(error)) from error
    except (CommandError, KubeError, BadInput) as error:
        raise RunError(reword_for_python_api(str(error)), error.exit) from error
