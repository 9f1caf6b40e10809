"""Cached rehearsals, so that each is simulated once for all tests."""

import re
import shlex
from functools import cache

from guards.core.verdict import collect_remedies
from guards.output.ending import format_ending
from guards.shared.messages.layout import is_command_line
from guards.shared.messages.sentences import format_with_rule
from tests.support.simulator.rehearsals import example
from workflows.rehearse.play import rehearse_scenario
from workflows.rehearse.rehearsal import Rehearsal
from workflows.rehearse.show import format_timeline, render_summary

COMMAND = re.compile(r"\b(kubectl|talosctl|clusterctl|argo) (-|get |logs |config )|capi-rollout [a-z]+ -")
POD_PATH = re.compile(r"(?<![\w.])/(var/run|etc|tmp)/")
MAX_FIRST_LINE = 180


@cache
def played(name: str, api: str = "v1beta2") -> Rehearsal:
    """Return the cached rehearsal of a scenario in watch mode."""
    return rehearse_scenario(name, api=api, overrides={"enforce": "false"})


@cache
def by_default(name: str) -> Rehearsal:
    """Return the cached result of `rehearse NAME` without flags."""
    return example(name)


@cache
def story(name: str) -> Rehearsal:
    """Return the cached rehearsal of a simulated fault in watch mode, given the fault's name or rule ID.

    Use it for faults that have no regular scenario of the same name.
    """
    return example(name, given={"enforce": "false"})


def assert_readable(rehearsal: Rehearsal) -> None:
    """Assert that no path of a pod is shown, and that a failure has a short cause, and then each command on a line."""
    assert not POD_PATH.search(format_timeline(rehearsal) + render_summary(rehearsal))
    result = rehearsal.result
    if not result.exit:
        return

    lines = format_ending(result)
    assert len(lines[0]) <= MAX_FIRST_LINE, lines[0]
    assert [line for line in lines if not is_command_line(line) and (COMMAND.search(line) or "ext: " in line)] == []

    commands = [line.strip() for line in lines if is_command_line(line)]
    remedies = collect_remedies(result.findings)
    assert commands == [*result.commands, *(command for remedy in remedies for command in remedy.commands)]
    shown = [line.strip() for line in render_summary(rehearsal).splitlines()]
    for command in commands:
        assert shlex.split(command)[0] in ("kubectl", "talosctl", "argo", "capi-rollout"), command
        assert command in shown

    harmless = "\n".join(lines).partition("can lose data")[0]
    assert not any(remedy.command in harmless for remedy in remedies if remedy.is_last_resort and remedy.command)
    if remedies:  # also where only one line is possible
        first_cause = format_with_rule(result.findings[0])
        assert result.sentence.index("; next: ") < max(len(first_cause), 240) + 20, result.sentence
