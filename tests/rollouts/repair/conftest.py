"""Marks every test in this folder as thorough, because each simulates a whole run."""

import pytest


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.thorough)
