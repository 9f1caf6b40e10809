"""A run names a deletion that does not end, and the rollout converges without an override once it has ended."""

import pytest

from guards.simulator import faults
from tests.support.rollouts.harness import pages
from tests.support.rollouts.lab import SOAKING, Lab

FINALIZER = "patch metalmachine.infrastructure.cluster.x-k8s.io {} --type merge"


def stuck(pool: str) -> Lab:
    lab = Lab(pool)
    faults.make_deletion_hang(lab, f"{pool}-1")
    return lab


@pytest.mark.parametrize("pool", ["cp", "w"])
def test_log_page_timeout_and_refusal_print_the_way_out_and_the_run_changes_nothing(pool):
    lab = stuck(pool)
    run = lab.run(stuckAfter="2m", **SOAKING)
    refusal = lab.run(stuckAfter="2m", **SOAKING)
    assert (run.exit, refusal.exit, lab.removed) == (4, 3, [f"{pool}-1"])
    for text in (run.logged("stuck-deletion"), run.sentence, refusal.sentence):
        assert "[stuck-deletion]" in text
        assert FINALIZER.format(lab.machine(f"{pool}-1").infrastructure.name) in text
        assert "gate skip" not in text
    assert pages(lab)


def test_notification_has_the_stage_and_the_steps():
    lab = stuck("w")
    lab.run(stuckAfter="2m")
    page = lab.urgent[0]
    assert "[stuck-deletion]" in page.text
    assert FINALIZER.format("w-1") in page.text


@pytest.mark.parametrize(
    ("pool", "way"),
    [("cp", "add"), pytest.param("w", "add", marks=pytest.mark.deep), ("w", "scale down"), ("w", "scale down first")],
)
def test_rollout_converges_without_an_override_after_the_host_is_given_up(pool, way):
    lab = stuck(pool)
    assert lab.run(**SOAKING).exit == 4
    if way == "scale down first":
        lab.scale(pool, 2)
        lab.advance(60)
    faults.remove_finalizer(lab, f"{pool}-1")
    lab.advance(60)
    if way == "add":
        lab.servers.add(pool)
    elif way == "scale down":
        lab.scale(pool, 2)
    lab.rerun(**SOAKING).succeeded()
