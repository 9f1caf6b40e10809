"""Which provider runs a TalosControlPlane is decided by what that provider has written, never by the API version."""

import pytest

from guards.core.gate.machines.outdated import is_outdated
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from guards.simulator import LAB, Simulation

SIDERO_LABS = "talos.controlplane.cluster.x-k8s.io"
FORK = "talos.controlplane.cluster.x-k8s.io/finalizer"
HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/tcp-cleanup"
RELEASES = {
    "Sidero Labs 0.5": ("talos", "", "v1alpha3"),
    "Sidero Labs 0.6": ("talos", "0.6", "v1beta1"),
    "community 0.9": ("talos-community", "", "v1beta1"),
    "community 0.13": ("talos-community", "0.13", "v1beta2"),
}


def cluster(release):
    provider, line, _ = RELEASES[release]
    return Simulation(timings=LAB, enforce=True, provider=provider, provider_line=line)


def observer(world, configured="any"):
    values = {"clusterName": "homelab", "enforce": "true", "controlPlaneProvider": configured}
    return Observer(world, world, Parameters.model_validate(values))


def with_finalizers(world, *finalizers):
    world.control_plane.finalizers = finalizers
    world.touch(world.control_plane)
    return world


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("is_named", [True, False])
def test_each_release_is_gated_and_read_at_the_version_that_it_stores(release, is_named):
    provider, _, version = RELEASES[release]
    snapshot = observer(cluster(release), provider if is_named else "any").poll()
    pool = snapshot.pools[0]
    assert (pool.provider, pool.api_version, pool.ungated_reason) == (provider, version, "")
    assert pool.etcd_healthy
    assert not is_outdated(snapshot, pool)


@pytest.mark.parametrize(
    ("release", "configured"), [("Sidero Labs 0.6", "talos-community"), ("community 0.9", "talos")]
)
def test_the_wrong_one_of_two_providers_of_v1beta1_is_advised_to_name_the_right_one(release, configured):
    pool = observer(cluster(release), configured).poll().pools[0]
    assert f"set controlPlaneProvider: {RELEASES[release][0]} for" in pool.ungated_reason


@pytest.mark.parametrize("configured", ["any", "talos", "talos-community"])
@pytest.mark.parametrize("release", ["Sidero Labs 0.6", "community 0.9"])
@pytest.mark.parametrize(("finalizers", "seen"), [((), "neither"), ((SIDERO_LABS, FORK), "both")])
def test_neither_or_both_finalizers_are_reported_without_a_guess(finalizers, seen, release, configured):
    reason = observer(with_finalizers(cluster(release), *finalizers), configured).poll().pools[0].ungated_reason
    assert f"{seen} of the finalizers" in reason
    assert SIDERO_LABS in reason
    assert FORK in reason
    assert "set controlPlaneProvider" not in reason


def test_a_finalizer_of_another_program_does_not_count():
    world = with_finalizers(cluster("Sidero Labs 0.6"), "example.org/backup", SIDERO_LABS)
    assert observer(world).poll().pools[0].ungated_reason == ""


@pytest.mark.parametrize("release", ["Sidero Labs 0.5", "Sidero Labs 0.6"])
def test_the_forks_hook_on_one_machine_contradicts_sidero_labs_finalizer(release):
    world = cluster(release)
    machine = world.machine("homelab-cp-2")
    machine.annotations[HOOK] = ""
    world.touch(machine)
    assert f"{HOOK} on homelab-cp-2" in observer(world, "talos").poll().pools[0].ungated_reason


def test_a_next_release_of_sidero_labs_with_the_forks_api_version_is_not_taken_for_the_fork():
    world = cluster("Sidero Labs 0.6")
    world.talos_versions = dict.fromkeys(world.talos_versions, ("v1beta1", "v1beta2"))
    reason = observer(world, "talos").poll().pools[0].ungated_reason
    assert "v1beta2 is not known: the newest known release is 0.6.0" in reason
    assert "talos-community" not in reason


def test_the_poll_after_an_upgrade_to_0_6_reads_the_new_version_although_the_old_one_is_still_served():
    world = cluster("Sidero Labs 0.5")
    watching = observer(world, "talos")
    watching.poll()
    world.upgrade_provider("talos", "0.6")
    assert not watching.poll().pools[0].etcd_healthy  # the new controller has reported nothing yet
    world.advance(5)
    pool = watching.poll().pools[0]
    assert (pool.api_version, pool.etcd_healthy, pool.ungated_reason) == ("v1beta1", True, "")
