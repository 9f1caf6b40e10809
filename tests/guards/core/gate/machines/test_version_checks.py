"""The version skew at which Cluster API refuses to create workers for a control plane."""

from dataclasses import replace

import pytest

from guards.core.gate.machines.versions import could_join_now, find_blocking_skew, needs_stable_control_plane
from tests.support.core.builders import CP, WORKERS, pool
from tests.support.gate.polls import make_poll


@pytest.mark.parametrize(
    ("wanted", "served", "expected"),
    [
        ("v1.36.9", "v1.36.1", None),
        ("v1.33.0", "v1.36.1", None),
        ("v1.37.0", "v1.36.1", "must not be newer than v1.36.1 of TalosControlPlane homelab-cp"),
        ("v1.10.0", "v1.9.1", "must not be newer"),
        ("v1.32.9", "v1.36.1", "must be at most 3 minor versions behind v1.36.1 of TalosControlPlane homelab-cp"),
        ("", "v1.36.1", None),
        ("v1.37.0", "", None),
    ],
)
def test_workers_newer_than_the_control_plane_or_over_three_minors_older_are_reported_as_version_skew(
    wanted: str, served: str, expected: str | None
) -> None:
    workers, control_plane = pool(WORKERS, version=wanted), pool(CP, version=served)
    found = find_blocking_skew(workers, control_plane)
    assert found is None if expected is None else expected in str(found)
    for check in ("All", "KubernetesVersionSkew"):
        assert (
            find_blocking_skew(pool(WORKERS, version=wanted, skipped_preflight_checks=(check,)), control_plane) is None
        )


@pytest.mark.parametrize(
    ("fact", "accepted", "refused", "check"),
    [
        ("joins_with_kubeadm", "v1.36.0", "v1.35.1", "KubeadmVersionSkew"),
        ("is_topology_managed", "v1.36.1", "v1.36.0", "ControlPlaneVersionSkew"),
    ],
)
def test_kubeadm_needs_the_same_minor_and_a_cluster_class_the_same_version_unless_that_check_is_skipped(
    fact: str, accepted: str, refused: str, check: str
) -> None:
    workers, control_plane = pool(WORKERS, version=refused, **{fact: True}), pool(CP, version="v1.36.1")
    assert f"version is {refused}" in str(find_blocking_skew(workers, control_plane))
    assert find_blocking_skew(replace(workers, version=accepted), control_plane) is None
    assert find_blocking_skew(replace(workers, skipped_preflight_checks=(check,)), control_plane) is None


def test_only_workers_that_do_not_skip_the_check_wait_for_a_stable_control_plane() -> None:
    assert needs_stable_control_plane(pool(WORKERS))
    assert not needs_stable_control_plane(pool(WORKERS, skipped_preflight_checks=("ControlPlaneIsStable",)))
    assert not needs_stable_control_plane(pool(CP))


@pytest.mark.parametrize(
    ("version", "expected"), [("v1.33.0", True), ("v1.34.9", True), ("v1.35.1", False), ("v1.31.0", False), ("", False)]
)
def test_worker_can_join_during_an_upgrade_if_its_minor_suits_every_api_server(version: str, expected: bool) -> None:
    poll = make_poll(cp="new new old+v1.34")
    assert could_join_now(poll.snapshot, pool(WORKERS, version=version)) is expected
