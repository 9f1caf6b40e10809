"""Lay out the advice of `explain` as text."""

from typing import NamedTuple

from guards.shared.messages.layout import lay_out
from workflows.live.hook_log import format_hook_log
from workflows.live.situation import Situation
from workflows.status.explain import Advice, build_advice


class Explanation(NamedTuple):
    text: str
    commands: tuple[str, ...]  # those in `text`, in order


def explain_situation(situation: Situation) -> Explanation:
    return render_advice(build_advice(situation))


def render_advice(advice: Advice) -> Explanation:
    details = [line.rstrip(".") for line in advice.details]
    log = format_hook_log(advice.hook_log)
    lines = lay_out(advice.headline, advice.remedies, quoted=log, avoid=advice.avoid, details=details)
    commands = tuple(command for remedy in advice.remedies for command in remedy.commands)
    return Explanation("\n".join(lines), commands)
