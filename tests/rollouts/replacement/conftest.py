"""Marks every test in this folder as thorough, because each simulates a whole rollout. The tests in
tests/guards/core/gate cover the same rules in the fast suite.
"""

import pytest


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.thorough)


@pytest.fixture(autouse=True)
def _without_the_watch(watched_failures: None) -> None:
    """The watch before a repair is tested in tests/rollouts/gate/test_clock_steps.py."""
