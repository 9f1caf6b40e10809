"""Format a simulated rollout as one timeline."""

import re
from collections.abc import Iterator
from itertools import pairwise

from tests.replicated.driver import Operator
from tests.replicated.model import judge
from tests.replicated.model.facts import Finding, Machine, State

LOG_LINE = re.compile(r"(\d\d):(\d\d):(\d\d) +(.*)")
CITES_A_RULE = re.compile(r"\[[\w-]+\]")


def clock(seconds: float) -> str:
    return f"{seconds // 3600:02.0f}:{seconds // 60 % 60:02.0f}:{seconds % 60:06.3f}"


def describe(finding: Finding) -> str:
    if finding.excuse:
        return f"excused {finding.kind} ({finding.excuse}): {finding.text}"
    return f"VIOLATION {finding.kind}: {finding.text}"


def timeline(operator: Operator, *, full_log: bool = False) -> str:
    """Return one timeline of the simulation's events, the safety model's findings and the runs' log lines.

    Without `full_log`, only log lines that cite a rule ID are included.
    """
    history = operator.history
    lines = [*operator.recorder.notes, *_logs(operator, full_log)]
    lines += [(run.started, f"{run.name} is submitted") for run in history.runs]
    lines += [(run.ended, f"{run.name} {run.outcome}: {run.message}") for run in history.runs if run.ended]
    lines += [(grant.at, f"GRANT for {', '.join(grant.machines) or 'no machine'}") for grant in history.grants]
    for each in history.departures:
        lines.append((each.at, f"REMOVAL of {', '.join(each.machines)} {'with' if each.permit else 'without'} permit"))
    lines += [(new.at, change) for old, new in pairwise(history.states) for change in _changes(old, new)]
    lines += [(finding.at, describe(finding)) for finding in judge(history)]
    return "\n".join(f"{clock(at)} {text}" for at, text in sorted(lines, key=lambda line: line[0]))


def _logs(operator: Operator, full: bool) -> Iterator[tuple[float, str]]:
    """Yield the runs' log lines with their simulated time, derived from each line's time of day in whole seconds."""
    at = 0
    for workflow in operator.cluster.runs:
        for match in filter(None, map(LOG_LINE.match, workflow.log.splitlines())):
            at += (int(match[1]) * 3600 + int(match[2]) * 60 + int(match[3]) - at) % 86_400
            if full or CITES_A_RULE.search(match[4]):
                yield at, f"    log: {match[4]}"


def _changes(old: State, new: State) -> Iterator[str]:
    for name, machine in new.machines.items():
        if name not in old.machines or _condition(old.machines[name]) != _condition(machine):
            yield f"  {name}: {_condition(machine)}"
    if old.volumes != new.volumes or old.storage_healthy != new.storage_healthy:
        volumes = (
            " ".join(copy.host if copy.complete else f"({copy.host or 'missing'})" for copy in volume)
            for volume in new.volumes
        )
        yield f"  storage {'healthy' if new.storage_healthy else 'degraded'}: {' | '.join(volumes)}"


def _condition(machine: Machine) -> str:
    if not machine.was_ready:
        return "has a Node" if machine.had_node else "created"
    serving = "serving" if machine.down_since is None else "down"
    return f"{serving}, reported as {'available' if machine.available else 'unavailable'}"
