"""Build the Result of a failed run, from Argo's message for a pod or from a known cause."""

import re

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube import legacy
from guards.kube.argo.event_output import read_end_event
from guards.kube.ports import Object
from guards.shared.remedies import Remedy

_EXIT_CODE = re.compile(r"exit code (\d{1,3})\)?:? ?(.*)", re.DOTALL)
_FAILURE_EXITS = frozenset(Exit) - {Exit.DONE}


def parse_failure_message(message: str, node: Object | None = None) -> Result | None:
    """Parse Argo's message for a failed pod, such as `main: Error (exit code 3): …`, into a Result.

    Return None if the message has no known exit code. If the pod's Argo node (`node`) recorded an `end` event with the
    same exit code, take the reason and the suggested commands from that event.
    """
    match = _EXIT_CODE.search(message)
    if match is None:
        return None
    digits, detail = match.groups()
    if int(digits) not in _FAILURE_EXITS:
        return None
    code = Exit(int(digits))

    end_event = read_end_event(node or {})
    if end_event is not None and end_event.exit == code:
        result = Result(
            code,
            end_event.message,
            commands=end_event.commands,
            causes=end_event.causes,
            label=end_event.label,
        )
        return result if end_event.causes else legacy.recover_findings(result)

    # The pod stored no matching event, so only the text of Argo's message is left to parse.
    reason, commands = legacy.split_pause_commands(detail.strip() or f"ended with exit code {digits}")
    return legacy.recover_findings(Result(code, reason, commands=commands))


def failure_result(code: Exit, cause: str, remedy: Remedy) -> Result:
    return Result.failed(code, Finding(rule="", text=cause, remedies=(remedy,)))


def stop_result(cause: str, remedy: Remedy) -> Result:
    return Result.failed(Exit.INTERRUPTED, Finding("stopped", cause, remedies=(remedy,)))
