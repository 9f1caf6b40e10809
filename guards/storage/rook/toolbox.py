"""Run `ceph` in Rook's toolbox, so that no command takes effect after we have stopped waiting for it.

Closing an exec connection does not end its process, and an exec may start late. A delayed `ceph osd purge` could then
act on a state that was checked minutes ago. So each command carries a deadline on the pod's own clock: it is killed at
that time, and does not start after it.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

from guards.kube.api.clock import monotonic_seconds
from guards.kube.ports import Object
from guards.shared.messages.remedies import Remedy, inspection_remedy
from guards.shared.messages.text import printable
from guards.storage.rook.objects import TOOLBOX_SELECTOR, ceph_command
from guards.storage.rook.pod_exec import CommandResult, Container, exec_in_container
from guards.storage.rook.setup import missing_toolbox_obstacle
from guards.storage.steps import Refused, StepContext
from guards.storage.volumes import POD, is_ready

_COMMAND_TIMEOUT_SECONDS = 30
_SESSION_SECONDS = 60
"""How long after a Toolbox was opened its commands may still run."""
_RESULT_MARGIN_SECONDS = 5
"""How much longer the connection stays open, so that the exit code of a killed command can arrive."""
_MAX_DATE_ERROR_LENGTH = 200
_MAX_CEPH_ERROR_LENGTH = 300

DEADLINE_SCRIPT = (
    "left=$(($1 - $(date +%s) - 1)); shift; "  # one second less, because `date` rounds down
    '[ "$left" -gt 0 ] || exit 124; '
    'exec timeout -s KILL "$left" "$@"'
)
"""A shell script whose arguments are a deadline, in seconds since 1970, and a command."""
_TIMEOUT_EXIT_CODES = (124, 137)
"""The exit codes of `DEADLINE_SCRIPT` for a command that was too late to start, and for one that was killed."""

CommandRunner = Callable[[Sequence[str], float], CommandResult]
"""Runs a command in the toolbox, and waits for up to that many seconds."""


class Toolbox:
    """A session in the toolbox, Rook's pod with the `ceph` CLI. It reads the pod's clock once, when it is opened."""

    def __init__(self, namespace: str, run: CommandRunner, monotonic: Callable[[], float] = monotonic_seconds) -> None:
        self.namespace = namespace
        self._run = run
        self._monotonic = monotonic

        clock = run(("date", "+%s"), _COMMAND_TIMEOUT_SECONDS)
        if clock.exit_code or not clock.stdout.strip().isdecimal():
            errors = printable(clock.stderr, _MAX_DATE_ERROR_LENGTH)
            raise Refused(f"the toolbox in {namespace} cannot run date: {errors}")
        self._opened_on_pod_clock = int(clock.stdout)
        self._opened_at = monotonic()

    def read_json(self, *arguments: str) -> Any:
        """Return a command's JSON."""
        try:
            return json.loads(self.run(*arguments))
        except ValueError as error:
            raise Refused(f"`ceph {' '.join(arguments)}` in {self.namespace} printed no JSON: {error}") from error

    def run(self, *arguments: str, partial: bool = False, within: int = _SESSION_SECONDS) -> str:
        """Run `ceph` with these arguments, and return its output. Raise Refused if it fails or times out.

        With `partial`, the output of a failed command is returned too, as when only some OSDs answer. The command is
        killed at the latest `within` seconds after the Toolbox was opened.
        """
        elapsed = int(self._monotonic() - self._opened_at)
        deadline = self._opened_on_pod_clock + min(elapsed + _COMMAND_TIMEOUT_SECONDS, within)
        # The second "sh" is the script's $0.
        command = ("sh", "-c", DEADLINE_SCRIPT, "sh", str(deadline), "ceph", "--format=json", *arguments)
        result = self._run(command, _COMMAND_TIMEOUT_SECONDS + _RESULT_MARGIN_SECONDS)

        subject = f"`ceph {' '.join(arguments)}` in {self.namespace}"
        check = [self.inspection("health detail", "check Ceph's health")]
        if result.exit_code in _TIMEOUT_EXIT_CODES:
            raise Refused(
                f"{subject} did not finish in time: the toolbox is slow, or a daemon does not answer", remedies=check
            )
        if result.exit_code and not partial:
            errors = printable(result.stderr.strip(), _MAX_CEPH_ERROR_LENGTH)
            raise Refused(f"{subject} ended with {result.exit_code}: {errors}", remedies=check)
        return result.stdout

    def inspection(self, command: str, instruction: str) -> Remedy:
        """Return the remedy in which a person runs this `ceph` command, which only reads."""
        return inspection_remedy(instruction, ceph_command(self.namespace, command))


def open_toolbox(call: StepContext) -> Toolbox:
    """Open a session in a Ready toolbox pod, with the account that may change Ceph."""
    container = require_toolbox(call)
    endpoint = call.get_write_client().connection.endpoint
    return Toolbox(
        call.entry.namespace, lambda command, seconds: exec_in_container(endpoint, container, command, seconds)
    )


def require_toolbox(call: StepContext) -> Container:
    """Return a Ready toolbox, or raise Refused. It needs only the read-only account."""
    namespace = call.entry.namespace
    for container in call.reader.list(POD, namespace, TOOLBOX_SELECTOR, _ready_container):
        if container is not None:
            return container
    obstacle = missing_toolbox_obstacle(namespace)
    raise Refused(obstacle.cause, remedies=obstacle.remedies)


def _ready_container(pod: Object) -> Container | None:
    metadata = pod["metadata"]
    if not is_ready(pod):
        return None
    return Container(metadata["namespace"], metadata["name"], pod["spec"]["containers"][0]["name"])
