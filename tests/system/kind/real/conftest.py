"""Fixtures for the Docker daemon of ci/cluster/kind/offline/engine.sh, with local stand-ins for
registries and GitHub.
"""

from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import images, registry


@pytest.fixture(scope="session")
def engine() -> None:
    """Require the dedicated offline Docker daemon and provide the Python base image.

    On a developer's own daemon, the tests would overwrite the Python image's tag and delete a cluster.
    """
    assert registry.is_offline(), "these tests need a Docker of their own; next: scripts/test --kind"
    images.python_base()


@pytest.fixture(scope="session")
def served(engine: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Point scripts/cluster at the offline artifacts, using only the three documented environment variables."""
    folder = tmp_path_factory.mktemp("releases")
    with pytest.MonkeyPatch.context() as patch:
        for name, value in registry.provide(folder).items():
            patch.setenv(name, value)
        yield
