"""KubeadmControlPlane: which machines are outdated, which is removed next, and when that removal gets a permit."""

import pytest

from guards.core.advice.reports.gate_summary import report_gate_state
from guards.core.gate.machines.attribution import find_unpermitted_removals
from guards.core.notifications.backstop.stop_notices import machine_spec
from guards.core.rollout.decide import decide
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.naming import DELETE_MACHINE
from tests.support.kube.kubeadm import NEW, OLD, Kubeadm, decision, permitted, refused_by


@pytest.fixture(params=["v1beta2", "v1beta1"])
def lab(request: pytest.FixtureRequest) -> Kubeadm:
    return Kubeadm(request.param)


def outdated(lab: Kubeadm) -> list[str]:
    return [machine.name for machine in lab.poll().machines if machine.outdated_reasons]


def mark(lab: Kubeadm, name: str) -> None:
    lab.named(name)["metadata"]["annotations"][DELETE_MACHINE] = ""


def break_machine(lab: Kubeadm, name: str) -> None:
    lab.report(name, Ready="False", EtcdMemberHealthy="False")
    lab.report("homelab-cp", EtcdClusterHealthy="False")


def spread(lab: Kubeadm, *domains: str) -> None:
    """Place the control-plane machines in the given failure domains.

    The Cluster offers a, b and c to the control plane, and x to workers only.
    """
    listed = {name: {"controlPlane": name != "x"} for name in "abcx"}
    as_list = [{"name": name} | each for name, each in listed.items()]
    lab.cluster["status"]["failureDomains"] = as_list if lab.api == "v1beta2" else listed
    for number, domain in enumerate(domains, 1):
        lab.named(f"cp-{number}")["spec"]["failureDomain"] = domain


def test_converged_kubeadm_cluster_is_read_without_talos_or_config_requests(lab: Kubeadm) -> None:
    assert decision(lab.poll()) == "converged"
    assert [each for each in lab.asked if "talos" in each or "config" in each] == []


def test_preflight_refuses_kubeadm_control_plane_with_default_max_surge(lab: Kubeadm) -> None:
    lab.kcp["spec"] |= {"rollout": None, "rolloutStrategy": None}
    lab.outdate()
    assert refused_by(lab.poll()) == ["max-surge"]


def test_machine_is_outdated_if_its_up_to_date_condition_is_false_unless_it_is_being_updated(lab: Kubeadm) -> None:
    lab.outdate("cp-2")
    lab.report("cp-3", "Updating", UpToDate="False")
    assert outdated(lab) == ["cp-2"]


def test_new_kubernetes_version_outdates_machines_before_the_controller_updates_conditions(lab: Kubeadm) -> None:
    lab.kcp["spec"]["version"] = NEW
    assert len(outdated(lab)) == 3


@pytest.mark.parametrize(("after", "names"), [("2026-01-01T02:30:00Z", ["cp-1", "cp-2"]), ("2027-01-01T00:00:00Z", [])])
def test_machines_created_before_the_rollout_after_time_become_outdated_once_that_time_has_passed(
    lab: Kubeadm, after: str, names: list[str]
) -> None:
    lab.kcp["spec"] |= {"rollout": {"after": after}} if lab.api == "v1beta2" else {"rolloutAfter": after}
    assert outdated(lab) == names


def test_edits_that_change_no_new_machine_are_no_new_spec(lab: Kubeadm) -> None:
    before = lab.poll().snapshot
    after = "2027-01-01T00:00:00Z"
    lab.kcp["spec"] |= {"rollout": {"after": after}} if lab.api == "v1beta2" else {"rolloutAfter": after}
    lab.kcp["spec"]["replicas"] = 5
    edited = lab.poll().snapshot
    assert machine_spec(edited, edited.pools[0]) == machine_spec(before, before.pools[0])


def test_no_permit_is_granted_while_the_kubeadm_control_plane_conditions_describe_an_older_generation(
    lab: Kubeadm,
) -> None:
    lab.kcp["metadata"]["generation"] = 2
    assert decision(lab.poll()) == "roll"
    lab.outdate()
    assert permitted(lab.poll()) == []
    lab.report("homelab-cp", EtcdClusterHealthy="True", ControlPlaneComponentsHealthy="True")
    assert permitted(lab.poll()) == ["cp-1"], "status.observedGeneration stays behind while the gate holds"


@pytest.mark.parametrize(("name", "change"), [("cp-2", {"UpToDate": None}), ("homelab-cp", {"RollingOut": "True"})])
def test_preflight_starts_a_rollout_unless_kubeadm_confirms_that_the_control_plane_is_up_to_date(
    lab: Kubeadm, name: str, change: dict[str, str]
) -> None:
    lab.report(name, **change)
    assert decision(lab.poll()) == "roll"


@pytest.mark.parametrize("condition", ["EtcdClusterHealthy", "ControlPlaneComponentsHealthy"])
@pytest.mark.parametrize("status", ["False", "Unknown", None])
def test_no_permit_is_granted_unless_etcd_and_the_control_plane_components_are_reported_healthy(
    lab: Kubeadm, condition: str, status: str
) -> None:
    lab.outdate()
    lab.report("homelab-cp", **{condition: status})
    assert permitted(lab.poll()) == []


def test_control_plane_with_external_etcd_gets_a_permit_without_an_etcd_health_condition(lab: Kubeadm) -> None:
    lab.kcp["spec"]["kubeadmConfigSpec"] = {"clusterConfiguration": {"etcd": {"external": {"endpoints": ["e"]}}}}
    lab.report("homelab-cp", EtcdClusterHealthy=None)
    lab.outdate()
    assert permitted(lab.poll()) == ["cp-1"]


@pytest.mark.parametrize(
    ("domains", "old", "expected"),
    [
        ("abb", "123", "cp-2"),  # most outdated machines
        ("abb", "13", "cp-3"),  # then most machines
        ("abc", "123", "cp-3"),  # a tie: the domain listed last
        ("cba", "123", "cp-1"),
        ("aax", "123", "cp-3"),  # a domain that the control plane may not use
        ("aax", "12", "cp-1"),
    ],
)
def test_failure_domains_decide_which_control_plane_machine_gets_the_removal_permit(
    lab: Kubeadm, domains: str, old: str, expected: str
) -> None:
    spread(lab, *domains)
    lab.outdate(*(f"cp-{number}" for number in old))
    assert permitted(lab.poll()) == [expected]


def test_outdated_machine_with_the_delete_machine_annotation_gets_the_permit_first(
    lab: Kubeadm,
) -> None:
    lab.outdate("cp-1", "cp-3")
    mark(lab, "cp-2")
    assert permitted(lab.poll()) == ["cp-2"]
    mark(lab, "cp-3")
    assert permitted(lab.poll()) == ["cp-3"]


def test_broken_machine_gets_the_first_permit_only_if_all_other_etcd_members_are_healthy(lab: Kubeadm) -> None:
    lab.outdate()
    break_machine(lab, "cp-3")
    assert permitted(lab.poll()) == ["cp-3"]
    lab.report("cp-1", EtcdMemberHealthy="Unknown")
    assert permitted(lab.poll()) == []


@pytest.mark.usefixtures("watched_failures")
@pytest.mark.thorough
def test_new_machine_that_never_joined_may_be_removed_only_if_it_has_the_delete_machine_annotation(
    lab: Kubeadm,
) -> None:
    lab.outdate()
    del lab.named("cp-3")["status"]["nodeRef"]
    lab.report("cp-3", Ready="False", EtcdMemberHealthy="Unknown")
    lab.report("homelab-cp", EtcdClusterHealthy="Unknown")
    advice = {(each.rule, each.subject) for each in report_gate_state(lab.poll()) if "delete" in each.rule}
    assert (permitted(lab.poll()), advice) == ([], {("delete-machine", "Machine cp-3")})
    mark(lab, "cp-3")
    assert permitted(lab.poll()) == ["cp-3"]


@pytest.mark.parametrize(
    ("etcd", "reason", "code"),
    [("Unknown", "InspectionFailed", None), ("True", "Healthy", None), ("Unknown", "Other", Exit.REFUSED)],
    ids=["failed", "recovered before Ready", "another cause"],
)
def test_run_withholds_permits_but_does_not_fail_while_kubeadm_cannot_inspect_etcd(
    lab: Kubeadm, etcd, reason, code
) -> None:
    lab.outdate()
    before = lab.poll()
    for name in ("cp-1", "cp-2", "cp-3"):
        lab.report(name, "ReadyUnknown", Ready="Unknown")
        lab.report(name, reason, EtcdMemberHealthy=etcd)
    poll = lab.poll(before)
    assert (decide(poll, Scope.CONTROL_PLANE).exit, permitted(poll)) == (code, [])


def test_a_scale_down_needs_a_permit_for_each_machine(lab: Kubeadm) -> None:
    for number in (4, 5):
        lab.add_member(number)
    spread(lab, *"abcbc")
    assert (decision(lab.poll()), permitted(lab.poll())) == ("roll", ["cp-3"])


def test_deletion_without_a_permit_is_flagged_unless_kubeadm_control_plane_remediated_the_machine(lab: Kubeadm) -> None:
    lab.named("cp-2")["metadata"]["deletionTimestamp"] = "2026-01-01T23:59:00Z"
    lab.report("cp-2", HealthCheckSucceeded="False")
    assert [machine.name for machine in find_unpermitted_removals(lab.poll().snapshot)] == ["cp-2"]
    lab.report("cp-2", OwnerRemediated="False")
    assert find_unpermitted_removals(lab.poll().snapshot) == []


@pytest.mark.thorough
def test_no_worker_permit_when_version_skew_prevents_replacement(lab: Kubeadm) -> None:
    lab.roll_workers(OLD)
    lab.set_control_plane_version(NEW)
    assert permitted(lab.poll()) == ["set-1"]
    lab.set_control_plane_version("v1.36.0")
    assert (permitted(lab.poll()), refused_by(lab.poll())) == ([], ["version-skew"])
