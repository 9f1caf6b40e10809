"""Run `ceph` in Rook's toolbox, so that no command takes effect after we have stopped waiting for it.

Closing an exec does not end its process, and an exec may start late. So each command carries a deadline on the pod's
own clock: it is killed then, and does not start afterwards.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

from guards.kube.api.clock import steady
from guards.kube.ports import Object
from guards.shared.text import printable
from guards.storage.rook.objects import TOOLBOX, ceph_command
from guards.storage.rook.pod_exec import Container, Finished, execute
from guards.storage.rook.setup import missing_toolbox
from guards.storage.steps import Call, Refused
from guards.storage.volumes import POD, is_ready

COMMAND_SECONDS = 30
LIFETIME = 60
"""For how many seconds one Toolbox works."""

BOUNDED = 'left=$(($1 - $(date +%s) - 1)); shift; [ "$left" -gt 0 ] || exit 124; exec timeout -s KILL "$left" "$@"'
"""A shell script whose arguments are a deadline, in seconds since 1970, and a command."""
_LATE = (124, 137)

Run = Callable[[Sequence[str], float], Finished]
"""Runs a command in the toolbox, and waits for up to that many seconds."""


class Toolbox:
    def __init__(self, namespace: str, run: Run, monotonic: Callable[[], float] = steady) -> None:
        self.namespace, self._run, self._monotonic = namespace, run, monotonic
        clock = run(("date", "+%s"), COMMAND_SECONDS)
        if clock.code or not clock.output.strip().isdecimal():
            raise Refused(f"the toolbox in {namespace} cannot run date: {printable(clock.errors, 200)}")
        self._opened_there, self._opened = int(clock.output), monotonic()

    def read(self, *words: str) -> Any:
        """Return a command's JSON."""
        try:
            return json.loads(self.run(*words))
        except ValueError as error:
            raise Refused(f"`ceph {' '.join(words)}` in {self.namespace} printed no JSON: {error}") from error

    def run(self, *words: str, partial: bool = False, within: int = LIFETIME) -> str:
        """Return a command's output. Raise Refused if it fails; with `partial`, only if it is late.

        It ends at the latest `within` seconds after the Toolbox was opened.
        """
        deadline = self._opened_there + min(int(self._monotonic() - self._opened) + COMMAND_SECONDS, within)
        done = self._run(
            ("sh", "-c", BOUNDED, "sh", str(deadline), "ceph", "--format=json", *words), COMMAND_SECONDS + 5
        )
        what, look = f"`ceph {' '.join(words)}` in {self.namespace}", f"Next: run {self.by_hand('health detail')}"
        if done.code in _LATE:
            raise Refused(f"{what} did not finish in time: the toolbox is slow, or a daemon does not answer. {look}")
        if done.code and not partial:
            raise Refused(f"{what} ended with {done.code}: {printable(done.errors.strip(), 300)}. {look}")
        return done.output

    def by_hand(self, command: str) -> str:
        return f"`{ceph_command(self.namespace, command)}`"


def toolbox_of(call: Call) -> Toolbox:
    container, endpoint = require_toolbox(call), call.changer().connection.endpoint
    return Toolbox(call.entry.namespace, lambda command, seconds: execute(endpoint, container, command, seconds))


def require_toolbox(call: Call) -> Container:
    """Return a Ready toolbox, or raise Refused. It needs only the read-only account."""
    namespace = call.entry.namespace
    container = next(filter(None, call.reader.list(POD, namespace, TOOLBOX, _ready_container)), None)
    if container is None:
        _, cause, remedies = missing_toolbox(namespace)
        raise Refused(cause, remedies=remedies)
    return container


def _ready_container(pod: Object) -> Container | None:
    head = pod["metadata"]
    return Container(head["namespace"], head["name"], pod["spec"]["containers"][0]["name"]) if is_ready(pod) else None
