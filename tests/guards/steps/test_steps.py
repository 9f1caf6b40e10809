"""The steps against a simulated management cluster: results, permissions and outages."""

import io
from dataclasses import dataclass, field
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import MACHINE, WORKFLOW, Kind
from guards.kube.errors import NotServed, UnknownApi, VersionRegressed
from guards.kube.ports import Object
from guards.output.journal import Journal
from guards.shared.naming import triggered_workflow_name
from guards.shared.releases import CLUSTER_API
from guards.simulator import faults
from guards.simulator.simulation import Simulation
from guards.steps import Environment, run_step
from tests.support.core.builders import parameters


@dataclass
class Run:
    """A runner that executes steps against one simulation and captures their output."""

    simulation: Simulation
    out: io.StringIO = field(default_factory=io.StringIO)

    def step(self, verb: str, **changes: object) -> Any:
        world = Environment(self.simulation, self.simulation, Journal(self.out))
        return run_step(verb, world, parameters(**changes))

    @property
    def lines(self) -> list[str]:
        return self.out.getvalue().splitlines()


def rolling() -> Simulation:
    simulation = Simulation()
    simulation.change_pool_spec("homelab-workers", version="v1.35.1")
    return simulation


def test_last_log_line_is_the_status_message() -> None:
    run = Run(Simulation())
    ending = run.step("preflight")
    assert ending.exit is Exit.DONE
    assert run.lines[-1].endswith(f"ok: {ending.sentence}")


@pytest.mark.parametrize("verb", ["preflight", "control-plane", "workers"])
@pytest.mark.parametrize("right", [("list", "machines"), ("watch", "machinesets"), ("get", "clusters"),
                                   ("get", "leases"), ("list", "talosconfigs")])  # fmt: skip
def test_missing_permission_exits_77_immediately_and_is_named(verb: str, right: tuple[str, str]) -> None:
    simulation = rolling()
    simulation.revoked_permissions.add(right)
    before = simulation.now()
    ending = Run(simulation).step(verb)
    assert ending.exit is Exit.FORBIDDEN
    assert " ".join(right) in ending.sentence
    assert "kubectl apply -k" in ending.sentence
    assert simulation.now() == before


@pytest.mark.parametrize("verb", ["get", "list", "watch"])
def test_preflight_does_not_require_rbac_permissions_on_infrastructure_machines(verb: str) -> None:
    """Infrastructure permissions are not required at startup: the kinds are read from the cluster and may change
    mid-run.
    """
    simulation = rolling()
    simulation.revoked_permissions.add((verb, "metalmachines"))
    ending = Run(simulation).step("preflight")
    assert ending.exit is not Exit.FORBIDDEN


def test_workers_only_run_needs_no_rbac_permissions_for_the_control_plane() -> None:
    simulation = Simulation()
    simulation.revoked_permissions |= {(verb, kind) for verb in ("get", "list", "watch")
                           for kind in ("taloscontrolplanes", "talosconfigs", "metalmachines")}  # fmt: skip
    assert Run(simulation).step("preflight", scope="workers").exit is Exit.DONE


def test_preflight_fails_with_a_permission_error_if_rbac_denies_reading_its_own_workflow() -> None:
    simulation = Simulation()
    simulation.revoked_permissions.add(("get", "workflows"))
    assert Run(simulation).step("preflight", workflowNamespace="argo").exit is Exit.FORBIDDEN


@pytest.mark.thorough
def test_permission_revoked_during_run_exits_77() -> None:
    simulation = rolling()
    simulation.at(300, lambda: simulation.revoked_permissions.add(("list", "machines")))
    ending = Run(simulation).step("workers")
    assert ending.exit is Exit.FORBIDDEN
    assert "machines" in ending.sentence


def test_preflight_refuses_an_unknown_cluster_name_and_suggests_kubectl_get_clusters() -> None:
    ending = Run(Simulation()).step("preflight", clusterName="homelap")
    assert ending.exit is Exit.REFUSED
    assert "homelap" in ending.sentence
    assert "kubectl get clusters.cluster.x-k8s.io -A" in ending.sentence


def test_control_plane_step_succeeds_without_api_requests_if_the_scope_is_workers() -> None:
    run = Run(Simulation())
    assert run.step("control-plane", scope="workers").exit is Exit.DONE
    assert run.simulation.request_count == 0


def test_step_refuses_to_start_if_the_cluster_has_the_hold_annotation() -> None:
    simulation = rolling()
    simulation.cluster.annotations["capi-rollout/hold"] = "storage maintenance"
    ending = Run(simulation).step("workers")
    assert ending.exit == Exit.REFUSED
    assert "[hold]" in ending.sentence


# the management API goes away


@pytest.mark.parametrize(("away", "code"), [(0, Exit.CONTRACT), (60, Exit.UNREACHABLE)])
@pytest.mark.thorough
def test_malformed_object_makes_the_step_exit_78_but_an_api_server_outage_takes_precedence(
    away: int, code: Exit
) -> None:
    simulation = rolling()
    simulation.cluster.annotations["note"] = 1  # type: ignore[assignment]
    simulation.at(60, lambda: faults.cut_management_api(simulation, away))
    ending = Run(simulation).step("preflight")
    assert ending.exit is code
    assert "Cluster default/homelab: metadata.annotations.note is '1'" in ending.sentence


@pytest.mark.thorough
@pytest.mark.parametrize(("minutes", "code"), [(14, Exit.DONE), (16, Exit.UNREACHABLE)])
def test_management_api_outage_is_tolerated_for_15_minutes(minutes: int, code: Exit) -> None:
    simulation = rolling()
    simulation.at(60, lambda: setattr(simulation, "reachable", False))

    def back() -> None:
        simulation.reachable = True
        simulation.resync()

    simulation.at(60 + minutes * 60, back)
    run = Run(simulation)
    assert run.step("workers", scope="workers").exit is code
    assert sum("poll failed" in line for line in run.lines) == 1


class Restored(Simulation):
    """A simulation of an etcd restore: after 40 requests, every response is older than the state already seen."""

    def _count_request(self) -> None:
        super()._count_request()
        if self.request_count > 40:
            raise VersionRegressed(
                "list machines: stale list, for 300s: was etcd restored from a backup? Next: compare"
            )


@pytest.mark.thorough
def test_step_fails_without_a_retry_if_the_api_serves_older_data_after_an_etcd_restore() -> None:
    simulation = Restored()
    simulation.change_pool_spec("homelab-workers", version="v1.35.1")
    ending = Run(simulation).step("workers", scope="workers")
    assert ending.exit is Exit.REFUSED, "not retried: another process would know nothing of the newer state"
    assert "list machines: stale list" in ending.sentence


class NewerClusterApi(Simulation):
    def _negotiate_version(self, kind: Kind) -> str:
        if kind is MACHINE:
            raise UnknownApi(CLUSTER_API.describe_unknown("with cluster.x-k8s.io/v1beta3"))
        return super()._negotiate_version(kind)


def test_run_under_an_unknown_api_version_exits_78_and_names_the_newest_known_release() -> None:
    ending = Run(NewerClusterApi()).step("preflight")
    assert ending.exit is Exit.CONTRACT
    assert str(CLUSTER_API.newest) in ending.sentence


class NoMachines(Simulation):
    def _negotiate_version(self, kind: Kind) -> str:
        if kind is MACHINE:
            raise NotServed("machines.cluster.x-k8s.io is served at v1beta3; expected v1beta2, v1beta1")
        return super()._negotiate_version(kind)


def test_kind_not_served_at_supported_version_exits_78() -> None:
    ending = Run(NoMachines()).step("preflight")
    assert ending.exit is Exit.CONTRACT
    assert "v1beta3" in ending.sentence


class OneWorkflow(Simulation):
    """A simulation that serves one Workflow by name."""

    workflow = ""
    phase = "Pending"

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if kind is WORKFLOW and name == self.workflow:
            return {"metadata": {"name": name}, "status": {"phase": self.phase}}
        return super().get(kind, namespace, name)


@pytest.mark.parametrize(("exists", "asked", "decision"), [(True, "1", "superseded"), (False, "1", "roll"),
                                                           (True, "2", "roll"), (True, "", "roll")])  # fmt: skip
def test_preflight_ends_an_outdated_run_if_a_newer_control_plane_change_already_has_its_own_run(
    exists: bool, asked: str, decision: str
) -> None:
    simulation = OneWorkflow()
    simulation.change_pool_spec("homelab-cp", version="v1.35.1")
    live = simulation.control_plane
    assert live.generation == 2
    if exists:
        simulation.workflow = triggered_workflow_name(live.name, live.uid, 2)
    ending = Run(simulation).step("preflight", tcpGeneration=asked, workflowNamespace="argo")
    assert ending.decision == decision


def test_older_run_performs_the_rollout_if_the_newer_run_has_already_failed() -> None:
    """The run for the newer control-plane generation has already failed, so the older run must perform the rollout."""
    simulation = OneWorkflow()
    simulation.change_pool_spec("homelab-cp", version="v1.35.1")
    live = simulation.control_plane
    simulation.workflow, simulation.phase = triggered_workflow_name(live.name, live.uid, 2), "Failed"
    assert Run(simulation).step("preflight", tcpGeneration="1", workflowNamespace="argo").decision == "roll"


@pytest.mark.thorough
def test_idle_step_makes_at_most_15_requests_a_minute() -> None:
    """An idle step reads the Cluster, its control plane and its Machines once per poll interval, and all kinds every 5
    minutes.
    """
    simulation = Simulation()
    simulation.change_pool_spec("homelab-cp", version="v1.35.1")
    simulation.plan("homelab-cp-4", boot=float("inf"))
    run = Run(simulation)
    counted: list[int] = []
    simulation.at(1200, lambda: counted.append(simulation.request_count))
    simulation.at(1800, lambda: counted.append(simulation.request_count))
    assert run.step("control-plane").exit is Exit.TIMED_OUT
    assert (counted[1] - counted[0]) / 10 <= 15
