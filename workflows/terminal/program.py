"""The program name to show in messages: the installed command, or `python -m workflows` in a clone."""

import re
import shlex
import sys
from pathlib import Path

from guards.shared.cli_hints import MODULE, PROGRAM

_SUBCOMMANDS = (
    "approve|brake|connect|doctor|drill|explain|export|gate open|gate close|gate skip|init|install|plan|rehearse|"
    "release|report|runs|schema|status|stop|submit|uninstall|verify|watch"
)
OWN_COMMAND = rf"(?<![\w/=.-])(?:{PROGRAM}|{MODULE}) (?=(?:{_SUBCOMMANDS})(?![\w-]))"
"""Regex that finds the program name in a suggested command, such as `capi-rollout` in `capi-rollout status`.

It matches only before a subcommand, because some Kubernetes objects and folders are named `capi-rollout` too.
"""


def name() -> str:
    """Return the command that started this process, such as `capi-rollout` or `.venv/bin/python -m workflows`."""
    if Path(sys.argv[0]).parts[-2:] != ("workflows", "__main__.py"):
        return PROGRAM
    return f"{shlex.quote(sys.orig_argv[0])} -m workflows"


def as_typed(text: str) -> str:
    """Give each `capi-rollout` command in the text the program name that the user has typed."""
    return re.sub(OWN_COMMAND, lambda _: f"{name()} ", text)
