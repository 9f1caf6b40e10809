"""Preflight creates a cluster's first Lease. That must neither look like a deleted Lease, nor hide one."""

from tests.support.driver import Killed
from tests.support.rollouts.harness import CP, LEASE
from tests.support.rollouts.lab import APPROVAL, HOUR, Lab


def test_run_survives_a_pod_that_is_lost_before_it_takes_the_lease():
    lab = Lab("cp")
    killed = []

    def kill_the_first_holder(body, send):
        if not killed and body.get("spec", {}).get("holderIdentity"):
            killed.append(body)
            raise Killed
        return send()

    lab.around_write = kill_the_first_holder
    lab.run().succeeded()
    assert killed


def test_lease_that_is_deleted_during_a_wait_ends_the_run():
    lab = Lab("cp", "w")
    run = lab.run(**APPROVAL)
    lab.remove(lab.find("Lease", LEASE))
    run.resume(HOUR).refused("fence")
    assert lab.removed == CP
