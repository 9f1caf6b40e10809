"""A database has one instance on each worker, and its operator does not recreate an evicted one."""

import pytest

from tests.rollouts.explaining import WithAnOperator
from tests.support.workloads import WithWorkloads, controller, pod

pytestmark = pytest.mark.thorough

A_WHILE = 600


class Database(WithWorkloads, WithAnOperator):
    def __init__(self):
        self.node_by_claim = {f"db-{index}": f"w-{index}" for index in (1, 2, 3)}
        super().__init__("w", workers={"w": 3})

    def workload_objects(self):
        objects = super().workload_objects()
        for claim, node_name in self.node_by_claim.items():
            objects.append({"kind": "PersistentVolumeClaim", "metadata": {"namespace": "shop", "name": claim}})
            if node_name in self.node_names():
                owner = controller("Cluster", "db", volumes=[{"persistentVolumeClaim": {"claimName": claim}}])
                objects.append(pod(owner | {"apiVersion": "postgresql.cnpg.io/v1"}, node_name))
        return objects


def held():
    lab = Database()
    run = lab.run(A_WHILE)
    assert lab.removed == ["w-1"]
    assert "shop/db-1" in lab.explain(run)
    return lab


def test_lost_instance_holds_across_a_stop():
    lab = held()
    lab.rerun(A_WHILE)
    assert lab.removed == ["w-1"]


@pytest.mark.parametrize(
    "resolve", [lambda nodes: nodes.update({"db-1": "w-4"}), lambda nodes: nodes.pop("db-1")], ids=["back", "given up"]
)
def test_hold_ends_with_the_instance_or_its_claim_and_returns_for_the_next(resolve):
    lab = held()
    resolve(lab.node_by_claim)
    run = lab.rerun(A_WHILE)
    assert lab.removed == ["w-1", "w-2"]
    assert "shop/db-2" in lab.explain(run)


def test_revert_costs_no_further_instance():
    lab = held()
    lab.stop_run()
    lab.revert("w")
    lab.run(A_WHILE)
    assert not {"w-2", "w-3"} & set(lab.removed)
