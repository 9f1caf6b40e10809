"""An edit of the control plane that replaces no machine leaves a worker commit to `submit`."""

import pytest

from tests.system.cluster.gate.support.lab import CP, WEB, NewLab
from tests.system.cluster.support.interrupted import triggered_run
from tests.system.cluster.support.management import wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def test_scaling_from_three_to_five_leaves_a_worker_commit_waiting(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, triggered=True)
    lab.finish(triggered_run(lab))
    workers = lab.machines(WEB)
    lab.commit(1, WEB)

    lab.change(CP, {"replicas": 5})
    run = triggered_run(lab)
    lab.finish(run)
    wait_for("five control-plane machines", lambda: lab.available(CP, 0) == 5, 300)
    assert (lab.machines(WEB), len(lab.seen.grants)) == (workers, 0)
    assert " submit " in lab.cli("explain")

    lab.finish(lab.submit())
    assert lab.available(WEB, 1) == 1
