"""Tests of which API version is read before, during and after an upgrade to the community providers."""

from collections.abc import Callable

import pytest

from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Pool, Snapshot
from guards.kube.capi.fingerprints import talos_fingerprints
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters, Scope
from guards.simulator import LAB, Simulation

COMMUNITY, CP = "talos-community", "homelab-cp"


def observed(**world: str) -> tuple[Simulation, Observer]:
    simulation = Simulation(timings=LAB, **world)
    return simulation, Observer(simulation, simulation, Parameters.model_validate({"clusterName": "homelab"}))


def control_plane(snapshot: Snapshot) -> Pool:
    return snapshot.pools_in_scope(Scope.CONTROL_PLANE)[0]


def differences(snapshot: Snapshot) -> set[str]:
    return {why.split()[0] for machine in snapshot.machines for why in machine.outdated_reasons}


@pytest.mark.parametrize("provider", ["talos", COMMUNITY])
def test_a_settled_control_plane_is_up_to_date_with_either_provider(provider: str) -> None:
    snapshot = observed(provider=provider)[1].poll()
    assert control_plane(snapshot).provider == provider
    assert not is_outdated(snapshot, control_plane(snapshot))


@pytest.mark.parametrize(
    ("change", "field"),
    [
        ({"extension": "siderolabs/nvme-cli"}, "controlPlaneConfig.imageFactory"),
        ({"config": "2"}, "controlPlaneConfig.strategicPatches"),
        ({"infrastructure": "metal-2"}, "infrastructure"),
        ({"version": "v1.35.1"}, "version"),
    ],
)
def test_machines_become_outdated_when_their_schematic_patches_infrastructure_or_version_change(
    change: dict[str, str], field: str
) -> None:
    world, observer = observed(provider=COMMUNITY)
    world.change_pool_spec(CP, **change)
    assert differences(observer.poll()) == {field}


def test_first_poll_after_a_provider_upgrade_detects_a_change_to_the_new_image_factory_field() -> None:
    world, observer = observed()
    observer.poll()
    world.upgrade_provider()
    world.change_pool_spec(CP, extension="siderolabs/nvme-cli")
    assert differences(observer.poll()) == {"controlPlaneConfig.imageFactory"}


@pytest.mark.parametrize(
    "poll",
    [
        pytest.param(lambda world, observer: observer.poll(observer.polled_kinds), id="everything is listed"),
        pytest.param(lambda world, observer: observer.poll(), id="the hook appears"),
    ],
)
def test_upgrade_to_the_community_provider_is_detected_even_if_the_control_plane_spec_is_unchanged(
    poll: Callable[[Simulation, Observer], Snapshot],
) -> None:
    world, observer = observed()
    observer.poll()
    world.upgrade_provider()
    world.advance(5)
    assert control_plane(poll(world, observer)).provider == COMMUNITY


def test_control_plane_is_assumed_outdated_if_its_talos_configs_still_have_the_old_api_version() -> None:
    world, observer = observed()
    world.talos_versions["TalosControlPlane"] = ("v1alpha3", "v1beta1")
    snapshot = observer.poll()
    assert control_plane(snapshot).unknown_state_reasons
    assert is_outdated(snapshot, control_plane(snapshot))


def test_run_reads_talos_configs_with_the_old_api_version_until_the_control_plane_provider_is_upgraded() -> None:
    world, observer = observed()
    for record in (world.control_plane, *world.machines(world.control_plane)):
        record.template = type(record.template)("v1.35.0", "1", "metal-1", extension="hidden at v1alpha3")
    world.talos_versions["TalosConfig"] = ("v1alpha3", "v1beta1")
    snapshot = observer.poll()
    assert control_plane(snapshot).provider == "talos"
    assert not is_outdated(snapshot, control_plane(snapshot))


@pytest.mark.parametrize("field", ["restrictJoin", "resetOnDelete"])
def test_a_boolean_that_is_false_equals_an_absent_one(field: str) -> None:
    absent = talos_fingerprints({"generateType": "controlplane"})
    assert talos_fingerprints({"generateType": "controlplane", field: False}) == absent
    assert talos_fingerprints({"generateType": "controlplane", field: True}) != absent
