"""`doctor` compares the installed releases with those that it knows, and talosctl with the bootstrap provider."""

from types import SimpleNamespace
from typing import Any

import pytest

from guards.kube.capi.control_planes.talos import TALOS
from guards.shared.versions import Version
from workflows.doctor.checks import providers
from workflows.doctor.checks.provider_gaps import report_controllers
from workflows.holding.deployments import ProviderController
from workflows.site import Site


@pytest.mark.parametrize(
    ("provider", "tag", "mark", "next_step"),
    [
        ("v0.6.12", "v1.13.9", "good", ""),
        ("v0.6.12", "v1.12.6", "good", ""),
        ("v0.6.10", "v1.12.6", "unknown", "talosctl.tag to a v1.11 release"),
        ("v0.6.13", "v1.14.0", "good", ""),
        ("v0.7.0", "v1.15.0", "good", ""),
        ("v0.6.14", "", "unknown", "kubectl get deployments"),
        ("nightly", "v1.12.6", "unknown", "kubectl get deployments"),
    ],
)
def test_talosctl_that_is_newer_than_the_provider_is_a_warning(
    provider: str, tag: str, mark: str, next_step: str
) -> None:
    container = {"image": f"ghcr.io/siderolabs/cluster-api-talos-controller:{provider}"}
    config = {"image": {"tag": "1"}, "clusters": [{"name": "homelab"}]}
    facts: Any = SimpleNamespace(
        site=Site.model_validate(config | {"preconditions": {"talosctl": {"tag": tag} if tag else False}}),
        adapters=(TALOS,),
        served_version=lambda _kind: "v1alpha3",
        list_objects=lambda *_: [{"spec": {"template": {"spec": {"containers": [container]}}}}],
    )
    _, row = providers.check_talos_providers(facts)
    assert row.severity == mark
    assert next_step in row.next_command


@pytest.mark.parametrize(
    ("version", "mark"), [(Version(0, 5, 13), "good"), (Version(0, 5, 14), "good"), (Version(0, 5, 15), "unknown")]
)
def test_control_plane_provider_that_is_newer_than_the_known_ones_is_not_checked(version: Version, mark: str) -> None:
    (row,) = report_controllers(TALOS, (ProviderController("Deployment cacppt", version, ""),))
    assert row.severity == mark
