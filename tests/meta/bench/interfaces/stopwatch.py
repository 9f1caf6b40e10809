"""Run the commands and functions of a checkout against a lab, and time them."""

import json
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from signal import SIGKILL
from subprocess import PIPE, Popen
from tempfile import TemporaryFile
from typing import NamedTuple

from ci.cluster.settings import BIN
from tests.meta.bench.interfaces import functions
from tests.meta.bench.interfaces.commands import Command
from tests.meta.bench.interfaces.lab import Lab
from tests.meta.bench.table import ROOT, children_cpu_seconds
from tests.support.status.world import RUN

IMPORT_EVERYTHING = """
import contextlib, importlib, pkgutil, guards, workflows
for package in (guards, workflows):
    for module in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        with contextlib.suppress(ImportError):
            importlib.import_module(module.name)
"""


class Timing(NamedTuple):
    seconds: float
    cpu_seconds: float
    requests: int = 0

    def __str__(self) -> str:
        return f"{_duration(self.seconds)} | {_duration(self.cpu_seconds)} | {self.requests or ''}"


class Stopwatch(NamedTuple):
    checkout: Path
    folder: Path
    site: Lab

    def python(self, *arguments: str, folder: str = "", exit_code: int | None = 0) -> tuple[Timing, str]:
        """Run the checkout's code once, and return its timing and its output."""
        environment = os.environ | {
            "PYTHONPATH": str(self.checkout),
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONPYCACHEPREFIX": str(ROOT / "build/bytecode"),  # the checkout may be read-only
            "KUBECONFIG": str(self.site.kubeconfig),
            "KUBECACHEDIR": str(self.folder / "kubectl"),
            "ARGO_SERVER": "",
            "CAPI_ROLLOUT_TALOSCTL": "off",
            "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}",
        }
        command = [sys.executable, "-P", *arguments]
        requests, used, began = self.site.requests(), children_cpu_seconds(), time.perf_counter()
        with (
            TemporaryFile("w+") as errors,
            Popen(command, cwd=self.folder / folder, env=environment, stdout=PIPE, stderr=errors, text=True) as process,
        ):
            assert process.stdout is not None
            if exit_code is None:
                output = process.stdout.readline()
                process.kill()
            else:
                output = process.stdout.read()
            ended_with = process.wait()
            seconds, cpu_seconds = time.perf_counter() - began, children_cpu_seconds() - used
            errors.seek(0)
            expected = -SIGKILL if exit_code is None else exit_code
            assert ended_with == expected, f"{arguments}: exit {ended_with}\n{(output + errors.read())[-3000:]}"
        return Timing(seconds, cpu_seconds, self.site.requests() - requests), output

    def fastest(self, *arguments: str, folder: str = "", exit_code: int | None = 0, repeats: int) -> Timing:
        samples: list[Timing] = []
        while len(samples) < repeats and sum(sample.seconds for sample in samples) < functions.ENOUGH_SECONDS:
            samples.append(self.python(*arguments, folder=folder, exit_code=exit_code)[0])
        return min(samples)

    def commands(self, *rows: Command) -> Iterator[tuple[str, Timing]]:
        for row in rows:
            words, comma, remark = row.name.partition(",")
            repeats = functions.REPEATS if row.is_repeatable else 1
            arguments = ("-m", "workflows", *row.words)
            timing = self.fastest(*arguments, folder=row.folder, exit_code=row.exit_code, repeats=repeats)
            yield f"`{words}`{comma}{remark}", timing

    def functions(self, machines: int) -> Iterator[tuple[str, Timing]]:
        _, output = self.python(functions.__file__, str(machines), RUN)
        for name, *seconds in map(json.loads, output.splitlines()):
            yield f"`{name}()`", Timing(*seconds)


def _duration(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds >= 0.1 else f"{seconds * 1000:.0f} ms"
