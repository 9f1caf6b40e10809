"""One lab for all tests. Each test starts from a healthy cluster and leaves one."""

import pytest

from ci.cluster.kind.offline import registry
from ci.cluster.nodes import lab as nodes
from tests.nodes.lab import Lab


@pytest.fixture(scope="session")
def created() -> Lab:
    """Create the lab, unless this daemon has it already."""
    assert registry.is_offline(), "these tests need their own Docker daemon; next: scripts/test --nodes"
    name = "nodes"
    if not (nodes.folder(name) / "kubeconfig").exists():
        nodes.up(name)
    return Lab(name)


@pytest.fixture
def lab(created: Lab) -> Lab:
    created.wait_until_settled()
    return created
