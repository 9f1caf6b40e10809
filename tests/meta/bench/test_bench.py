"""Smoke test of `scripts/bench` with small sizes: every row gets a measurement."""

import re

import pytest

from tests.meta.bench import programs
from tests.meta.bench.__main__ import bench
from tests.meta.bench.table import Row, Sizes
from tests.meta.bench.watching import no_loop

SMALL = Sizes(
    machines=20,
    deployments=3,
    roll="second-failure",
    stuck="second-failure",
    times=1,
    quiet=0,
    pause=0.1,
    changes=1,
    storm=0.2,
    probed=(30, 30),
    clusters=(1, 2),
)


@pytest.mark.deep
def test_every_benchmark_row_has_a_measurement(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(programs, "STEP", programs.BARE)  # other tests start a step
    rows: list[Row] = []
    bench(SMALL, rows.append)
    for row in rows:
        assert re.match(r"\d+(\.\d+)? |left out: no ", row.measured), row
    assert len(rows) >= 18


def test_kubectl_polling_baseline_is_skipped_with_a_reason_if_kubectl_and_jq_are_missing() -> None:
    assert no_loop("/nowhere") == "left out: no kubectl and no jq"
