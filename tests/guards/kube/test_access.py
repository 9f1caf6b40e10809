"""Kinds and resources as Cluster API and the API server name them."""

import pytest

from guards.kube.access import INFRA_GROUP, Kind, infrastructure_kind, not_infrastructure_reason, pluralize_kind


def test_infrastructure_machine_kind_is_template_kind_without_suffix() -> None:
    found = infrastructure_kind("MetalMachineTemplate", INFRA_GROUP, "v1alpha3")
    assert found == Kind("MetalMachine", INFRA_GROUP, "metalmachines", ("v1alpha3",))
    assert infrastructure_kind("TemplateMachine", INFRA_GROUP, "v1").name == "TemplateMachine"


@pytest.mark.parametrize(
    ("kind", "resource"),
    [("Machine", "machines"), ("Box", "boxes"), ("Bus", "buses"), ("Batch", "batches"), ("Mesh", "meshes"),
     ("Proxy", "proxies"), ("Gateway", "gateways")],
)  # fmt: skip
def test_kind_is_pluralized_to_resource_name(kind: str, resource: str) -> None:
    assert pluralize_kind(kind) == resource


def test_invalid_api_group_or_kind_for_an_infrastructure_machine_gets_an_explanatory_error() -> None:
    assert not_infrastructure_reason("infrastructure.example.com", "MetalMachine") is None
    expected = "its group is 'apps', expected one like infrastructure.cluster.x-k8s.io"
    assert not_infrastructure_reason("apps", "MetalMachine") == expected
    for kind in ("Secret", "metal", "Metal-Machine", ""):
        told = f"its kind is {kind!r}, expected one like MetalMachine"
        assert not_infrastructure_reason(INFRA_GROUP, kind) == told
