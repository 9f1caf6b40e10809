"""Fixtures for the rollouts on hosts without a BMC."""

import pytest


@pytest.fixture
def quick_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the successor arrive within one restart of a pod, which is both the harder and the cheaper case."""
    monkeypatch.setattr("tests.support.simulator.hosts.FIRMWARE", 3)
    monkeypatch.setattr("tests.support.simulator.hosts.WIPE", 3)
