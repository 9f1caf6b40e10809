"""Fixtures that run the CLI against a fake API server."""

import pytest

from tests.support.cli.fixtures import _pauses_cost_nothing, api, cluster, folder, lab, on, run  # noqa: F401 - the fixtures


@pytest.fixture(autouse=True)
def _main_freezes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """`main` freezes all objects as its process ends. Here it goes on, and nanobind would report them as leaked."""
    monkeypatch.setattr("gc.freeze", lambda: None)
