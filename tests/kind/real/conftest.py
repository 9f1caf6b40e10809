"""The Docker of ci/cluster/kind/offline/engine.sh, with what registries and GitHub would serve."""

from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import images, registry


@pytest.fixture(scope="session")
def engine() -> None:
    """Never somebody's own Docker: an image of ours would get the name of Python's, and a cluster be taken down."""
    assert registry.is_offline(), "these tests need a Docker of their own; next: scripts/test --kind"
    images.python_base()


@pytest.fixture(scope="session")
def served(engine: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """The three variables of the page are all that scripts/cluster learns of it."""
    folder = tmp_path_factory.mktemp("releases")
    with pytest.MonkeyPatch.context() as patch:
        for name, value in registry.provide(folder).items():
            patch.setenv(name, value)
        yield
