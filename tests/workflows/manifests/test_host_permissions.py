"""Tests of the config key `preconditions.hosts` (the bare-metal host check) and of the RBAC
permissions that it adds.
"""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from guards.kube.access import INFRA_GROUP, infrastructure_kind
from tests.support.hosts.permissions import granted, site
from workflows import export
from workflows.init import text
from workflows.init.found import Cluster, Runs
from workflows.manifests import rbac
from workflows.site import Image, Site


@pytest.mark.parametrize(
    ("kind", "namespace", "resources"),
    [
        ("MetalMachine", "", ["servers", "serverbindings", "metalmachines", "endpointslices"]),  # `images` has the rest
        ("Metal3Machine", "default", ["baremetalhosts"]),
        ("DevMachine", "", []),
    ],
)
def test_hosts_precondition_adds_only_list_permission_on_the_providers_host_resources(
    kind: str, namespace: str, resources: list[str]
) -> None:
    added = granted(site(kind)) - granted(site(kind, hosts=False))
    assert added == {(namespace, resource, "list") for resource in resources}


def test_two_installations_share_no_cluster_scoped_name() -> None:
    exported = [each for runs in ("a", "b") for each in rbac.build_manifests(site("MetalMachine", runs=runs))]
    names = [(each["kind"], each["metadata"]["name"]) for each in exported if "namespace" not in each["metadata"]]
    assert len(names) == len(set(names)) == 4


@pytest.mark.thorough
def test_kustomize_build_of_the_install_overlay_includes_the_cluster_role_for_the_host_check(
    tool: Callable[[str], str], tmp_path: Path
) -> None:
    config = site("MetalMachine")
    export(config, tmp_path)
    built = subprocess.run(
        [tool("kustomize"), "build", tmp_path / "overlay/install"], capture_output=True, check=True
    ).stdout
    found = [each for each in yaml.load_all(built, yaml.CSafeLoader) if each["kind"].startswith("ClusterRole")]
    assert found == [each for each in rbac.build_manifests(config) if "namespace" not in each["metadata"]] != []


@pytest.mark.parametrize(("kind", "enabled"), [("MetalMachine", True), ("Metal3Machine", True), ("DevMachine", False)])
def test_init_enables_hosts_precondition_only_for_bare_metal_providers(kind: str, enabled: bool) -> None:
    cluster = Cluster("default", "homelab", (infrastructure_kind(kind, INFRA_GROUP, "v1"),))
    written = text.site(Runs("argo"), [cluster], Image(tag="test"), bundle=False)
    config = Site.model_validate(yaml.safe_load(written))
    assert config.preconditions_of(config.clusters[0]).hosts is enabled
