from collections.abc import Iterator
from contextlib import closing

import pytest

from guards.kube.api.client import Client
from tests.support.storage.linstor import Linstor
from tests.support.storage.linstor_api import LinstorApi


@pytest.fixture
def linstor() -> Linstor:
    """Four nodes with LVM under `deletionPolicy: Delete`, and the volume `db` on `a` and `b`."""
    cluster = Linstor("a", "b", "c", "d")
    cluster.volume("db", "a", "b")
    return cluster


@pytest.fixture
def api(linstor: Linstor) -> Iterator[LinstorApi]:
    with closing(LinstorApi(linstor)) as server:
        yield server


@pytest.fixture
def client(api: LinstorApi) -> Iterator[Client]:
    with closing(api.client()) as reader:
        yield reader
