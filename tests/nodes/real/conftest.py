"""Fixtures for the one test cluster of real nodes that all tests share.

Each test starts and ends with a healthy cluster.
"""

import pytest

from ci.cluster.kind.offline import registry
from ci.cluster.nodes import lab as nodes
from tests.nodes.lab import Lab


@pytest.fixture(scope="session")
def created() -> Lab:
    """Return the test cluster, creating it unless this Docker daemon already has it."""
    assert registry.is_offline(), "these tests need their own Docker daemon; next: scripts/test --nodes"
    name = "nodes"
    if not (nodes.folder(name) / "kubeconfig").exists():
        nodes.up(name)
    return Lab(name)


@pytest.fixture
def lab(created: Lab) -> Lab:
    created.wait_until_settled()
    return created
