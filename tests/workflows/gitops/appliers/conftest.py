"""Marks every test in this folder as thorough, because nearly each one writes a repository to disk and loads it."""

import pytest


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.thorough)
