"""Group the cluster tests by what they share, start the longest groups first, and record how long each takes."""

import json
import os
from collections import Counter
from math import inf
from pathlib import Path

import pytest

HERE = Path(__file__).parent
RECORDED = HERE / "durations.json"


def group_of(item: pytest.Item) -> str:
    """Return the name of the tests that must run in one process with this one, because they share a lab."""
    if item.get_closest_marker("plays"):
        return "stage"
    module = item.path.relative_to(HERE).with_suffix("").as_posix()
    if {"new_lab", "earlier_lab"} & set(item.fixturenames):  # its lab is its own
        return f"{module}:{item.name}".replace("[", "-").replace("]", "")  # xdist ignores a group name with a bracket
    return module


def schedule(items: list[pytest.Item]) -> None:
    """Assign the pytest-xdist groups, and sort them. xdist keeps that order only with --no-loadscope-reorder."""
    seconds = json.loads(RECORDED.read_text())
    ranks = {}
    for item in items:
        if item.path.is_relative_to(HERE):
            group = group_of(item)
            item.add_marker(pytest.mark.xdist_group(group))
            item.user_properties.append(("group", group))
            ranks[item] = -seconds.get(group, inf), group  # a group without a record may be the longest
    items.sort(key=lambda item: ranks.get(item, (0, "")))


def report(terminal: pytest.TerminalReporter) -> None:
    """Print the duration of each group, with its fixtures. With UPDATE_DURATIONS=1, also record it."""
    seconds = Counter()
    for reports in terminal.stats.values():
        for phase in reports:
            if isinstance(phase, pytest.TestReport) and (group := dict(phase.user_properties).get("group")):
                seconds[group] += phase.duration
    if not seconds:
        return
    terminal.section("durations of the cluster tests")
    for group, duration in seconds.most_common():
        terminal.line(f"{duration:5.0f} s  {group}")
    if os.environ.get("UPDATE_DURATIONS") == "1":
        recorded = json.loads(RECORDED.read_text()) | {group: round(duration) for group, duration in seconds.items()}
        RECORDED.write_text(json.dumps(recorded, indent=2, sort_keys=True) + "\n")
