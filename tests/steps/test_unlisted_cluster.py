"""A Cluster that is not in rollout.yaml but shares a namespace with one that is: watched, without a Lease."""

from dataclasses import replace
from typing import Any

import pytest

from guards.core.rollout.messages.notifications import Event, Message
from guards.exits import Exit
from guards.kube.access import Rule
from guards.simulator import faults
from guards.simulator.scenarios import WORKERS
from guards.simulator.simulation import Simulation
from guards.steps import run_step
from tests.gate.harness import Cluster
from tests.remediation.bench import MINUTE, Bench, hang_at_birth


@pytest.fixture(autouse=True)
def only_another_cluster_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    granted = Simulation._rules

    def rules(world: Simulation, namespace: str) -> tuple[Rule, ...]:
        return tuple(
            replace(rule, names=("capi-rollout-other",)) if "leases" in rule.resources and rule.names else rule
            for rule in granted(world, namespace)
        )

    monkeypatch.setattr(Simulation, "_rules", rules)


@pytest.mark.thorough
def test_the_whole_run_succeeds_and_creates_no_lease() -> None:
    cluster = Cluster("w", enforce=False)
    run = cluster.run(enforce="false")
    run.succeeded()
    assert "rollout.yaml" in run.log
    assert not list(cluster.all("Lease"))


def test_a_budget_violation_is_reported_with_pause_commands() -> None:
    bench = Bench().roll()
    bench.simulation.at(MINUTE, lambda: faults.power_loss(bench.simulation, f"{WORKERS}-3"))
    result = bench.run()
    assert (result.exit, "[G2]" in result.sentence) == (Exit.REFUSED, True), bench.text
    assert result.commands


def test_a_stuck_machine_is_notified_once_and_never_remediated() -> None:
    sent: list[Message] = []

    class Receiver:
        send = staticmethod(sent.append)

    bench = Bench().roll()
    hang_at_birth(bench, f"{WORKERS}-4", heals=True)
    receiver: Any = Receiver()
    result = run_step("workers", replace(bench.world(), receiver=receiver), bench.settings())
    assert (result.exit, bench.reboots, bench.deletes) == (Exit.TIMED_OUT, 0, 0)
    assert [message.event for message in sent] == [Event.STARTED, Event.WAITING]


def test_enforced_run_without_lease_permission_fails_and_grants_nothing() -> None:
    cluster = Cluster("w")
    assert (cluster.run().exit, cluster.grants) == (Exit.FORBIDDEN, [])


def test_a_role_without_any_lease_permission_is_an_error() -> None:
    bench = Bench().roll()
    bench.simulation.revoked.add(("create", "leases"))
    assert bench.run().exit is Exit.FORBIDDEN
