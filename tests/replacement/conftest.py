"""These tests simulate whole rollouts. tests/records and tests/permits cover the same rules in the fast run."""

import pytest


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.thorough)
