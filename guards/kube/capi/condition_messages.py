"""Turn the messages of Cluster API conditions into short lines for logs and notifications.

A bootstrap provider's error can quote the machine configuration, which contains secrets, so it is redacted. Such an
error can also appear in the message of the Ready condition, which is a summary of the other conditions:

    * InfrastructureReady: no host is available
    * NodeHealthy: Waiting for a Node
"""

import re
from collections.abc import Iterator

from guards.kube.capi.conditions import Condition
from guards.kube.capi.redaction import redact_config
from guards.shared.text import printable

MAX_REASON_CHARS = 200
"""The maximum number of characters kept from a condition's message."""
MAX_CAUSE_CHARS = 320
"""The maximum length of a cause in characters.

The longest MachineSet preflight message (version skew) has about 230.
"""
BOOTSTRAP_CONDITIONS = ("BootstrapConfigReady", "BootstrapReady")
"""The same condition under its v1beta2 name and its v1beta1 name."""
_FLATTEN_INPUT_FACTOR = 8
"""How many times the output limit is read from a message, which shrinks when its whitespace is collapsed."""
_PREAMBLE = ""
"""The key in a parsed Ready message for the text before the first condition type."""
_BULLET = re.compile(r"^ *\* ", re.MULTILINE)
_SUMMARY_ENTRY = re.compile(r"^\* ([\w./-]+):", re.MULTILINE)


def describe_condition(condition_type: str, reported: Condition, limit: int = MAX_CAUSE_CHARS) -> str:
    """Return `reason: message` of a Machine's condition."""
    if condition_type in BOOTSTRAP_CONDITIONS:
        message = redact_config(reported.message)
    elif condition_type in ("Ready", "Available"):
        message = "\n* ".join(summary_lines(reported.message))
    else:
        message = reported.message
    return flatten_message(f"{reported.reason}: {message}".strip(": "), limit)


def flatten_message(message: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Flatten a condition's message, which may be a nested bullet list, into one line of at most `limit` characters."""
    bullets = _BULLET.split(message[: _FLATTEN_INPUT_FACTOR * limit])
    entries = [" ".join(bullet.split()) for bullet in bullets]
    line = "; ".join(entry for entry in entries if entry)
    line = line.replace(":; ", ": ")  # an entry that ends with a colon introduces the next one
    return printable(line, limit)


def parse_summary(message: str) -> dict[str, str]:
    """Split the message of a Ready condition by condition type.

    It has lines such as `* NodeHealthy: ...`. Any text before the first of them is stored under `_PREAMBLE`.
    """
    parts = [_PREAMBLE, *_SUMMARY_ENTRY.split(message)]  # types alternate with their details
    entries = zip(parts[::2], parts[1::2], strict=True)
    return {condition_type: detail.strip().removeprefix("* ") for condition_type, detail in entries}


def summary_lines(message: str) -> Iterator[str]:
    """Yield the entries in the message of a Ready condition, ending with a redacted bootstrap error if there is one."""
    for condition_type, detail in parse_summary(message).items():
        if condition_type in BOOTSTRAP_CONDITIONS:
            yield f"{condition_type}: {redact_config(detail)}"
            return  # what follows may be more lines of the quoted configuration
        if condition_type in (_PREAMBLE, "NodeHealthy"):
            yield detail
        else:
            yield f"{condition_type}: {detail}"
