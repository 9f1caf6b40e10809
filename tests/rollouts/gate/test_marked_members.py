"""A rollout takes the outdated member that Sidero Labs' 0.6 tries to remediate, on the word of each other member."""

import pytest

from guards.core.evidence import NoAnswerReason
from guards.simulator import etcd_faults, faults
from guards.simulator.controllers.health_checks import add_health_check
from guards.talos.ports import NoCredential
from tests.support.rollouts.harness import CP, Cluster

pytestmark = pytest.mark.thorough
TALOS = {"controlPlaneProvider": "talos"}


def outdated_with_a_marked_member(fault=faults.cut_power) -> Cluster:
    cluster = Cluster("cp", provider_line="0.6")
    add_health_check(cluster, "cp", {"cluster.x-k8s.io/control-plane": ""}, 120)
    fault(cluster, "cp-2")
    cluster.advance(1800)
    return cluster


def test_a_dead_member_goes_first_and_the_rollout_finishes():
    cluster = outdated_with_a_marked_member()
    assert cluster.removed == []
    cluster.run(**TALOS).succeeded()
    assert cluster.removed == ["cp-2", "cp-1", "cp-3"]
    assert cluster.converged
    assert not cluster.etcd_quorum_lost


@pytest.mark.parametrize("fault", [faults.cut_power, faults.not_ready], ids=["etcd is down", "etcd runs"])
@pytest.mark.parametrize(
    "objection",
    [
        lambda cluster: faults.fail_talos_api(cluster, "cp-3", NoAnswerReason.UNREACHABLE),
        lambda cluster: etcd_faults.raise_alarm(cluster, "cp-1"),
    ],
    ids=["silence", "alarm"],
)
def test_it_stays_unless_each_other_member_answers_as_healthy(fault, objection):
    cluster = outdated_with_a_marked_member(fault)
    objection(cluster)
    run = cluster.run(**TALOS)
    assert run.exit
    assert run.logged("quorum")
    assert cluster.grants == []


def test_without_the_credential_a_dead_member_stays():
    cluster = outdated_with_a_marked_member()
    cluster.talos.credential_error = NoCredential("no talosconfig")
    run = cluster.run(**TALOS)
    assert run.exit
    assert cluster.grants == []


def test_without_the_credential_a_member_whose_etcd_runs_goes_on_the_providers_word():
    cluster = outdated_with_a_marked_member(faults.not_ready)
    cluster.talos.credential_error = NoCredential("no talosconfig")
    cluster.run(**TALOS).succeeded()
    assert sorted(cluster.removed) == CP
