"""Fixtures that give each test its own workload cluster, so that the gate tests can run in parallel."""

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from tests.system.cluster.gate.support.lab import Lab, NewLab
from tests.system.cluster.gate.support.provision import provisioned
from tests.system.cluster.support.management import Management


@pytest.fixture
def new_lab(management: Management, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NewLab]:
    with ExitStack() as stack:

        def create(pools: dict[str, int], **options: Any) -> Lab:
            lab = stack.enter_context(provisioned(management, tmp_path_factory.mktemp("lab"), pools, **options))
            print(f"namespace {lab.namespace}")
            stack.callback(lambda: print(*lab.evidence(), sep="\n"))
            return lab

        yield create
