"""Tests of exported manifests, cluster polling and the admission policy against the community Talos providers' real
CRDs.
"""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from ci.cluster.capi import SIDERO
from ci.cluster.settings import pins
from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Snapshot
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from guards.simulator import etcd_faults
from guards.simulator.controllers.control_plane import COMMUNITY_FINALIZER
from tests.support.admission.case import LEAVING
from tests.system.cluster.support.admission import Answer, path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.community import (
    STRICT,
    TALOS_KINDS,
    Lab,
    community_crds,
    crds_in,
    management,
)
from tests.system.cluster.support.management import wait_for

pytestmark = pytest.mark.cluster("tools")

Modules = Callable[[str], Path]
HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/tcp-cleanup"
UPDATING = "in-place-updates.internal.cluster.x-k8s.io/update-in-progress"
PROVIDER = "system:serviceaccount:cacppt-system:default"
FIRST, SECOND = "machines/homelab-cp-1", "machines/homelab-cp-2"
IMAGE = {
    "extensions": ["siderolabs/nvme-cli"],
    "extraKernelArgs": ["net.ifnames=0"],
    "overlay": {"name": "rpi_generic", "image": "ghcr.io/siderolabs/sbc-raspberrypi"},
    "bootloader": "sd-boot",
}


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory, go_module: Modules) -> Iterator[Path]:
    with management(tmp_path_factory.mktemp("community"), go_module, community_crds()) as path:
        yield path


@pytest.fixture
def lab(kubeconfig: Path) -> Lab:
    """Return a test namespace with a settled control plane and an active gate."""
    found = Lab(kubeconfig)
    found.store(found.simulated())
    found.install()
    return found


def observer(lab: Lab, client: Client) -> Observer:
    return Observer(client, client, Parameters(clusterName="homelab", clusterNamespace=lab.namespace))


def differences(snapshot: Snapshot) -> set[str]:
    return {why.split()[0] for machine in snapshot.machines for why in machine.outdated_reasons}


def test_api_server_stores_the_exported_pool_specs_without_defaulting_or_pruning(kubeconfig: Path) -> None:
    """A defaulted or pruned field would make the control plane's configuration differ from that of its TalosConfigs."""
    lab = Lab(kubeconfig, imageFactory=IMAGE, strategicPatches=["machine: {}\n"])
    for file in ("talos-config-template.yaml", "machine-deployment.yaml", "talos-control-plane.yaml"):
        manifest = lab.exported(file)
        lab.apply(manifest)
        assert lab.must("GET", path_of(manifest))["spec"] == manifest["spec"]
    assert manifest["spec"]["controlPlaneConfig"]["controlplane"]["imageFactory"] == IMAGE
    (watched,) = lab.exported("event-source-capi-rollout.yaml")["spec"]["resource"].values()
    listed = lab.must("GET", "/apis/{group}/{version}/namespaces/{namespace}/{resource}".format(**watched))
    assert [each["apiVersion"] for each in listed["items"]] == [manifest["apiVersion"]]


def test_changing_a_pools_image_factory_settings_makes_its_machines_outdated(lab: Lab) -> None:
    def set_image(path: str, spec: Object) -> None:
        lab.must("PATCH", path, {"spec": spec}, query_params=list(STRICT))

    with lab.as_runner() as client:
        watching = observer(lab, client)
        snapshot = watching.poll()
        (pool,) = snapshot.pools
        assert pool.provider == "talos-community"
        assert pool.etcd_healthy is True
        assert pool.ungated_reason == ""
        assert not is_outdated(snapshot, pool)
        control_plane = path_of(lab.exported("talos-control-plane.yaml"))
        set_image(control_plane, {"controlPlaneConfig": {"controlplane": {"imageFactory": IMAGE}}})
        assert differences(watching.poll()) == {"controlPlaneConfig.imageFactory"}
        configs = f"/apis/bootstrap.cluster.x-k8s.io/v1beta1/namespaces/{lab.namespace}/talosconfigs"
        for each in lab.must("GET", configs)["items"]:
            set_image(path_of(each), {"imageFactory": IMAGE})
        assert differences(watching.poll(watching.polled_kinds)) == set()


def test_providers_kubernetes_event_tells_the_run_that_a_deletion_is_delayed_to_protect_etcd_quorum(
    kubeconfig: Path,
) -> None:
    lab = Lab(kubeconfig)
    world = lab.simulated()
    world.change_pool_spec("homelab-cp", config="2")
    world.schedule_when(
        lambda: world.machine("homelab-cp-1").deleted, partial(etcd_faults.stop_etcd, world, "homelab-cp-3")
    )
    world.advance(60)
    lab.store(world)
    lab.install()
    deleted = lab.must("DELETE", lab.capi(FIRST))["metadata"]
    (simulated,) = world.records_of_kind("Event")
    event = simulated.body | {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {"name": "hold", "namespace": lab.namespace},
        "action": "PreTerminate",
        "reportingController": "taloscontrolplane-controller",
        "reportingInstance": "test",
        "regarding": simulated.body["regarding"] | {"uid": deleted["uid"]},
        "series": {"count": 2, "lastObservedTime": deleted["deletionTimestamp"].replace("Z", ".000000Z")},
    }
    with lab.as_runner() as client:
        assert [each.stage for each in observer(lab, client).poll().pools[0].deletions] == ["unserved-hook", None, None]
        lab.apply(event)
        assert [each.stage for each in observer(lab, client).poll().pools[0].deletions] == ["quorum-hold", None, None]


def test_gate_blocks_a_new_machine_removal_but_lets_the_provider_finish_one_in_progress(lab: Lab) -> None:
    def delete(target: str, user: str = PROVIDER) -> Answer:
        return lab.send("DELETE", lab.capi(target), user=user, dry_run="All")

    def annotate(target: str, annotations: Object, **options: str) -> Answer:
        return lab.send("PATCH", lab.capi(target), {"metadata": {"annotations": annotations}}, user=PROVIDER, **options)

    rbac = "rbac.authorization.k8s.io"
    binding = {
        "apiVersion": f"{rbac}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "provider", "namespace": lab.namespace},
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "cacppt-system", "name": "default"}],
    }
    lab.apply(binding)
    until(partial(delete, FIRST), "held by capi-rollout")
    assert "held by capi-rollout" in annotate(FIRST, {UPDATING: ""}).message
    assert delete(FIRST, user="").code == 200

    # Without the hook the provider leaves etcd first: that step is held, and never the DELETE after it.
    assert annotate(SECOND, {HOOK: None}).code == 200
    assert "held by capi-rollout" in annotate(SECOND, {LEAVING: "true"}).message
    assert delete(SECOND).code == 200
    assert annotate(SECOND, {HOOK: ""}).code == 200

    first = lab.must("GET", lab.capi(FIRST))["metadata"]
    uid, now = first["uid"], first["creationTimestamp"]
    lab.set_status({"permits": [{"kind": "Machine", "name": "homelab-cp-1", "uid": uid, "grantedAt": now}]})
    assert annotate(FIRST, {UPDATING: ""}, dry_run="All").code == 200
    assert delete(SECOND).code == 403
    lab.must("DELETE", lab.capi(FIRST), user=PROVIDER)

    lab.set_status({})
    assert annotate(FIRST, {LEAVING: "true"}).code == 200
    assert annotate(FIRST, {HOOK: None}).code == 200


def test_cluster_polling_adapts_when_crds_are_upgraded_to_the_community_provider_mid_run(
    tmp_path: Path, go_module: Modules
) -> None:
    """No conversion webhook runs, so the test itself rewrites the TalosControlPlane as v1beta1."""
    newer, older = community_crds(), {}
    for part, pin, kinds in (("control-plane", "CACPPT", TALOS_KINDS[:1]), ("bootstrap", "CABPT", TALOS_KINDS[1:])):
        module = go_module(f"{SIDERO}-{part}-provider-talos@{pins()[f'{pin}_VERSION']}")
        older |= crds_in(module / "config/crd/bases", kinds, "v1alpha3")
    with management(tmp_path, go_module, older) as kubeconfig:
        lab = Lab(kubeconfig)
        world = lab.simulated("talos")
        lab.store(world)
        lab.install()
        with lab.as_runner() as client:
            watching = observer(lab, client)
            snapshot = watching.poll()
            assert snapshot.pools[0].provider == "talos"
            assert is_outdated(snapshot, snapshot.pools[0]) is False

            lab.serve(newer.pop("TalosControlPlane"))
            manifest = lab.exported("talos-control-plane.yaml")
            stored = wait_for("v1beta1", lambda: lab.send("GET", path_of(manifest)).body.get("spec"))
            stored["controlPlaneConfig"]["controlplane"]["imageFactory"] = IMAGE
            change = {
                "metadata": {"finalizers": [COMMUNITY_FINALIZER]},
                "spec": stored | {"machineTemplate": manifest["spec"]["machineTemplate"]},
            }
            until(partial(lab.send, "PATCH", path_of(manifest), change), 200)
            snapshot = watching.poll(watching.polled_kinds)
            assert snapshot.pools[0].provider == "talos-community"
            assert snapshot.pools[0].unknown_state_reasons

            lab.serve(*newer.values())
            snapshot = watching.poll()
            assert (snapshot.pools[0].unknown_state_reasons, differences(snapshot)) == (
                (),
                {"controlPlaneConfig.imageFactory"},
            )
