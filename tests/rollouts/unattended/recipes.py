"""An operator who types the printed commands into the real CLI of an installation."""

import json
import re
import shlex
from types import SimpleNamespace
from unittest.mock import patch

from guards.shared.check_specs import encode_checks
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import Installation
from tests.support.workloads import WithWorkloads


class WithDaemonSet(WithWorkloads, Installation):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, preconditions="workloads", **options)


def type_in(site, command: str) -> str:
    """Run the command without waiting for a run, and return its output on one line."""
    if " submit " in command:
        site.pause_after_a_stop()
    if found := re.search(r" --replace (\S+)( --data-exists-elsewhere)?", command):  # the person attends the run
        site.submit(replaceMachine=found[1], repairMachines=found[1] if found[2] else "")
        return ""
    terminal = Terminal(site)
    terminal.client, site.client = site, "person"
    site.connection = SimpleNamespace(endpoint=SimpleNamespace(cert_file=None))  # `plan` reads the certificate
    program, *words = (word for word in shlex.split(command) if word != "--watch")
    try:
        with patch("workflows.plan.ahead.manages_itself", return_value=False):  # the simulator serves no Nodes
            output = terminal._cli(words) if program == "capi-rollout" else terminal.run(command)
    finally:
        site.client = "step"
    site.note(f"$ {command}\n{output.text}")
    if words[0] == "stop":
        site.stopped_at = site.now()
        site.referee.stopped()
    return " ".join(output.text.split())


def cli(site, words: str) -> str:
    return type_in(site, f"capi-rollout {words} --cluster homelab")


def remedies(site) -> list[dict]:
    return json.loads(cli(site, "explain -o json"))["remedies"]


def remedy_with(site, words: str) -> dict:
    return next(remedy for remedy in remedies(site) if words in remedy["command"])


def follow(site, remedy: dict) -> None:
    for step in (*remedy["first"], remedy):
        if step["command"]:
            type_in(site, step["command"])
            site.live(20)


def settle(site, hours: int = 2):
    site.live(5)
    site.live(hours * 3600, until=lambda: not site.unfinished)
    assert not site.unfinished
    return site.runs[-1]


def pages(site, since: float = 0) -> list[str]:
    return [message.text for message in site.messages if message.urgent and message.at >= since]


def add_check(site, passes) -> None:
    site.check(passes)
    site.settings["checks"] = encode_checks([*site.checks])


def start(site, pool: str):
    """Commit to the pool, and return the run once its first machine has begun to leave."""
    site.push(pool)
    if pool != "cp":
        site.submit()
    return site.until_removed()
