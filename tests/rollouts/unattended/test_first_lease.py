"""Preflight creates a cluster's first Lease. That must neither look like a deleted Lease, nor hide one."""

import pytest

from guards.core.request_record import Ending
from guards.kube.lease.requests import read_request_record
from tests.support.driver import Killed
from tests.support.rollouts.harness import CP, LEASE
from tests.support.rollouts.lab import APPROVAL, HOUR, Lab


@pytest.mark.thorough
def test_run_survives_a_pod_that_is_lost_before_it_takes_the_lease():
    lab = Lab("cp", has_lease=False)
    killed = []

    def kill_the_first_holder(body, send):
        if not killed and body.get("spec", {}).get("holderIdentity"):
            killed.append(body)
            raise Killed
        return send()

    lab.around_write = kill_the_first_holder
    lab.run().succeeded()
    assert killed


@pytest.mark.thorough
def test_lease_that_is_deleted_during_a_wait_ends_the_run():
    lab = Lab("cp", "w", has_lease=False)
    run = lab.run(**APPROVAL)
    lab.remove(lab.find("Lease", LEASE))
    run.resume(HOUR).refused("fence")
    assert lab.removed == CP


@pytest.mark.thorough
def test_declined_event_keeps_an_interrupted_run_of_the_workers_continuable():
    lab = Lab("w")
    lab.on_removal("w-1", lab.lose_pod)
    run = lab.run(scope="workers")
    run.nodes[str(len(run.nodes) - 1)] |= {"phase": "Error", "message": "pod deleted"}
    run.publish("Failed")
    lab.run(tcpGeneration=str(lab.control_plane.generation)).refused("not-requested")
    assert read_request_record(lab, run.parameters).run_ending is Ending.LOST_POD
