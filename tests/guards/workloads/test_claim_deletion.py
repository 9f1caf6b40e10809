"""A waiver allows the loss of a volume. It does not say that the volume was lost."""

from datetime import UTC, datetime

import pytest

from guards.core.workloads import BaselineComparison, Workload, WorkloadBaseline
from guards.shared.messages.remedies import Risk
from guards.shared.storage import Data, VolumeDeclaration
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.comparison import find_regressions
from guards.workloads.reader import WorkloadReader
from tests.support.workloads import HOSTNAME, Listing, controller, node, pod

NOW = datetime(2026, 3, 2, 10, 0, 0, tzinfo=UTC)


def risks_of_deleting(successor, *declarations):
    mount = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    database = controller("StatefulSet", "db", ready=0, volumes=[mount])
    reference = {"namespace": "shop", "name": "data", "uid": "data"}
    claim = {"kind": "PersistentVolumeClaim", "metadata": reference, "spec": {"volumeName": "pv"}}
    term = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": ["old"]}]}
    spec = {"local": {"path": "/var/data"}, "storageClassName": "disks", "claimRef": reference}
    spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    metadata = {"name": "pv", "uid": "pv"}
    volume = {"kind": "PersistentVolume", "metadata": metadata, "spec": spec, "status": {"phase": "Bound"}}
    waiting = pod(database, "old" if successor == "old" else "") | {"status": {"phase": "Pending"}}
    view = WorkloadReader(Listing([node(successor), database, waiting, claim, volume]), NOW)

    workload = Workload(kind="StatefulSet", namespace="shop", name="db", required_ready_count=1)
    baseline = WorkloadBaseline(node_name="old", hostname="old", read_at=NOW, workloads=(workload,))
    policy = VolumePolicy(waivers=("local-volume/shop/data",), declarations=declarations)
    (regression,) = find_regressions(view, BaselineComparison(baseline, successor, NOW), policy)
    return [remedy.loss for remedy in regression.remedies if "delete pvc" in " ".join(remedy.commands)]


@pytest.mark.parametrize(("successor", "risk"), [("new", Risk.NOTHING), ("old", Risk.DATA)])
def test_deleting_is_a_last_resort_if_the_node_keeps_its_name(successor, risk):
    assert risks_of_deleting(successor) == [risk]


def test_claim_that_is_declared_external_is_never_offered_for_deletion():
    assert risks_of_deleting("new", VolumeDeclaration(storage_class="disks", data=Data.EXTERNAL)) == []
