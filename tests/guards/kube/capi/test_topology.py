"""With a ClusterClass, a single run covers the whole topology upgrade."""

import pytest

from guards.core.rollout.tracking.completion import describe_unfinished
from guards.parameters import SCOPES
from tests.support.kube import wire
from tests.support.kube.kubeadm import NEW, OLD, Kubeadm, decision, permitted, refused_by

PREFIX = "topology.cluster.x-k8s.io/"


@pytest.fixture(params=["v1beta2", "v1beta1"])
def lab(request: pytest.FixtureRequest) -> Kubeadm:
    """Return a fake ClusterClass cluster whose topology requests Kubernetes version `NEW`, which no pool has yet."""
    lab = Kubeadm(request.param)
    lab.cluster["spec"]["topology"] = {
        "version": NEW,
        "workers": {"machineDeployments": [{"name": "a"}, {"name": "b"}]},
    }
    lab.workers["metadata"]["labels"][f"{PREFIX}deployment-name"] = "b"
    lab.report("homelab", "ClusterUpgrading", TopologyReconciled="False")
    return lab


def open_scopes(lab: Kubeadm) -> list[str]:
    return [scope for scope in SCOPES if describe_unfinished(lab.poll().snapshot, [scope])]


@pytest.mark.thorough
def test_pool_counts_as_unfinished_until_the_topology_controller_has_given_it_the_new_version(lab: Kubeadm) -> None:
    assert (decision(lab.poll()), open_scopes(lab)) == ("roll", ["control-plane", "workers"])
    lab.set_control_plane_version(NEW)
    assert (decision(lab.poll()), open_scopes(lab)) == ("roll", ["workers"])


def test_preflight_accepts_several_worker_pools_that_are_all_waiting_for_a_topology_upgrade(lab: Kubeadm) -> None:
    second = wire.deployment(lab.api, replicas=0)
    second["metadata"] = wire.metadata("", "second")
    second["metadata"]["labels"][f"{PREFIX}deployment-name"] = "a"
    lab.objects.append(second)
    lab.kcp["spec"]["version"] = NEW
    assert decision(lab.poll(enforce=False, budgetScope="cluster")) == "roll"


def test_preflight_refuses_an_unsupported_strategy_even_in_a_pool_whose_upgrade_has_not_begun(
    lab: Kubeadm,
) -> None:
    lab.workers["spec"] |= {"rollout": None, "strategy": None}
    assert "max-surge" in refused_by(lab.poll())


@pytest.mark.thorough
def test_no_new_run_is_needed_when_the_topology_controller_upgrades_workers_after_the_control_plane(
    lab: Kubeadm,
) -> None:
    lab.set_control_plane_version(NEW)
    first = lab.poll()
    lab.roll_workers(NEW)
    assert permitted(lab.poll(first)) == ["set-1"]
    lab.workers["metadata"]["labels"].pop(f"{PREFIX}deployment-name")
    assert permitted(lab.poll(first)) == [], "a deployment that is managed by hand needs a new run"


@pytest.mark.parametrize("control_plane", [OLD, NEW])
def test_worker_gets_no_permit_while_the_topology_upgrade_of_its_pool_is_pending(
    lab: Kubeadm, control_plane: str
) -> None:
    """Check that no worker gets a permit while its topology upgrade is pending, because Cluster API would not create
    the replacement.
    """
    lab.set_control_plane_version(control_plane)
    lab.roll_workers(OLD)
    assert (permitted(lab.poll()), decision(lab.poll())) == ([], "roll")


@pytest.mark.thorough
def test_workers_get_a_permit_at_an_intermediate_version_of_a_multi_version_upgrade(lab: Kubeadm) -> None:
    lab.cluster["spec"]["topology"]["version"] = "v1.39.0"
    lab.cluster["metadata"]["annotations"] = {"topology.internal.cluster.x-k8s.io/upgrade-step": "v1.38.0"}
    lab.set_control_plane_version("v1.38.0")
    lab.roll_workers("v1.38.0")
    assert (open_scopes(lab), permitted(lab.poll())) == (["workers"], ["set-1"])


@pytest.mark.parametrize(
    ("entry", "annotation", "expected"),
    [(1, "defer-upgrade", "converged"), (0, "hold-upgrade-sequence", "converged"), (0, "defer-upgrade", "roll")],
)
def test_run_does_not_wait_for_machine_deployment_whose_upgrade_is_deferred_by_annotation(
    lab: Kubeadm, entry: int, annotation: str, expected: str
) -> None:
    entries = lab.cluster["spec"]["topology"]["workers"]["machineDeployments"]
    entries[entry]["metadata"] = {"annotations": {PREFIX + annotation: ""}}
    lab.set_control_plane_version(NEW)
    assert decision(lab.poll()) == expected


def test_cluster_is_not_converged_until_its_topology_is_reconciled(lab: Kubeadm) -> None:
    lab.cluster["spec"]["topology"]["version"] = OLD
    lab.cluster["metadata"]["generation"] = 2
    assert decision(lab.poll()) == "roll"
    lab.report("homelab", "ReconcileFailed", TopologyReconciled="False")
    assert decision(lab.poll()) == "roll"
    lab.report("homelab", TopologyReconciled="True")
    assert decision(lab.poll()) == "converged"


@pytest.mark.parametrize(("first_version", "expected"), [(OLD, "set-3"), (NEW, "set-1")])
def test_machine_deployment_gets_permit_although_another_one_awaits_its_topology_upgrade(
    lab: Kubeadm, first_version: str, expected: str
) -> None:
    lab.cluster["spec"]["topology"]["version"] = "v1.36.0"
    lab.cluster["metadata"]["annotations"] = {"topology.internal.cluster.x-k8s.io/upgrade-step": NEW}
    lab.set_control_plane_version(NEW)
    lab.roll_workers(first_version)
    second = wire.deployment(lab.api, replicas=1, template=wire.template(NEW, api=lab.api))
    second["metadata"] = wire.metadata("", "second")
    second["metadata"]["labels"][f"{PREFIX}deployment-name"] = "a"
    old = wire.machine_set(lab.api, "set-3", replicas=1)
    new = wire.machine_set(lab.api, "set-4", replicas=0, template=second["spec"]["template"])
    worker = wire.machine(lab.api, "w-4")
    worker["metadata"]["ownerReferences"] = wire.owned_by("MachineSet", "set-3")
    for each in (old, new):
        each["metadata"]["ownerReferences"] = wire.owned_by("MachineDeployment", "second")
    lab.objects += [second, old, new, worker]
    assert permitted(lab.poll()) == [expected]
