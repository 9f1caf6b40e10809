"""Under an account that may not read TalosConfigs, the guards never call an outdated control plane up to date."""

from contextlib import nullcontext

import pytest

import guards
from guards.kube.access import TALOS_CONFIG
from guards.kube.capi.control_planes.talos import TALOS
from guards.library.sources import ReadOnlyCluster
from guards.simulator import Simulation

pytestmark = pytest.mark.thorough
CONDITION = "MachinesSpecUpToDate"


class GuardsAccount(ReadOnlyCluster):
    """`edit` changes the control plane as it is read."""

    def __init__(self, world, edit):
        super().__init__(world)
        self.edit = edit

    def allowed(self, verb, group, resource, namespace, name=""):
        return resource != TALOS_CONFIG.plural and super().allowed(verb, group, resource, namespace, name)

    def get(self, kind, namespace, name):
        assert kind.name != TALOS_CONFIG.name
        item = super().get(kind, namespace, name)
        return self.edit(item) if kind.name == "TalosControlPlane" else item

    def list(self, kind, namespace, labels, read):
        assert kind.name != TALOS_CONFIG.name
        return super().list(kind, namespace, labels, read)


@pytest.fixture(params=["talos", "talos-community"])
def world(request):
    world = Simulation(seed=3, cluster="homelab", workers={"w": 1}, provider=request.param, enforce=True)
    world.values = {"clusterName": "homelab", "enforce": "true", "controlPlaneProvider": request.param}
    world.advance(120)
    return world


def answers(world, edit=lambda item: item):
    """Return whether the cluster is settled, and how many machines may be outdated."""
    cluster = guards.Cluster(lambda: nullcontext((GuardsAccount(world, edit), world)), world.values)
    return bool(guards.wait_until_settled(cluster, timeout=0)), sum(machine.outdated for machine in cluster.machines())


def with_status(**fields):
    return lambda item: item | {"status": item["status"] | fields}


def with_condition(**fields):
    return lambda item: with_status(conditions=[*item["status"]["conditions"], {"type": CONDITION} | fields])(item)


def on_delete(item):
    return item | {"spec": item["spec"] | {"rolloutStrategy": {"type": "OnDelete"}}}


def test_control_plane_that_has_never_rolled_or_has_finished_is_up_to_date(world):
    assert answers(world) == answers(world, with_condition(status="True")) == (True, 0)


def test_change_of_the_config_alone_is_seen(world):
    world.change_pool_spec(world.control_plane.name, config="patched")
    assert answers(world) == (False, 3)
    world.advance(120)
    assert answers(world) == (False, 3)


def test_change_is_unknown_from_the_loss_of_the_template_until_the_provider_has_recovered(world):
    pool = world.control_plane
    world.change_pool_spec(pool.name, config="patched")
    world.remove(world.find("MetalMachineTemplate", pool.template.infrastructure))
    world.advance(120)
    status = world.get(TALOS.kind, world.namespace, pool.name)["status"]
    assert status["observedGeneration"] == pool.generation
    assert CONDITION not in str(status)
    assert answers(world) == (False, 3)

    world.add_templates(pool)  # the provider is still backing off
    assert answers(world) == (False, 3)

    world.change_pool_spec(pool.name, config="1")
    world.advance(120)
    assert answers(world) == (True, 0)


def test_template_that_may_not_be_read_makes_the_state_unknown(world):
    world.revoked_permissions |= {("get", "metalmachinetemplates")}
    assert answers(world) == (False, 3)


def test_cluster_need_not_be_the_controller_of_its_control_plane(world):
    owner = {"kind": "Cluster", "name": "homelab", "uid": world.cluster.uid}
    assert answers(world, lambda item: item | {"metadata": item["metadata"] | {"ownerReferences": [owner]}}) == (
        True,
        0,
    )


def test_new_generation_with_the_same_config_settles(world):
    world.change_pool_spec(world.control_plane.name, replicas=3)
    world.advance(120)
    assert answers(world) == (True, 0)


@pytest.mark.parametrize(
    "edit",
    [
        with_status(observedGeneration=0),
        with_status(conditions=[]),
        with_condition(status="Unknown"),
        with_condition(status="True", observedGeneration=99),
        on_delete,
    ],
    ids=["an earlier generation", "never reconciled", "Unknown", "a condition of another generation", "OnDelete"],
)
def test_condition_that_may_be_stale_is_not_up_to_date(world, edit):
    assert answers(world, edit) == (False, 3)
