"""A step pod reads real Leases through the mounted Secret."""

import pytest

from tests.system.cluster.gate.support.heartbeats import connected, renew
from tests.system.cluster.gate.support.lab import CP, WEB, NewLab

pytestmark = pytest.mark.cluster("capi")


@pytest.mark.deep
def test_a_ready_node_whose_lease_is_not_renewed_holds_the_permit_until_it_is(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1})
    (machine,) = lab.machines(CP)
    with connected(lab) as nodes:
        lab.commit(1, WEB)
        run = lab.submit("workers")
        lab.reported(run, f"Node {nodes[machine]} of Machine {machine} has stopped renewing its Lease")
        assert lab.seen.grants == []
        lab.until(run, "a permit", lambda: renew(lab, list(nodes.values())) or lab.seen.grants, every=3)
        lab.argo("stop", run)
