"""The predicted removal order, checked against Cluster API's rules, recorded real controllers and the simulator."""

from datetime import timedelta

import pytest

from guards.core.gate.machines.order import outdated_in_deletion_order
from guards.core.model import Machine, Pool
from guards.shared.values import Ready
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from tests.support.core.builders import CP, LONG_AGO, deleting, down, old, pool, snapshot
from tests.support.core.builders import WORKERS as WORKER_SCOPE
from tests.support.kube.recorded import make_poll
from tests.support.status.world import poller, world
from workflows.plan.document import is_order_predictable

DAY = timedelta(days=1)


def order(of: Pool, *machines: Machine) -> list[str]:
    return [machine.name for machine in outdated_in_deletion_order(snapshot(*machines, pools=(of,)), of)]


def test_control_plane_order_is_oldest_first_then_by_name() -> None:
    machines = old("cp-1", created_at=LONG_AGO + DAY), old("cp-3"), old("cp-2", ready_status=Ready.FALSE)
    assert order(pool(CP), *machines) == ["cp-2", "cp-3", "cp-1"]


def test_predicted_removal_order_omits_a_machine_that_is_already_being_deleted() -> None:
    assert order(pool(CP), deleting("cp-1"), old("cp-2")) == ["cp-2"]


AGES = old("w-1", created_at=LONG_AGO + DAY), old("w-2", created_at=LONG_AGO + 2 * DAY), old("w-3")


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        ("", ["w-1", "w-2", "w-3"]),
        ("Random", ["w-1", "w-2", "w-3"]),
        ("Oldest", ["w-3", "w-1", "w-2"]),
        ("Newest", ["w-2", "w-1", "w-3"]),
    ],
)
def test_worker_order_follows_deletion_order_setting(said: str, expected: list[str]) -> None:
    assert order(pool(WORKER_SCOPE, deletion_order=said), *AGES) == expected


def test_delete_annotated_machines_go_first_then_unhealthy_workers() -> None:
    why = ("version",)
    machines = (
        old("w-1"),
        down("w-2", outdated_reasons=why, has_failed_health_condition=True),
        old("w-3", has_delete_annotation=True),
        old("w-4", node_name=""),
    )
    assert order(pool(WORKER_SCOPE), *machines) == ["w-3", "w-2", "w-4", "w-1"]
    assert order(pool(CP), old("cp-1"), old("cp-2", has_delete_annotation=True)) == ["cp-2", "cp-1"]


def test_plan_cannot_predict_the_removal_order_of_workers_from_two_old_machine_sets() -> None:
    two = old("w-1"), old("w-2", outdated_reasons=("version v1.34.0, wanted v1.35.1",))
    assert not is_order_predictable(pool(WORKER_SCOPE), two)
    assert is_order_predictable(pool(WORKER_SCOPE), two[:1])
    assert is_order_predictable(pool(CP), two)


@pytest.mark.parametrize(("lab", "moment"), [("kubeadm", "workers-deleting"), ("talos", "control-plane-deleting")])
def test_machine_predicted_to_be_replaced_first_is_the_one_that_the_real_controllers_deleted(
    lab: str, moment: str
) -> None:
    seen = make_poll(lab, moment)
    (gone,) = (machine for machine in seen.machines if machine.deleting_since)
    of_pool = next(each for each in seen.pools if each.name == gone.pool)
    machines = seen.machines_in_pool(of_pool)
    names = order(of_pool, *(old(m.name, scope=m.scope, pool=m.pool, created_at=m.created_at) for m in machines))
    assert names[0] == gone.name
    assert len(names) == 3


@pytest.mark.deep
def test_simulated_rollout_removes_machines_in_predicted_order() -> None:
    """Check the predicted removal order against the simulator, including a large worker pool whose name order differs
    from its age order.
    """
    simulation = world("thirteen")
    seen = poller(simulation).poll()
    told = {each.name: [machine.name for machine in outdated_in_deletion_order(seen, each)] for each in seen.pools}
    gone: dict[str, list[str]] = {CONTROL_PLANE: [], WORKERS: []}

    def note() -> None:
        for machine in simulation.machines():
            if machine.deleted and machine.name not in gone[machine.pool.name]:
                gone[machine.pool.name].append(machine.name)

    simulation.event_callbacks.append(note)
    simulation.advance(4 * 3600)
    assert gone == told
    assert len(gone[WORKERS]) == 10
