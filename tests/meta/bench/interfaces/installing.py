"""`scripts/bench --installing CHECKOUT...`: time `install` and `doctor` with 100 clusters, a checkout in each column.

Each checkout gets a new lab, because an installation changes it.
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.meta.bench.interfaces import commands
from tests.meta.bench.interfaces.lab import lab
from tests.meta.bench.interfaces.stopwatch import IMPORT_EVERYTHING, Stopwatch, Timing

CLUSTERS, MACHINES = 100, 70  # as in the large column of `--interfaces`
ROWS = [row for row in commands.COMMANDS if row.words[0] in ("install", "doctor")]


def measure(checkout: Path) -> dict[str, Timing]:
    with TemporaryDirectory() as folder, lab(Path(folder), CLUSTERS, MACHINES) as site:
        Path(folder, "installed").mkdir()
        watch = Stopwatch(checkout.absolute(), Path(folder), site)
        watch.python("-c", IMPORT_EVERYTHING)  # writes the bytecode
        return dict(watch.commands(*ROWS))


def main(*checkouts: str) -> None:
    columns = [measure(Path(checkout)) for checkout in checkouts]
    print("| |", *(f"{checkout} | CPU | Requests |" for checkout in checkouts))
    print("|---|" + "---|---|---|" * len(checkouts))
    for name in columns[0]:
        print(f"| {name} |", *(f"{column[name]} |" for column in columns))


if __name__ == "__main__":
    main(*sys.argv[1:] or ["."])
