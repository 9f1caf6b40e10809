"""`scripts/bench --interfaces [CHECKOUT]`: time every command and public function, and print a Markdown table.

Each runs on a small input and on one that is ten times as large. The inputs and the lab always come from this
checkout, so the figures of two checkouts can be compared. `commands` and `functions` list the rows.
"""

import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.meta.bench.interfaces import commands, functions
from tests.meta.bench.interfaces.inputs import write_inputs
from tests.meta.bench.interfaces.lab import end_runs, lab, passing_drills
from tests.meta.bench.interfaces.stopwatch import IMPORT_EVERYTHING, Stopwatch, Timing
from tests.meta.bench.table import ROOT


class Size(NamedTuple):
    clusters: int
    machines: int
    files: int


SMALL, LARGE = Size(clusters=10, machines=7, files=200), Size(clusters=100, machines=70, files=2000)


def measure(checkout: Path, folder: Path, size: Size) -> Iterator[tuple[str, Timing]]:
    folder.mkdir()
    write_inputs(folder, *size)
    with lab(folder, size.clusters, size.machines) as site:
        watch = Stopwatch(checkout, folder, site)
        watch.python("-c", IMPORT_EVERYTHING)  # writes the bytecode
        yield "`import hera.workflows`", watch.fastest("-c", "import hera.workflows", repeats=functions.REPEATS)
        yield from watch.commands(*commands.OFFLINE, *commands.INSTALLING, *commands.INSTALLED)
        with passing_drills(site):
            yield from watch.commands(commands.DRILL)
            yield from watch.functions(size.machines)
        yield from watch.commands(*commands.WITH_A_RUN)
        end_runs(site)
        yield from watch.commands(commands.UNINSTALL)


def main(checkout: Path = ROOT) -> None:
    timings: dict[str, list[Timing]] = {}
    with TemporaryDirectory() as folder:
        for size in (SMALL, LARGE):
            for name, timing in measure(checkout.absolute(), Path(folder, str(size.clusters)), size):
                print(f"{size.clusters} clusters: {name} | {timing}", file=sys.stderr, flush=True)
                timings.setdefault(name, []).append(timing)
    print("| | Small | CPU | Requests | Large | CPU | Requests |\n|---|---|---|---|---|---|---|")
    for name, (small, large) in timings.items():
        print(f"| {name} | {small} | {large} |")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
