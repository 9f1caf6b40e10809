"""Group the commands by task, for `--help` and for docs/cli.md."""

from typing import Any

from typer.core import TyperGroup

COMMANDS_BY_TASK = {
    "Set up": ("install", "init", "connect", "export", "schema", "doctor", "uninstall"),
    "Try a change": ("plan", "verify", "rehearse", "drill"),
    "Roll out": ("submit", "watch", "approve"),
    "Inspect": ("status", "explain", "runs", "report"),
    "Intervene": ("stop", "brake", "release", "gate"),
}


class TaskHelpGroup(TyperGroup):
    """A group whose help has one list of commands for each task."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        width = max(map(len, self.commands))
        for task, names in COMMANDS_BY_TASK.items():
            rows = [(name.ljust(width), self.commands[name].get_short_help_str(formatter.width)) for name in names]
            with formatter.section(task):
                formatter.write_dl(rows)
