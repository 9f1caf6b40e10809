"""Test hooks that a program adds with pytest, without a cluster."""

from pathlib import Path

from examples.own_steps import with_own_steps
from workflows import Site, simulate

SITE = with_own_steps(Site.load(Path(__file__).parents[1] / "rollout.yaml"))


def fails() -> None:
    raise SystemExit("no space left")


def test_no_machine_goes_without_an_etcd_snapshot() -> None:
    run = simulate(SITE, hooks={"own-etcd-snapshot": fails})
    assert run.outcome == "failed"
    assert run.replaced == ()
