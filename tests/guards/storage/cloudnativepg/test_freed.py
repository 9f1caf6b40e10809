"""Which databases need the disks of the freed host `w2`."""

import pytest

from guards.storage.cloudnativepg.profile import profile
from tests.support.storage.cloudnativepg import WIPED, World
from tests.support.storage.wipes import lost


@pytest.mark.parametrize("node", ["w2", "name-that-differs-from-its-label"])
def test_ready_primary_elsewhere_is_needed_and_enough(node: str) -> None:
    world = World().cluster("w1", "w2").cluster("w3", name="elsewhere")
    reader = world.account(profile(WIPED).read_access_rules)
    world.wipe("w2")
    assert lost(WIPED, reader, node) == []
    assert lost(WIPED, reader, node, "w1") == ["db/pg-2"]
    world.pod("pg-1", "w1")
    assert lost(WIPED, reader, node) == ["db/pg-2"]
