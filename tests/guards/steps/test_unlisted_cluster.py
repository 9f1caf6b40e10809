"""Tests that a Cluster missing from rollout.yaml is monitored without a Lease if it shares a namespace with a listed
one.
"""

from dataclasses import replace
from typing import Any

import pytest

from guards.core.notifications.message import Message, NotificationEvent
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.rbac import RbacRule
from guards.runner.follower import read_run_result
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import Simulation
from guards.steps import run_step
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth
from tests.support.rollouts.harness import Cluster


@pytest.fixture(autouse=True)
def only_another_cluster_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    granted = Simulation._rules

    def rules(world: Simulation, namespace: str) -> tuple[RbacRule, ...]:
        return tuple(
            replace(rule, resource_names=("capi-rollout-other",))
            if "leases" in rule.resources and rule.resource_names
            else rule
            for rule in granted(world, namespace)
        )

    monkeypatch.setattr(Simulation, "_rules", rules)


@pytest.mark.thorough
def test_watch_mode_run_for_a_cluster_missing_from_the_config_succeeds_without_creating_a_lease() -> None:
    cluster = Cluster("w", enforce=False, has_lease=False)
    run = cluster.run(enforce="false")
    run.succeeded()
    assert "rollout.yaml" in run.log
    assert not list(cluster.records_of_kind("Lease"))


@pytest.mark.thorough
@pytest.mark.parametrize("fails", [False, True])
def test_result_of_the_run_says_that_nothing_was_held(fails: bool) -> None:
    cluster = Cluster("w", enforce=False)
    if fails:
        faults.cut_power(cluster, "cp-1")
    run = cluster.run(enforce="false")
    result = read_run_result(cluster.get(WORKFLOW, run.parameters.workflow_namespace, run.name))
    assert bool(result.exit) is fails
    assert "nothing was held" in result.sentence


@pytest.mark.thorough
def test_a_budget_violation_is_reported_with_pause_commands() -> None:
    bench = Bench().roll()
    bench.simulation.at(MINUTE, lambda: faults.cut_power(bench.simulation, f"{WORKERS}-3"))
    result = bench.run()
    assert result.exit == Exit.REFUSED, bench.text
    assert "[G2]" in result.sentence, bench.text
    assert result.commands


@pytest.mark.thorough
def test_stuck_machine_in_a_cluster_missing_from_the_config_is_notified_but_not_remediated() -> None:
    sent: list[Message] = []

    class Receiver:
        send = staticmethod(sent.append)

    bench = Bench().roll()
    hang_at_birth(bench, f"{WORKERS}-4", heals=True)
    receiver: Any = Receiver()
    result = run_step("workers", replace(bench.world(), receiver=receiver), bench.settings())
    assert (result.exit, bench.reboots, bench.deletes) == (Exit.TIMED_OUT, 0, 0)
    assert [message.event for message in sent] == [NotificationEvent.STARTED, NotificationEvent.WAITING]


@pytest.mark.thorough
def test_enforce_mode_run_without_lease_permission_fails_and_grants_no_permit() -> None:
    cluster = Cluster("w")
    assert (cluster.run().exit, cluster.grants) == (Exit.FORBIDDEN, [])


def test_step_fails_as_forbidden_if_its_role_has_no_lease_permission_at_all() -> None:
    bench = Bench().roll()
    bench.simulation.revoked_permissions.add(("create", "leases"))
    assert bench.run().exit is Exit.FORBIDDEN
