"""Split the time between two machines with two hooks into its parts, from the watch events of a run's objects.

Each part ends at a *mark*, such as the creation of a hook's pod. All marks are timed by this process when their watch
event arrives. Those of containers include the kubelet's delay in reporting them, about a second.
"""

import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import pairwise
from statistics import mean
from typing import NamedTuple

from urllib3.exceptions import HTTPError

from guards.kube.argo.nodes import nodes_by_id
from guards.kube.lease.annotations import parse_lease_state
from guards.shared.argo.stages import Stage
from tests.meta.bench.table import Row
from tests.system.cluster.gate.support.lab import Lab
from tests.system.cluster.gate.support.verdict import Verdict
from tests.system.cluster.support.management import Object

ARGO, OURS = "Argo's requeue, with the hooks' pods", "our polls and reads"
CONTROLLER = "Cluster API's back-off"
STABLE_SECONDS = 30
"""How long a successor's workloads must stay healthy."""
HOOK_TEMPLATES = ("before-machine", "after-machine")


class Part(NamedTuple):
    what: str
    owner: str
    until: str  # the mark that ends it


def _hook_parts(phase: str, noticed: str) -> tuple[Part, ...]:
    return (
        Part(f"{phase}: the round's pod sees the call, and ends", OURS, "round's pod ended"),
        Part(f"{phase}: Argo creates the hook's pod", ARGO, "hook created"),
        Part(f"{phase}: the pod starts", ARGO, "hook started"),
        Part(f"{phase}: Python starts, and runs the hook", ARGO, "hook ended"),
        Part(f"{phase}: Argo records the result", ARGO, "hook recorded"),
        Part(f"{phase}: the step acts on the result", OURS, noticed),
    )


PARTS = (
    Part("the step sees that the successor is Ready", OURS, Stage.FINISH),
    *_hook_parts("afterMachine", noticed=Stage.CHECK),
    Part(f"the workloads are read, beyond their {STABLE_SECONDS} s", OURS, Stage.PREPARE),
    *_hook_parts("beforeMachine", noticed="permit"),
    Part("Cluster API uses the permit", CONTROLLER, "removal"),
)

Marks = dict[tuple[str, object], float]
"""When each mark was first seen, by its name and the identity of its pod, Argo node or round."""


def marks_in(body: Object) -> Iterator[tuple[str, object]]:
    """Yield the marks that a Lease, a Workflow or a Pod has reached."""
    if body["kind"] == "Lease":
        run_state = parse_lease_state(body).run_state
        yield from ((each.stage, each.number) for each in (run_state.hooks.rounds if run_state else ()))
    elif body["kind"] == "Workflow":
        for key, node in nodes_by_id(body).items():
            if node.get("templateName") in HOOK_TEMPLATES and node["phase"] == "Succeeded":
                yield "hook recorded", key
    else:
        yield from ((mark, body["metadata"]["uid"]) for mark in _marks_of_pod(body))


def _marks_of_pod(pod: Object) -> Iterator[str]:
    node_name = pod["metadata"]["annotations"]["workflows.argoproj.io/node-name"]
    state = next((each["state"] for each in pod["status"].get("containerStatuses", []) if each["name"] == "main"), {})
    if any(f".{template}[" in node_name for template in HOOK_TEMPLATES):
        yield "hook created"
        if "running" in state or "terminated" in state:
            yield "hook started"
        if "terminated" in state:
            yield "hook ended"
    elif "terminated" in state:
        yield "round's pod ended"


@contextmanager
def recording(lab: Lab) -> Iterator[Marks]:
    """Collect the marks of the lab's runs during the block."""
    marks: Marks = {}

    def follow(events: Iterator[Object]) -> None:
        with suppress(HTTPError):  # the end of the block closes the stream
            for event in events:
                for mark in marks_in(event["object"]):
                    marks.setdefault(mark, time.monotonic())

    with ExitStack() as stack:
        for kind in ("leases", "workflows", "pods"):
            events = stack.enter_context(lab.management.api.watch(kind, lab.namespace, 3600))
            threading.Thread(target=follow, args=(events,), daemon=True).start()
        yield marks


def gaps(marks: Marks, seen: Verdict) -> Iterator[list[float]]:
    """Yield the seconds of each of the `PARTS`, for every machine that follows another of its pool."""
    timeline = [(at, name) for (name, _), at in marks.items()]
    timeline += [(each.at, "permit") for each in seen.grants] + [(each.at, "removal") for each in seen.departures]
    for previous, following in pairwise(seen.departures):
        if previous.pool != following.pool:
            continue
        times = [previous.at]
        for part in PARTS:
            times.append(min(at for at, name in timeline if name == part.until and at >= times[-1]))
        ready_at = next(grant.recovered_at for grant in seen.grants if grant.at > previous.at)
        assert ready_at is not None
        yield [
            end - start - (STABLE_SECONDS if part.until == Stage.PREPARE else 0)
            for part, (start, end) in zip(PARTS, pairwise([ready_at, *times[1:]]), strict=True)
        ]


def rows(machines: Sequence[Sequence[float]]) -> Iterator[Row]:
    """Yield the seconds of each part and their sums, for each machine and as a mean."""

    def row(what: str, parts: Sequence[Part]) -> Row:
        sums = [sum(machine[PARTS.index(part)] for part in parts) for machine in machines]
        return Row(what, f"{', '.join(f'{each:.1f}' for each in sums)}; mean {mean(sums):4.1f} s")

    yield from (row(f"  {part.what}", [part]) for part in PARTS)
    for owner in (ARGO, OURS, CONTROLLER):
        yield row(f"  sum: {owner}", [part for part in PARTS if part.owner == owner])
    yield row("Ready to next removal, beyond the deliberate wait", PARTS)
