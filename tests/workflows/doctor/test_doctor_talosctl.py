"""`doctor` compares the tag of talosctl with the Talos that the bootstrap provider is built on."""

from types import SimpleNamespace
from typing import Any

import pytest

from guards.kube.capi.control_planes.talos import TALOS
from workflows.doctor.checks import providers


@pytest.mark.parametrize(
    ("provider", "tag", "mark", "next_step"),
    [
        ("v0.6.12", "v1.13.9", "good", ""),
        ("v0.6.12", "v1.12.6", "good", ""),
        ("v0.6.10", "v1.12.6", "unknown", "talosctl.tag to a v1.11 release"),
        ("nightly", "v1.12.6", "unknown", "kubectl get deployments"),
    ],
)
def test_talosctl_that_is_newer_than_the_provider_is_a_warning(
    provider: str, tag: str, mark: str, next_step: str
) -> None:
    container = {"image": f"ghcr.io/siderolabs/cluster-api-talos-controller:{provider}"}
    facts: Any = SimpleNamespace(
        site=SimpleNamespace(preconditions=SimpleNamespace(talosctl=SimpleNamespace(tag=tag))),
        adapters=(TALOS,),
        served_version=lambda _kind: "v1alpha3",
        list_objects=lambda *_: [{"spec": {"template": {"spec": {"containers": [container]}}}}],
    )
    _, row = providers.check_talos_providers(facts)
    assert row.severity == mark
    assert next_step in row.next_command
