"""`scripts/bench --speedup CHECKOUT [WORD]`: compare the CPU time of `simulate` and `rehearse` with another checkout's.

Each figure is that of a whole process, with its imports. Each checkout runs its own example, `rollout.yaml`. The two
take turns, so that both meet the same load. WORD selects the rows whose name contains it.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from tests.meta.bench.table import ROOT, Row, children_cpu_seconds


class Case(NamedTuple):
    name: str
    arguments: tuple[str, ...]
    times: int = 5


def _simulate(**options: object) -> tuple[str, ...]:
    return "-c", f"from workflows import simulate; assert simulate('rollout.yaml', **{options!r})"


def _rehearse(*words: str) -> tuple[str, ...]:
    return "-m", "workflows", "rehearse", *words


WORKERS = "homelab-workers"
SMALL = (
    Case("simulate the example, 7 machines", _simulate()),
    Case("rehearse the example, --site rollout.yaml", _rehearse("--site", "rollout.yaml")),
    Case("rehearse healthy --no-enforce", _rehearse("healthy", "--no-enforce")),
)
LARGE = (
    Case("simulate 70 machines in three pools", _simulate(pools={WORKERS: 40, "gpu": 9, "edge": 18}), times=1),
    Case("simulate 163 machines", _simulate(pools={WORKERS: 160}), times=1),
)


def cpu_seconds(checkout: Path, arguments: tuple[str, ...]) -> float:
    bytecode = {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(ROOT / "build/bytecode")}
    environment = os.environ | bytecode | {"PYTHONPATH": str(checkout), "CAPI_ROLLOUT_TALOSCTL": "off"}
    before = children_cpu_seconds()
    subprocess.run([sys.executable, *arguments], cwd=checkout, env=environment, capture_output=True, check=True)
    return children_cpu_seconds() - before


def compare(other: Path, case: Case) -> Row:
    pairs = [(cpu_seconds(other, case.arguments), cpu_seconds(ROOT, case.arguments)) for _ in range(case.times)]
    before, after = map(min, zip(*pairs, strict=True))
    return Row(case.name, f"{before:.2f} s, {after:.2f} s: {before / after:.1f} times", "")


def main(other: str, word: str = "") -> None:
    checkout = Path(other).absolute()
    for folder in (checkout, ROOT):
        cpu_seconds(folder, _simulate(changed=[]))  # writes the bytecode
    print(Row("", "that checkout, this one: speed-up", ""))
    for case in (*SMALL, *LARGE):
        if word in case.name:
            print(compare(checkout, case), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
