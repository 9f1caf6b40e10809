"""What `explain`, `status` and `submit` say about a fault once its run has ended."""

import pytest

from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.rollouts.workloads.test_faults import held_after, preview
from tests.support.workload_cluster import everywhere

pytestmark = pytest.mark.thorough


def status(lab):
    return " ".join(Terminal(lab).run("capi-rollout status --cluster homelab").text.split())


def test_test_that_passes_on_no_node_is_named_until_it_is_accepted():
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.run(2 * MINUTE)
    lab.stop_run()
    assert all("on no Ready Node: dns" in text for text in (lab.advice(), preview(lab), status(lab)))
    assert "goes next" not in lab.advice()

    lab.skip_as_advised()
    assert "dns" not in lab.advice() + preview(lab)
    lab.rerun().succeeded()


@pytest.mark.deep
def test_test_that_passes_on_no_node_is_not_named_once_nothing_is_to_be_replaced():
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.run(2 * MINUTE)
    lab.stop_run()
    lab.revert("w")
    lab.advance(5)
    assert "dns" not in lab.advice() + preview(lab)


def test_status_after_a_revert_names_the_machines_that_a_run_replaces_again():
    lab, _ = held_after("w-2", "w")
    lab.stop_run()
    lab.revert("w")
    lab.advance(5)
    assert "replaces w-3, w-4 with the present spec although a workload is broken" in status(lab)


@pytest.mark.parametrize("upgraded", [("cp",), pytest.param(("cp", "w"), marks=pytest.mark.deep)])
def test_revert_of_the_version_is_advised_if_the_upgrade_blocks_the_workers_revert(upgraded):
    lab, app = held_after("w-2", "w")
    lab.stop_run()
    lab.revert("w")
    for pool in upgraded:
        lab.change_pool_spec(pool, version="v1.36.0")
    lab.advance(5)
    assert "again:" not in preview(lab)
    lab.run(2 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "evert the Kubernetes version to v1.35.0")

    lab.on_removal("w-4", app.heal)
    lab.change(lambda pool: lab.change_pool_spec(pool, version="v1.35.0"), *upgraded).succeeded()
    assert lab.removed[2:] == ["w-3", "w-4"]
