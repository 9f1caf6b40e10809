"""The marker `poll_lag`, which makes a simulated rollout cheaper by letting each poll see several changes."""

import pytest

from tests.support.rollouts.harness import Cluster


@pytest.fixture(autouse=True)
def poll_lag(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """A `deep` test has no lag, so that the variants of a rule also try its exact timing."""
    marker = request.node.get_closest_marker("poll_lag")
    if marker and not request.node.get_closest_marker("deep"):
        monkeypatch.setattr(Cluster, "poll_lag", marker.args[0])
