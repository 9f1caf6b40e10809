"""The version skew at which Cluster API refuses to create workers for a control plane."""

import pytest

from guards.core.gate.machines.versions import never_created
from tests.support.core.builders import CP, WORKERS, pool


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
    found = never_created(workers, control_plane)
    assert found is None if expected is None else expected in str(found)
    for check in ("All", "KubernetesVersionSkew"):
        assert never_created(pool(WORKERS, version=wanted, skipped_checks=(check,)), control_plane) is None
