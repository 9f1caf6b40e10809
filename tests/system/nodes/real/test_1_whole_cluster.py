"""A rollout on real nodes that replaces all three control-plane machines and all three workers in one run."""

import pytest

from tests.system.nodes.lab import Lab
from tests.system.nodes.observation import observed

pytestmark = pytest.mark.nodes


def test_the_whole_cluster_is_replaced_one_node_at_a_time(lab: Lab) -> None:
    lab.install()
    before = lab.machines()
    with observed(lab) as figures:
        lab.change_control_plane()
        lab.change_workers()
        assert lab.shell("capi-rollout submit --watch").wait() == 0
    after = lab.machines()
    assert before.keys().isdisjoint(after)
    assert list(after) == [*lab.machines("cp"), *lab.machines("workers")]
    assert (len(after), figures["fewest nodes"], figures["fewest voters"]) == (6, 5, 2)
