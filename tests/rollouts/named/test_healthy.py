"""`--replace` takes the named machine and no other, with what protects a rollout."""

import pytest

from guards.simulator.state import COMMUNITY, KUBEADM
from tests.support.rollouts.harness import Cluster, pages
from tests.support.rollouts.replacing import replace_machine
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("pending", [(), ("w",), ("cp", "w")])
@pytest.mark.parametrize("name", ["w-2", "cp-2"])
@pytest.mark.parametrize("options", [{}, {"provider": COMMUNITY}, {"provider": KUBEADM}], ids=str)
def test_only_the_named_machine_goes(options: dict, name: str, pending: tuple[str, ...]) -> None:
    cluster = Cluster(*pending, **options)
    run = replace_machine(cluster, name)
    cluster.advance(1200)

    assert run.exit == 0, run.sentence
    assert (cluster.removed, cluster.judge.peak, pages(cluster)) == ([name], 1, [])
    assert sum(machine.is_serving for machine in cluster.machines()) == 6
    assert not run.logged("unpermitted")
    assert "replacements" not in permit_edits.status(cluster)
    assert not any(revision.status.get("permits") for revision in cluster.admission.permit_revisions)
