"""Lay out a notification for people, within a receiver's size limit.

The text says what has happened, and then lists the remedies:

    CAUSE
    Instruction of the first remedy:
    COMMAND
"""

from collections.abc import Callable

from guards.core.rollout.messages.notifications import Message
from guards.shared import remedy_wording
from guards.shared.remedies import Remedy
from guards.shared.text import truncate_bytes

_DEFAULT_TEXT_LIMIT_BYTES = 1024 * 1024
_ELLIPSIS_BYTES = 3  # `truncate_bytes` needs room for the "…" that it appends


def format_text(
    message: Message,
    limit: int = _DEFAULT_TEXT_LIMIT_BYTES,
    escape: Callable[[str], str] = str,
    format_command: Callable[[str], str] = str,
) -> str:
    """Return the cause, then a line for each instruction and each command, in at most `limit` bytes.

    The cause is shortened first, down to an eighth of the limit. If that is not enough, the most destructive remedies
    are left out whole.

    `escape` escapes ordinary text for the receiver, and `format_command` formats a command.
    """
    cause = escape(message.cause or message.text)
    reserved_for_cause = min(len(cause.encode()), limit // 8)

    advice = ""
    for introduction, remedy in remedy_wording.with_connecting_words(message.advice):
        lines = _format_remedy(introduction, remedy, escape, format_command)
        if len((advice + lines).encode()) > limit - reserved_for_cause:
            break
        advice += lines

    bytes_for_cause = max(_ELLIPSIS_BYTES, limit - len(advice.encode()))
    return truncate_bytes(cause, bytes_for_cause) + advice


def _format_remedy(
    introduction: str, remedy: Remedy, escape: Callable[[str], str], format_command: Callable[[str], str]
) -> str:
    """Return the remedy's instructions and commands, each after a line break."""
    lines = ""
    for index, (text, commands) in enumerate(remedy_wording.group_instructions(remedy)):
        instruction = introduction + text if index == 0 else text
        capitalized = instruction[0].upper() + instruction[1:]
        punctuation = ":" if commands else "."
        lines += f"\n{escape(capitalized)}{punctuation}"
        lines += "".join(f"\n{format_command(command)}" for command in commands)
    return lines
