"""Format a simulated rollout as one timeline."""

import re
from collections.abc import Iterator
from itertools import pairwise

from tests.rollouts.replicated.driver import World
from tests.rollouts.replicated.model import judge
from tests.rollouts.replicated.model.facts import Finding, Machine, State

CITES_A_RULE = re.compile(r"\[[\w-]+\]")


def clock(seconds: float) -> str:
    return f"{seconds // 3600:02.0f}:{seconds // 60 % 60:02.0f}:{seconds % 60:06.3f}"


def describe(finding: Finding) -> str:
    if finding.excuse:
        return f"excused {finding.kind} ({finding.excuse}): {finding.text}"
    return f"VIOLATION {finding.kind}: {finding.text}"


def timeline(world: World, *, full_log: bool = False) -> str:
    """Return one timeline of the simulation's events, the safety model's findings and the runs' log lines.

    Without `full_log`, only log lines that cite a rule ID are included.
    """
    history = world.history
    lines = [(each.at, f"    log: {each.text}") for each in history.log if full_log or CITES_A_RULE.search(each.text)]
    lines += world.recorder.notes
    for call in history.hook_calls:
        lines.append((call.started, f"HOOK {call.phase} {call.machine} {'succeeds' if call.ok else 'fails'}"))
    lines += [(run.started, f"{run.name} is submitted") for run in history.runs]
    lines += [(run.ended, f"{run.name} {run.outcome}: {run.message}") for run in history.runs if run.ended]
    lines += [(grant.at, f"GRANT for {', '.join(grant.machines) or 'no machine'}") for grant in history.grants]
    for each in history.departures:
        what = f"{'UPDATE' if each.in_place else 'REMOVAL'} of {', '.join(each.machines)}"
        lines.append((each.at, f"{what} {'with' if each.permit else 'without'} permit"))
    lines += [(new.at, change) for old, new in pairwise(history.states) for change in _changes(old, new)]
    lines += [(finding.at, describe(finding)) for finding in judge(history)]
    lines.sort(key=lambda line: line[0])
    return "\n".join(f"{clock(at)} {text}".replace("\n", f"\n{'| ':>17}") for at, text in lines)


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
