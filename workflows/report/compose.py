"""What is left of a run, put together."""

from collections.abc import Iterable, Iterator
from datetime import datetime
from itertools import groupby

from guards.core.rollout.brake import without_brake
from guards.core.verdict import RULE
from guards.kube.fields import created
from guards.kube.ports import Object
from workflows.report.log import lasted, log_of, pods
from workflows.report.record import Line, Mark, Report, Slot, Step
from workflows.report.remains import Remains
from workflows.report.slots import slots
from workflows.status.document import run_status
from workflows.status.run import read_run


def compose(found: Remains) -> Report:
    """Raises Malformed."""
    run = read_run(found.workflow)
    log, steps = log_of(found.workflow), tuple(_steps(found.workflow))
    ended = run.ended_at or max((step.ended_at for step in steps), default=created(found.workflow))
    snapshot = found.now.look.snapshot
    places = slots(log, ended, [machine for machine in snapshot.machines if machine.created_at >= run.created_at])
    marks = [*_findings(log), *_acts(found, run.uid), *_warnings(found, places, run.created_at, ended)]
    return Report(
        cluster=snapshot.cluster.name,
        namespace=snapshot.cluster.namespace,
        run=run_status(run, found.now.namespace),
        began_at=steps[0].began_at if steps else run.created_at,
        ended_at=ended,
        steps=steps,
        slots=places,
        marks=tuple(sorted(marks, key=lambda mark: mark.at)),
        missing=(*found.unread, *(f"{line.step}: {line.text}" for line in log if line.at is None)),
        log=log,
    )


def _steps(workflow: Object) -> Iterator[Step]:
    """Those that had a pod."""
    for name, attempts in groupby(pods(workflow), key=lambda each: each[0]):
        times = [lasted(pod) for _, pod in attempts]
        instants = [instant for each in times for instant in each if instant is not None]
        if instants:
            yield Step(name=name, began_at=min(instants), ended_at=max(instants), attempts=len(times))


def _findings(log: Iterable[Line]) -> Iterator[Mark]:
    """What a rule had to say, each text once, and the last word of a step that ended the run."""
    listed = set()
    for line in log:
        text, ended = without_brake(line.text.strip())[0].rstrip("."), line.text.startswith("exit ")
        rule = RULE.search(text)
        if line.at is not None and (rule or ended) and text not in listed:
            listed.add(text)
            yield Mark(at=line.at, what=text, rule=rule[1] if rule else "", grave=ended)


def _acts(found: Remains, uid: str) -> Iterator[Mark]:
    for act in found.now.ledger.acts:
        if act.run == uid:
            yield Mark(at=act.at, what=f"{act}: {act.why}", rule="act")


def _warnings(found: Remains, places: Iterable[Slot], since: datetime, until: datetime) -> Iterator[Mark]:
    """What controllers have warned of meanwhile, about machines that were replaced or down."""
    names = {span.machine for place in places for span in place.spans}
    for event in found.events:
        if event.about in names and since <= event.at <= until:
            yield Mark(at=event.at, what=f"{event.about}: {event.what}")
