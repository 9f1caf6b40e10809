"""Test the homelab's config with pytest, without a cluster."""

from datetime import timedelta
from pathlib import Path

from workflows import Fault, Site, simulate

SITE = Site.load(Path(__file__).with_name("rollout.yaml"))


def test_the_next_worker_waits_until_linstor_has_rebuilt() -> None:
    rebuild = Fault.failing_check("storage-linstor", after="ash-1", lasting="30m")
    run = simulate(SITE, changed=["ash", "birch"], faults=[rebuild])
    assert run.succeeded, run.message
    ash = next(moment.at for moment in run.moments if "ash-1" in moment.down)
    birch = next(moment.at for moment in run.moments if "birch-1" in moment.down)
    assert birch - ash > timedelta(minutes=30)


def test_an_image_that_never_boots_costs_one_machine() -> None:
    run = simulate(SITE, faults=[Fault.never_boots("homelab-control-plane-1")])
    assert run.outcome == "failed"
    assert run.replaced == ("homelab-control-plane-1",)
