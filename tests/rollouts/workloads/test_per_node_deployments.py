"""An operator creates a Deployment for each Node, and does not delete it when the Node goes."""

import re

import pytest

from tests.guards.workloads.test_leftovers import pinned
from tests.rollouts.workloads.test_broken_successor import Operated
from tests.support.applications import down, pending, up

pytestmark = pytest.mark.thorough

OLD = ["w-1", "w-2", "w-3"]


class WithLeftovers(Operated):
    works_on_new_nodes = True

    def workload_objects(self):
        objects = super().workload_objects()
        present = self.node_names()
        for node in {*OLD, *present}:
            state = up(node) if node in OLD or self.works_on_new_nodes else down(node)
            for app in ("collector", "exporter"):
                objects += pinned(f"{app}-{node}", node, state if node in present else pending())
        return objects


def test_rollout_finishes_if_each_successor_gets_its_own():
    lab = WithLeftovers("w")
    lab.run().succeeded()
    assert lab.removed == OLD


def test_waiver_that_is_printed_for_the_first_machine_fits_the_others():
    lab = WithLeftovers("w")
    lab.works_on_new_nodes = False
    run = lab.run(180)
    assert lab.removed == ["w-1"]
    waivers = re.findall(r"workload/[^\s,]+", lab.explain(run))
    lab.stop_run()
    lab.run(waive=",".join(waivers)).succeeded()
    assert lab.removed == OLD
