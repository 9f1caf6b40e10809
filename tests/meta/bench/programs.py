"""Benchmark the startup time of a workflow step, and the size of the image's dependencies."""

import re
from collections.abc import Iterator
from importlib.metadata import distribution
from pathlib import Path

from ci.image.build import UNUSED
from tests.meta.bench.table import ROOT, Row, Sizes, python

BARE = ("-c", "pass")
STEP = ("-m", "guards", "--help")
"""The command for timing a step's startup. `--help` imports everything that a monitoring step needs."""


def programs(sizes: Sizes) -> Iterator[Row]:
    bare, step = (python(*command, times=sizes.times) for command in (BARE, STEP))
    yield Row("start of a step: interpreter and imports", f"{step:.2f} s = {step / bare:.0f}x bare python", "0.3 s")
    yield Row("dependencies in the image, without byte code", f"{megabytes():.0f} MB", "135 MB")


def megabytes() -> float:
    """Return the installed size of the image's locked packages in MB, without bytecode."""
    lock = (ROOT / "ci/image/requirements.lock").read_text()
    names = re.findall(r"^([a-z0-9_.-]+)==", lock, re.MULTILINE | re.IGNORECASE)
    assert names, "ci/image/requirements.lock names no package"
    files = [Path(str(file.locate())) for name in names for file in distribution(name).files or ()]
    files = [file for file in files if not file.parent.match(UNUSED)]
    return sum(file.stat().st_size for file in files if file.suffix != ".pyc" and file.exists()) / 1e6
