"""The first line of `explain`."""

from workflows.live.insight import Insight, Level
from workflows.status.explain import _headline


def test_long_headline_loses_its_whole_parenthesis() -> None:
    start = "Fewer copies are alive than configured: Ceph in rook-ceph last reported PG_DEGRADED"
    what = f"{start} (Degraded data redundancy: 2660/7980 objects degraded (33.333%), 33 pgs degraded)"
    assert _headline(Insight(level=Level.WARNING, what=what)) == start
