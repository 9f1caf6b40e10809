"""Group the commands by task, for `--help` and for docs/cli.md."""

from typing import Any

from typer.core import TyperGroup

COMMANDS_BY_TASK = {
    "Everyday commands": ("install", "plan", "submit", "status", "explain", "stop"),
    "Set up": ("init", "connect", "export", "schema", "doctor", "uninstall"),
    "Try a change": ("verify", "rehearse", "drill"),
    "Inspect": ("watch", "runs", "report"),
    "Intervene": ("approve", "brake", "release", "gate"),
}


class TaskHelpGroup(TyperGroup):
    """A group whose help has one list of commands for each task, before the options."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Write nothing, because Typer calls this after it has written the options."""

    def format_help_text(self, ctx: Any, formatter: Any) -> None:
        super().format_help_text(ctx, formatter)
        width = max(map(len, self.commands))
        for task, names in COMMANDS_BY_TASK.items():
            rows = [(name.ljust(width), self.commands[name].get_short_help_str(formatter.width)) for name in names]
            with formatter.section(task):
                formatter.write_dl(rows)
