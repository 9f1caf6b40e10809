"""Format the summary that `watch` and `submit --watch` print when the run has failed."""

from guards.core.verdict import Result
from guards.shared.messages.layout import lay_out_findings
from workflows.live.hook_log import HookLog, format_hook_log


def format_run_failure(result: Result, log: HookLog | None, explain_command: str) -> list[str]:
    prefix = f"exit {int(result.exit)}: " + (f"{result.label}: " if result.label else "")
    quoted = format_hook_log(log)
    return lay_out_findings(
        result.findings, prefix, pause_commands=result.commands, quoted=quoted, explain_command=explain_command
    )
