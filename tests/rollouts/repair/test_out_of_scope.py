"""What a run for the control plane advises for the workers that it leaves out."""

import pytest

from tests.rollouts.repair.outage import Outage


@pytest.mark.parametrize(("down", "is_advised"), [((), True), (("a-1", "b-1"), False)])
def test_run_for_the_workers_is_advised_only_if_no_last_copy_refuses_it(
    down: tuple[str, ...], is_advised: bool
) -> None:
    outage = Outage({"a": 2, "b": 2}, budget=2)
    outage.git.commit("cp", "a", "b")
    outage.fail(*down)
    log = outage.run("--scope", "control-plane").log
    assert "a-1 is held: not in this run's scope" in log
    assert ("--scope workers" in log) is is_advised
    assert outage.run("--scope", "workers").exit == (0 if is_advised else 3)
