"""The program name to show in messages: the installed command, or `python -m workflows` in a clone."""

import re
import shlex
import sys
from pathlib import Path

from guards.shared.messages.cli_hints import MODULE_COMMAND, PROGRAM

_SUBCOMMANDS = (
    "approve|brake|connect|doctor|drill|explain|export|gate open|gate close|gate skip|init|install|plan|rehearse|"
    "release|report|runs|schema|status|stop|submit|uninstall|verify|watch"
)
_PROGRAM_NAME_PATTERN = rf"(?<![\w/=.-])(?:{PROGRAM}|{MODULE_COMMAND}) (?=(?:{_SUBCOMMANDS})(?![\w-]))"
"""Regex that finds the program name in a suggested command, such as `capi-rollout` in `capi-rollout status`.

It matches only before a subcommand, because some Kubernetes objects and folders are named `capi-rollout` too.
"""


def invoked_name() -> str:
    """Return the command that started this process, such as `capi-rollout` or `.venv/bin/python -m workflows`."""
    if Path(sys.argv[0]).parts[-2:] != ("workflows", "__main__.py"):
        return PROGRAM
    return f"{shlex.quote(sys.orig_argv[0])} -m workflows"


def with_invoked_name(text: str) -> str:
    """Give each `capi-rollout` command in the text the program name that the user has typed."""
    return re.sub(_PROGRAM_NAME_PATTERN, lambda _: f"{invoked_name()} ", text)
