"""Tests of how `init` and `connect` detect storage and propose its entry."""

import json
import re

import pytest
import yaml

from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.profile import load_storage_profile
from tests.support.connect.clusters import Object, item
from tests.workflows.connect.conftest import World
from workflows.init import found
from workflows.site import SiteError, load
from workflows.site.storage_levels import cluster_storage_entries

pytestmark = pytest.mark.thorough

CEPH = item("ceph.rook.io/v1", "CephCluster", "rook-ceph/rook-ceph")
LONGHORN = item("longhorn.io/v1beta2", "Node", "2024/host-1")
POSTGRES = [item("postgresql.cnpg.io/v1", "Cluster", f"{name}/db") for name in ("shop", "default")]


def local(claim: str, **head: object) -> list[Object]:
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["host-1"]}]}
    spec = {
        "local": {"path": "/data"},
        "claimRef": {"namespace": "shop", "name": claim, "uid": claim},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    return [
        item("v1", "PersistentVolume", claim, spec=spec, status={"phase": "Bound"}),
        item(
            "v1", "PersistentVolumeClaim", f"shop/{claim}", metadata={"uid": claim} | head, spec={"volumeName": claim}
        ),
    ]


def notes(world: World) -> list[str]:
    return json.loads(world.connect("--yes", "-o", "json").stdout)["notes"]


def test_connect_proposes_each_system_without_an_entry_and_says_how_far_it_was_tested(world: World) -> None:
    world.workload.put(CEPH, LONGHORN, *POSTGRES)
    rook, longhorn, postgres = notes(world)
    assert rook.endswith("- {kind: rook, disks: wiped|kept}")
    assert postgres.endswith("- {kind: cloudnativepg, disks: wiped|kept}")
    assert (
        load_storage_profile(StorageEntry(StorageKind.LONGHORN, Disks.WIPED, "2024")).testing_caveat.rstrip(".")
        in longhorn
    )
    world.configure(storage=[{"kind": "cloudnativepg", "disks": "kept"}])
    assert notes(world) == [rook, longhorn]


@pytest.mark.deep
def test_linstor_is_proposed_in_the_namespace_of_its_controller_and_said_to_be_untried(world: World) -> None:
    world.workload.put(item("piraeus.io/v1", "LinstorSatellite", "host-1"))
    (note,) = notes(world)
    assert note.endswith("- {kind: linstor, disks: wiped|kept}")
    assert "no real LINSTOR has run" in note
    labels = {"app.kubernetes.io/component": "linstor-controller"}
    world.workload.put(item("v1", "Service", "linbit-sds/linstor-controller", metadata={"labels": labels}))
    (note,) = notes(world)
    assert note.endswith('- {kind: linstor, namespace: "linbit-sds", disks: wiped|kept}')


def test_linstor_entry_gets_the_proxy_of_one_service_after_consent_and_no_storage_account(world: World) -> None:
    world.configure(storage=[{"kind": "linstor", "disks": "wiped", "namespace": "shop"}])
    assert world.refused()[1].endswith("rerun with --yes")
    assert "DRBD's shared secrets" in world.connect("--yes").stderr
    proxy = {"apiGroups": [""], "resources": ["services/proxy"], "verbs": ["get"]}
    role = world.workload.all("Role")["Role/shop/capi-rollout-reader"]
    assert role["rules"] == [proxy | {"resourceNames": ["linstor-controller:3370"]}]
    assert list(world.workload.all("ServiceAccount")) == [
        f"ServiceAccount/kube-system/capi-rollout-{name}" for name in ("reader", "drain")
    ]


def test_entry_for_one_namespace_leaves_the_databases_of_the_others_to_propose(world: World) -> None:
    world.workload.put(*POSTGRES)
    world.configure(storage=[{"kind": "cloudnativepg", "disks": "kept", "namespace": "shop"}])
    (note,) = notes(world)
    assert note.endswith('- {kind: cloudnativepg, namespace: "default", disks: wiped|kept}')


@pytest.mark.deep
def test_leftover_crd_and_external_ceph_are_not_proposed(world: World) -> None:
    world.workload.serve("longhorn.io", "v1beta2", "Node")
    world.workload.put(CEPH | {"spec": {"external": {"enable": True}}})
    assert notes(world) == []


def test_local_volumes_are_named_with_the_key_that_protects_them(world: World) -> None:
    world.workload.put(*local("files"))
    (note,) = notes(world)
    assert "shop/files" in note
    assert "remove preconditions.localVolumes: false" in note
    world.configure(preconditions={"localVolumes": True})
    (note,) = notes(world)
    assert "Runs hold" in note
    assert "- local-volume/shop/files " in note


def test_host_path_is_listed_with_the_waiver_that_accepts_it(world: World) -> None:
    spec = {"nodeName": "host-1", "volumes": [{"name": "data", "hostPath": {"path": "/srv/films"}}]}
    spec["containers"] = [{"volumeMounts": [{"name": "data"}]}]
    world.workload.put(item("v1", "Pod", "shop/player", spec=spec))
    world.configure(preconditions={"localVolumes": True})
    (note,) = notes(world)
    (waiver,) = yaml.safe_load(note.partition("\n")[2])
    assert waiver == "local-volume/shop/player/srv/films"
    world.configure(preconditions={"localVolumes": True, "waive": [waiver]})
    assert notes(world) == []


def test_what_could_not_be_read_is_said_and_hides_nothing_else(world: World) -> None:
    world.workload.put(CEPH, LONGHORN)
    world.workload.refusals["GET", "cephclusters"] = 403
    longhorn, unread = notes(world)
    assert longhorn.startswith("longhorn is in use") == 1
    assert ("could not be detected: list cephclusters" in unread) == 1


@pytest.fixture
def init(world: World, monkeypatch: pytest.MonkeyPatch) -> World:
    """Return the world without a config file. Other tests cover how `init` finds Clusters and Argo."""
    kinds = (found.Kind("MetalMachine", "infrastructure.cluster.x-k8s.io", "metalmachines", ("v1alpha3",)),)
    monkeypatch.setattr(found, "discover_clusters", lambda *_: [found.Cluster("default", "homelab", kinds)])
    (world.folder / "rollout.yaml").unlink()
    return world


def test_init_writes_entries_that_load_only_once_the_user_has_chosen_the_disks(init: World) -> None:
    init.workload.put(CEPH, LONGHORN, *POSTGRES, *local("files"))
    said, file = init.run("init").stderr, init.folder / "rollout.yaml"
    assert "rook is in use" in said
    assert "shop/files" in said
    assert init.writes == []
    assert "Next: capi-rollout connect --site rollout.yaml --cluster default/homelab && " in said
    assert load(file).preconditions.local_volumes is True
    assert load(file).clusters[0].storage == ()
    file.write_text(re.sub(r"# (storage:|  - \{kind)", r"\1", file.read_text()))
    with pytest.raises(SiteError, match="disks"):
        load(file)
    file.write_text(file.read_text().replace("wiped|kept", "kept"))
    entries = [(each.kind, each.namespace) for each in cluster_storage_entries(load(file), load(file).clusters[0])]
    assert entries == [("rook", "rook-ceph"), ("longhorn", "2024"), ("cloudnativepg", "")]


@pytest.mark.deep
def test_init_works_if_the_workload_cluster_cannot_be_reached(init: World) -> None:
    init.workload.close()
    result = init.run("init")
    assert result.exit_code == 0
    assert "`connect` will look for its storage" in result.stderr
    assert load(init.folder / "rollout.yaml").preconditions.local_volumes
