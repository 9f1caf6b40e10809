"""The fault of a machine's own etcd member never holds its replacement. Any doubt about another member does."""

import pytest

from guards.simulator import etcd_faults
from tests.rollouts.named.test_control_plane import DOUBTS, TALOS_PROVIDERS, assert_held, assert_replaced
from tests.support.rollouts.harness import Cluster
from tests.support.rollouts.replacing import replace_machine

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def never_start_member(cluster: Cluster, name: str) -> None:
    etcd_faults.demote_to_learner(cluster, name)
    etcd_faults.stop_etcd(cluster, name)
    etcd_faults.member_of(cluster, name).name = ""


OWN_FAULTS = {
    "dead": etcd_faults.stop_etcd,
    "learner": etcd_faults.demote_to_learner,
    "removed": etcd_faults.leave_etcd,
}
FAULTS_AND_PROVIDERS = pytest.mark.parametrize(
    ("fault", "provider"),
    [
        *((fault, provider) for fault in OWN_FAULTS for provider in ("talos", "kubeadm")),
        ("dead", "talos-community"),
        pytest.param("learner", "talos-community", marks=pytest.mark.deep),
        pytest.param("removed", "talos-community", marks=pytest.mark.deep),
    ],
)


def with_fault(fault, **options) -> Cluster:
    cluster = Cluster(**options)
    fault(cluster, "cp-2")
    cluster.advance(60)
    return cluster


@FAULTS_AND_PROVIDERS
def test_machine_with_a_faulty_member_is_replaced_without_the_word(fault, provider):
    cluster = with_fault(OWN_FAULTS[fault], provider=provider)
    assert_replaced(cluster, replace_machine(cluster, "cp-2"))


def test_member_that_has_never_started_is_known_by_its_address():
    """The provider's audit passes over a member without a name, so the run must say how to remove it."""
    cluster = with_fault(never_start_member)
    member_id = etcd_faults.member_of(cluster, "cp-2").id
    run = replace_machine(cluster, "cp-2")
    assert (cluster.removed, f"remove-member {member_id:016x}" in run.sentence) == (["cp-2"], True), run.sentence


@pytest.mark.parametrize("fault", [never_start_member, etcd_faults.demote_to_learner])
def test_joining_member_at_a_foreign_address_holds_the_machine(fault):
    cluster = with_fault(fault)
    etcd_faults.member_of(cluster, "cp-2").address = "10.90.250.1"
    assert_held(cluster, replace_machine(cluster, "cp-2"))


@FAULTS_AND_PROVIDERS
def test_faulty_member_holds_every_other_machine(fault, provider):
    cluster = with_fault(OWN_FAULTS[fault], provider=provider)
    assert replace_machine(cluster, "cp-1", repairMachines="cp-1").exit
    assert not cluster.removed


@pytest.mark.parametrize(
    "doubt",
    [
        "its etcd has stopped",
        "it is a learner",
        "it has a dead namesake",
        pytest.param("it does not answer", marks=pytest.mark.deep),
        pytest.param("it has no leader", marks=pytest.mark.deep),
        pytest.param("it has an alarm", marks=pytest.mark.deep),
        pytest.param("it lists other members", marks=pytest.mark.deep),
    ],
)
def test_doubt_about_another_member_holds_a_machine_whose_own_is_dead(doubt):
    cluster = with_fault(etcd_faults.stop_etcd, control_planes=5)
    DOUBTS[doubt](cluster, "cp-3")
    assert_held(cluster, replace_machine(cluster, "cp-2", repairMachines="cp-2"))


@pytest.mark.parametrize("provider", TALOS_PROVIDERS)
def test_providers_complaint_counts_while_another_machine_has_unhealthy_services(provider):
    cluster = with_fault(etcd_faults.stop_etcd, provider=provider)
    cluster.machine("cp-3").has_finished_boot = False
    assert_held(cluster, replace_machine(cluster, "cp-2"))
