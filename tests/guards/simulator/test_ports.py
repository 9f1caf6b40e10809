"""The simulator's API interfaces: rejected requests, watches, and objects in both Cluster API versions."""

import dataclasses
import json
import os
import subprocess
import sys

import pytest

from guards.core.model import Snapshot
from guards.kube.access import (
    CLUSTER,
    INFRA_GROUP,
    LEASE,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    ROLLOUT_PERMIT,
    TALOS_CONFIG,
    WORKFLOW,
    Kind,
    infrastructure_kind,
)
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, NotFound, NotServed, Unreachable
from guards.parameters import Parameters
from guards.simulator import LAB, Simulation, faults
from tests.support.simulator.reading import CLUSTER_LABEL, NAMESPACE, machines, ready

METAL_MACHINE = infrastructure_kind("MetalMachineTemplate", INFRA_GROUP, "v1alpha3")
WORKERS = "homelab-workers"


def listed(simulation: Simulation, kind: Kind, namespace: str = NAMESPACE, labels: str = CLUSTER_LABEL) -> list[dict]:
    return simulation.list(kind, namespace, labels, lambda item: item)


def test_requests_beyond_the_rbac_permissions_of_the_step_pods_are_forbidden() -> None:
    simulation = Simulation()
    with pytest.raises(Forbidden, match='cannot list resource "workflows"'):
        listed(simulation, WORKFLOW, "kube-system")
    with pytest.raises(Forbidden, match='in the namespace "kube-system"'):
        listed(simulation, MACHINE, "kube-system")
    with pytest.raises(Forbidden, match="cannot watch"):
        simulation.watch([LEASE], NAMESPACE, "")
    assert not simulation.allowed("delete", MACHINE.group, MACHINE.plural, NAMESPACE)
    assert not simulation.allowed("get", "", "secrets", NAMESPACE)
    assert simulation.allowed("list", MACHINE.group, MACHINE.plural, NAMESPACE)


def test_permission_with_resource_name_applies_only_to_that_name() -> None:
    simulation = Simulation()
    lease = (LEASE.group, LEASE.plural, NAMESPACE)
    assert simulation.allowed("create", *lease)
    for verb in ("get", "update"):
        assert simulation.allowed(verb, *lease, "capi-rollout-homelab")
        assert not simulation.allowed(verb, *lease, "capi-rollout-other")
        assert not simulation.allowed(verb, *lease)
    with pytest.raises(Forbidden):
        simulation.get(LEASE, NAMESPACE, "capi-rollout-other")


def test_simulated_api_discovery_finds_a_served_kind_and_raises_for_a_kind_that_is_not_served() -> None:
    simulation = Simulation()
    assert simulation.discovered(INFRA_GROUP, "MetalMachine") == METAL_MACHINE
    with pytest.raises(NotServed):
        simulation.discovered(INFRA_GROUP, "DevMachine")


def test_simulator_denies_both_the_access_review_and_the_request_after_a_permission_is_revoked() -> None:
    simulation = Simulation()
    simulation.revoked_permissions.add(("list", "machines"))
    assert not simulation.allowed("list", MACHINE.group, MACHINE.plural, NAMESPACE)
    with pytest.raises(Forbidden):
        listed(simulation, MACHINE)


def test_simulator_serves_the_configured_cluster_api_version_and_raises_for_others() -> None:
    new, old = Simulation(), Simulation(api="v1beta1")
    assert (new.served_version(MACHINE), old.served_version(MACHINE)) == ("v1beta2", "v1beta1")
    assert old.served_version(TALOS_CONFIG) == "v1alpha3"
    assert new.served_version(WORKFLOW) == "v1alpha1"
    with pytest.raises(NotServed):
        new.served_version(dataclasses.replace(MACHINE, versions=("v1beta1",)))
    with pytest.raises(NotServed):
        new.served_version(infrastructure_kind("DevMachineTemplate", INFRA_GROUP, "v1beta2"))
    with pytest.raises(ValueError, match="v1beta3"):
        Simulation(api="v1beta3")


def test_simulated_api_raises_not_found_for_an_unknown_name_and_filters_lists_by_label() -> None:
    simulation = Simulation()
    with pytest.raises(NotFound):
        simulation.get(CLUSTER, NAMESPACE, "other")
    with pytest.raises(NotFound):
        simulation.get(WORKFLOW, "argo", "capi-homelab-cp-1")
    assert listed(simulation, MACHINE_HEALTH_CHECK) == []
    assert listed(simulation, MACHINE, labels="cluster.x-k8s.io/cluster-name=other") == []
    assert len(listed(simulation, MACHINE, labels=f"{CLUSTER_LABEL},cluster.x-k8s.io/control-plane=")) == 3
    assert len(listed(simulation, METAL_MACHINE)) == len(listed(simulation, TALOS_CONFIG)) == 6


def test_mutating_listed_objects_does_not_change_the_simulation() -> None:
    simulation = Simulation()
    for item in listed(simulation, TALOS_CONFIG):
        item.pop("status")
        item["spec"].clear()
    assert all(item["status"] and item["spec"] for item in listed(simulation, TALOS_CONFIG))


def test_simulator_wait_returns_early_only_when_a_watched_kind_changes() -> None:
    simulation = Simulation(timings=LAB)
    simulation.watch([MACHINE_DEPLOYMENT], NAMESPACE, CLUSTER_LABEL)
    began = simulation.now()
    assert simulation.wait(30) == frozenset()
    assert (simulation.now() - began).total_seconds() == 30
    faults.delete(simulation, f"{WORKERS}-1")
    assert simulation.wait(30) == {MACHINE_DEPLOYMENT}
    assert (simulation.now() - began).total_seconds() < 40


def test_wake_ends_one_wait_and_reports_only_the_rollout_permit() -> None:
    simulation = Simulation(timings=LAB)
    simulation.watch([MACHINE], NAMESPACE, CLUSTER_LABEL)
    began = simulation.now()
    simulation.at(10, simulation.wake)
    assert simulation.wait(30) == {ROLLOUT_PERMIT}
    assert (simulation.now() - began).total_seconds() < 11
    assert simulation.wait(30) == frozenset()


def test_requests_fail_during_a_management_cluster_outage_and_watches_fire_when_it_ends() -> None:
    simulation = Simulation(timings=LAB)
    simulation.watch([MACHINE, MACHINE_DEPLOYMENT], NAMESPACE, CLUSTER_LABEL)
    faults.cut_management_api(simulation, 100)
    faults.delete(simulation, f"{WORKERS}-1")
    assert simulation.wait(30) == frozenset()
    for ask in (
        lambda: listed(simulation, MACHINE),
        lambda: simulation.get(CLUSTER, NAMESPACE, "homelab"),
        lambda: simulation.served_version(MACHINE),
        lambda: simulation.allowed("list", MACHINE.group, MACHINE.plural, NAMESPACE),
    ):
        with pytest.raises(Unreachable):
            ask()
    assert simulation.wait(600) == {MACHINE, MACHINE_DEPLOYMENT}
    assert len(machines(simulation, WORKERS)) == 3, "the world went on: deleted and replaced"
    assert simulation.machine(f"{WORKERS}-1") is None


def test_dead_node_makes_the_machines_ready_condition_unknown_in_v1beta2_but_leaves_it_true_in_v1beta1() -> None:
    simulation = Simulation(timings=LAB)
    faults.cut_power(simulation, f"{WORKERS}-1")
    assert simulation.count_down_replicas("workers") == 1, "down at once"
    simulation.advance(49)
    assert ready(machines(simulation, WORKERS)[0]) == "True", "and not seen yet"
    simulation.advance(2)
    item = machines(simulation, WORKERS)[0]
    assert ready(item) == "Unknown"
    old = {c["type"]: c["status"] for c in item["status"]["deprecated"]["v1beta1"]["conditions"]}
    assert old["Ready"] == "True"


def test_simulated_workload_outage_shows_on_the_cluster_after_50s_and_on_its_machines_after_5m() -> None:
    simulation = Simulation(timings=LAB)
    faults.cut_workload_api(simulation)
    probe = {}
    for seconds in (49, 2, 248, 3):
        simulation.advance(seconds)
        cluster = simulation.get(CLUSTER, NAMESPACE, "homelab")
        found = next(c for c in cluster["status"]["conditions"] if c["type"] == "RemoteConnectionProbe")
        probe[round(simulation.engine.elapsed_seconds)] = (found["status"], ready(machines(simulation, WORKERS)[0]))
    assert probe == {49: ("True", "True"), 51: ("False", "True"), 299: ("False", "True"), 302: ("False", "Unknown")}
    faults.restore_workload_api(simulation)
    assert ready(machines(simulation, WORKERS)[0]) == "True"


def snapshots(api: str, seed: int) -> list[Snapshot]:
    """Return the snapshot of every poll in a rollout with a dead node and a workload API outage."""
    simulation = Simulation(api=api, seed=seed)
    observer = Observer(simulation, simulation, Parameters(cluster_name="homelab"))
    simulation.change_pool_spec("homelab-cp", version="v1.35.1")
    simulation.change_pool_spec(WORKERS, version="v1.35.1")
    simulation.at(300, lambda: faults.cut_power(simulation, f"{WORKERS}-3"))
    simulation.at(900, lambda: faults.cut_workload_api(simulation))
    simulation.at(1500, lambda: faults.restore_workload_api(simulation))
    looks = [observer.poll()]
    while simulation.engine.elapsed_seconds < 4000:
        looks.append(observer.poll(simulation.wait(30)))
    return looks


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [0, 1])
def test_v1beta1_and_v1beta2_objects_of_the_same_cluster_give_equal_snapshots(seed: int) -> None:
    new, old = snapshots("v1beta2", seed), snapshots("v1beta1", seed)
    assert len(new) == len(old) > 100
    assert new == old


TRACE = """
import hashlib, json
from guards.kube.access import MACHINE, MACHINE_SET, TALOS_CONTROL_PLANE
from guards.simulator import Simulation
simulation = Simulation(seed=7)
simulation.change_pool_spec("homelab-cp", version="v1.35.1")
simulation.change_pool_spec("homelab-workers", version="v1.35.1")
simulation.watch([MACHINE, MACHINE_SET, TALOS_CONTROL_PLANE], "default", "")
trace = hashlib.sha256()
while simulation.engine.elapsed_seconds < 4000:
    woken = sorted(str(kind) for kind in simulation.wait(30))
    trace.update(json.dumps([simulation.engine.elapsed_seconds, woken]).encode())
    for kind in (MACHINE, MACHINE_SET, TALOS_CONTROL_PLANE):
        simulation.list(kind, "default", "", lambda item: trace.update(json.dumps(item).encode()))
print(trace.hexdigest())
"""


@pytest.mark.thorough
def test_simulation_with_the_same_seed_behaves_identically_in_separate_processes() -> None:
    def trace(hash_seed: str) -> str:
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(
            [sys.executable, "-c", TRACE], env=environment, capture_output=True, text=True, check=True
        )
        return done.stdout

    assert trace("1") == trace("2") != ""


def test_different_seeds_produce_different_machines() -> None:
    def world(seed: int) -> str:
        return json.dumps(listed(Simulation(seed=seed), MACHINE))

    assert world(0) == world(0) != world(1)
