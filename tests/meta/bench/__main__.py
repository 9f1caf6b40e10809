"""`scripts/bench`: measure the design's performance targets and print the figures, without passing or failing.

Where host speed matters, a ratio to a well-known baseline is printed too.
"""

from collections.abc import Callable

from tests.meta.bench.backstop import backstop
from tests.meta.bench.checks import checks
from tests.meta.bench.fleet import fleet
from tests.meta.bench.programs import programs
from tests.meta.bench.rehearsals import rehearsals
from tests.meta.bench.size import size
from tests.meta.bench.table import Row, Sizes
from tests.meta.bench.watching import watching


def bench(sizes: Sizes, show: Callable[[Row], object]) -> None:
    """Run all benchmarks, and pass each row to `show` as soon as it is measured."""

    def compute() -> None:
        for part in (programs, rehearsals, fleet, checks, size, backstop):
            for row in part(sizes):
                show(row)

    for row in watching(sizes, meanwhile=compute):
        show(row)


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    bench(Sizes(), lambda row: print(row, flush=True))
