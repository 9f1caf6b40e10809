"""Fixtures for the one test cluster of real nodes that the tests share.

Each test starts with a healthy cluster. A Docker daemon that already has one keeps it, so tests can be repeated in a
shell of engine.sh.
"""

from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import registry, upgradable
from ci.cluster.nodes import lab as nodes
from tests.system.nodes.lab import Lab

NAME = "nodes"


@pytest.fixture(scope="session")
def management() -> None:
    """Start the management cluster with this checkout's step image."""
    assert registry.is_offline(), "these tests need their own Docker daemon; next: scripts/test --nodes"
    nodes.management_cluster()


def settled(image: str) -> Lab:
    upgradable.provide()
    if not (nodes.folder(NAME) / "kubeconfig").exists():
        nodes.create(NAME, image)
    lab = Lab(NAME)
    lab.wait_until_settled()
    return lab


@pytest.fixture
def lab(management: None) -> Lab:
    return settled(upgradable.CURRENT)


@pytest.fixture
def doomed_lab(lab: Lab) -> Iterator[Lab]:
    """Yield the cluster to a test that may destroy it. The next test gets a new one."""
    yield lab
    nodes.remove(NAME)


@pytest.fixture
def outdated_lab(management: None) -> Lab:
    """Return a cluster of the previous Kubernetes minor version that no test has changed."""
    if (nodes.folder(NAME) / "kubeconfig").exists() and not Lab(NAME).is_as_created_from(upgradable.PREVIOUS):
        nodes.remove(NAME)
    return settled(upgradable.PREVIOUS)
