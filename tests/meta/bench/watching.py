"""Benchmark the real step against a kubectl and jq polling loop, both watching the same API server.

For the same change, both print the same text, such as `notReady 1 (w-0)`.
"""

import math
import os
import random
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from tests.meta.bench.program import Program
from tests.meta.bench.stand_ins.homelab import CONTROL_PLANES, DEPLOYMENTS, MACHINES, SETS, rolling
from tests.meta.bench.stand_ins.management import Management
from tests.meta.bench.table import Row, Sizes
from tests.support.api.kubeconfigs import kubeconfig

STEP = (sys.executable, "-m", "guards", "workers", "--cluster-name", "homelab", "--scope", "workers")
LOOP = """
while kubectl get machines -o json | jq -r '
  [.items[] | select(any(.status.conditions[]; .type == "Ready" and .status == "True") | not) | .metadata.name]
  | "notReady \\(length) (\\(if length > 0 then join(", ") else "none" end))"'
do sleep "$PAUSE"; done
"""
WELL = "notReady 0 (none)"
TOOLS = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "capi-rollout/bin"
"""The folder in which `scripts/install --cluster` installs kubectl."""


def watching(sizes: Sizes, meanwhile: Callable[[], object]) -> Iterator[Row]:
    """Yield benchmark rows that compare the workflow step with a kubectl and jq polling loop.

    `meanwhile` is called while both are measured on an unchanging cluster.
    """
    path = f"{TOOLS}{os.pathsep}{os.environ['PATH']}"
    missing = no_loop(path)
    if missing:
        yield Row("a loop of kubectl and jq beside the step", missing, "scripts/install --cluster; apt-get install jq")
    with ExitStack() as stack:
        server = stack.enter_context(closing(Management(rolling(13))))
        folder = Path(stack.enter_context(TemporaryDirectory()))
        home = {"KUBECONFIG": str(kubeconfig(folder / "config", server.url)), "HOME": str(folder)}
        programs = [stack.enter_context(closing(Program("capi-rollout", *STEP, **home)))]
        if not missing:
            loop = Program("kubectl", "bash", "-c", LOOP, **home, PATH=path, PAUSE=str(sizes.pause))
            programs.append(stack.enter_context(closing(loop)))
        for program in programs:
            program.says(WELL, 0)
        scene = Scene(server, programs)
        yield from at_rest(scene, sizes, meanwhile)
        yield from changes(scene, sizes)
        yield storm(scene, sizes)


def no_loop(path: str) -> str:
    """Return why the kubectl and jq loop cannot run with this PATH. Empty if it can."""
    missing = [tool for tool in ("kubectl", "jq") if not shutil.which(tool, path=path)]
    return f"left out: no {' and no '.join(missing)}" if missing else ""


class Scene:
    """A fake API server and the programs that watch it: the step, and the kubectl loop if available."""

    def __init__(self, server: Management, programs: list[Program]) -> None:
        self.server, self.programs = server, programs

    def change(self, ready: str) -> list[float]:
        """Set a worker's Ready condition, and return the seconds until each program reports it."""
        worker = self.server.objects[MACHINES][CONTROL_PLANES]
        next(each for each in worker["status"]["conditions"] if each["type"] == "Ready")["status"] = ready
        words = WELL if ready == "True" else f"notReady 1 ({worker['metadata']['name']})"
        now = time.monotonic()
        self.server.changed(MACHINES, worker)
        return [program.says(words, now) for program in self.programs]

    def asked(self) -> list[float]:
        return [self.server.requests(program.name) for program in self.programs]

    def used(self) -> list[float]:
        return [program.used() for program in self.programs]


def at_rest(scene: Scene, sizes: Sizes, meanwhile: Callable[[], object]) -> Iterator[Row]:
    began, asked, used = time.monotonic(), scene.asked(), scene.used()
    meanwhile()
    Event().wait(max(0.0, began + sizes.quiet - time.monotonic()))
    minutes = (time.monotonic() - began) / 60
    requests = [(now - before) / minutes for now, before in zip(scene.asked(), asked, strict=True)]
    seconds = [(now - before) / minutes for now, before in zip(scene.used(), used, strict=True)]
    yield from compared("requests while nothing changes", requests, "{:.1f} a minute", "15 a minute")
    yield from compared("processor time while nothing changes", seconds, "{:.2f} s a minute")


def changes(scene: Scene, sizes: Sizes) -> Iterator[Row]:
    dice, taken = random.Random(0), []
    for number in range(sizes.changes):
        Event().wait(dice.uniform(0, sizes.pause))  # the loop has just polled, so randomize the next change
        taken.append(scene.change("True" if number % 2 else "False"))
    for part, target in ((0.5, "1 s"), (0.95, "3 s")):
        found = [sorted(each)[math.ceil(part * len(each)) - 1] for each in zip(*taken, strict=True)]
        yield from compared(f"from a change in the API to its line, p{part * 100:.0f}", found, "{:.2f} s", target)


def storm(scene: Scene, sizes: Sizes) -> Row:
    """Measure the step's request rate while three kinds each change a hundred times a second."""
    before, until = scene.asked()[0], time.monotonic() + sizes.storm
    while time.monotonic() < until:
        for path in (MACHINES, SETS, DEPLOYMENTS):
            scene.server.changed(path, scene.server.objects[path][0])
        Event().wait(0.01)
    requests = (scene.asked()[0] - before) / sizes.storm
    return Row("requests while everything changes all the time", f"{requests:.1f} a second", "2 a second")


def compared(what: str, figures: Iterable[float], form: str, target: str = "-") -> Iterator[Row]:
    """Yield a row for the step's figure, and one for the kubectl loop's with its ratio to the step's."""
    step, *loop = figures
    yield Row(what, form.format(step), target)
    for figure in loop:
        times = f"{figure / step:.1f}x" if step else "-"
        yield Row("  the same by a loop of kubectl and jq", f"{form.format(figure)} = {times}")
