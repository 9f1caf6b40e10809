"""What `explain` says about one dead worker."""

import pytest

from guards.simulator import faults
from tests.meta.docs.failed_rollout import POOL, Homelab


@pytest.mark.parametrize("has_rollout", [False, True])
def test_other_machines_are_said_to_wait_only_if_a_rollout_is_pending(has_rollout: bool) -> None:
    homelab = Homelab()
    if has_rollout:
        homelab.git.commit(POOL)
    faults.cut_power(homelab.cluster, "workers-3")
    homelab.cluster.advance(900)
    text = homelab.terminal.run("capi-rollout explain --cluster homelab").text
    assert "workers-3 is not Ready" in text
    assert ("The remaining machines are waiting for it" in text) is has_rollout
