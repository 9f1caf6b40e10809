"""Whatever happens while the preconditions read the workload cluster must count for the permit that follows."""

from contextlib import nullcontext

import pytest

from guards.checks.session import WorkloadCluster
from guards.shared.check_specs import encode_checks
from guards.shared.workload_access import LOCAL_VOLUME_ACCESS
from guards.simulator import faults
from tests.support.rollouts.checked import CHECK, Checked
from tests.support.rollouts.harness import LEASE, Cluster
from tests.support.rollouts.kubelets import Connected
from tests.support.storage.cloudnativepg import World

pytestmark = pytest.mark.thorough

READ = 39


def read_slowly(cluster, monkeypatch, seconds, **parameters):
    """Run for `seconds`, and return when each read began."""
    reads = []

    def session(*_):
        reads.append(cluster.seconds)
        cluster.advance(READ)
        return nullcontext(World().account(LOCAL_VOLUME_ACCESS))

    monkeypatch.setattr(WorkloadCluster, "session", session)
    if isinstance(cluster, Checked):
        parameters["checks"] = encode_checks([CHECK])
    cluster.run(seconds, scope="workers", preconditions="localVolumes", **parameters)
    return reads


EVENTS = {
    "peer-fails": (Cluster, lambda cluster: faults.not_ready(cluster, "w-3")),
    "member-fails": (Cluster, lambda cluster: faults.not_ready(cluster, "cp-3")),
    "hold": (Cluster, Cluster.hold),
    "stop": (Cluster, lambda cluster: cluster.runs[0].stop()),
    "commit": (Cluster, lambda cluster: cluster.commit("w")),
    "cp-commit": (Cluster, lambda cluster: cluster.commit("cp")),
    "lease-taken": (Cluster, lambda cluster: faults.edit_lease(cluster, LEASE, holderIdentity="argo/other")),
    "check-fails": (Checked, lambda cluster: setattr(cluster, "healthy", lambda: False)),
    "check-stale": (Checked, lambda cluster: setattr(cluster, "evaluates", lambda: False)),
    "kubelet-silent": (Connected, lambda cluster: cluster.mute.add("w-3")),
    "heartbeats-unreadable": (Connected, lambda cluster: setattr(cluster, "readable", False)),
}


@pytest.mark.parametrize("event", EVENTS)
def test_event_during_the_last_read_withholds_the_permit(monkeypatch, event):
    kind, happen = EVENTS[event]
    undisturbed, cluster = kind("w"), kind("w")
    undisturbed.schedule_when(lambda: undisturbed.grants, lambda: setattr(undisturbed, "abandon_at", 0))
    reads = read_slowly(undisturbed, monkeypatch, 400)
    granted_at = undisturbed.grants[0].at
    last_read = max(began for began in reads if began < granted_at)

    cluster.after(last_read + 1 - cluster.seconds, happen, cluster)
    read_slowly(cluster, monkeypatch, granted_at + 5 - cluster.seconds)
    assert not cluster.grants
