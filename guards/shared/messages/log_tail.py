"""Reduce the log of a hook to a few lines that are safe to show."""

import re

from guards.shared.messages.text import printable

MAX_LOG_LINES = 5
MAX_LOG_LINE_CHARS = 200
MAX_LOG_CHARS_IN_MESSAGE = 400  # of the log excerpt in a status message

_EXECUTOR_LINE = re.compile(r'^time=.* argo=true\b|^\{.*"argo":true|^Error: exit status \d+$')
"""The lines that Argo's executor adds to the container's log."""
_ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]")  # an ANSI control sequence, such as a change of color
_MESSAGE_WITH_LOG = re.compile(r"([^\n]*?\(exit code \d+\)): (.*\n.*)", re.DOTALL)
"""Splits Argo's message `main: Error (exit code 1): LOG` into the status and the log."""


def tail_hook_log(log: str) -> tuple[str, ...]:
    """Return the last lines that the hook itself has printed, without blank lines, colors and control characters."""
    lines = []
    for raw_line in re.split(r"[\r\n]", log):
        line = printable(_ESCAPE_SEQUENCE.sub("", raw_line), MAX_LOG_LINE_CHARS).rstrip()
        if line and not _EXECUTOR_LINE.search(line):
            lines.append(line)
    return tuple(lines[-MAX_LOG_LINES:])


def flatten_hook_message(message: str) -> str:
    """Return Argo's message for a failed hook as one line. With `logInMessage`, that message ends with the log.

    `{{` becomes `{ {`, because the text reaches output parameters, where Argo could take it for a template tag.
    """
    if match := _MESSAGE_WITH_LOG.match(message):
        status, full_log = match.groups()
        log = " | ".join(line.strip() for line in tail_hook_log(full_log))
        if len(log) > MAX_LOG_CHARS_IN_MESSAGE:
            log = "…" + log[1 - MAX_LOG_CHARS_IN_MESSAGE :]  # the cause is usually printed last
        message = f"{status}: {log}" if log else status
    return re.sub(r"\{(?=\{)", "{ ", printable(message, len(message)))
