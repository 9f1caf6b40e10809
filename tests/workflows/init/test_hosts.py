"""`init` tells a user of Sidero about Servers without a BMC, and about the setting for them."""

from pathlib import Path

import pytest

from guards.kube.access import MACHINE, SIDERO_GROUP
from tests.support.cli.fakeapi import status
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from tests.workflows.init.test_init import cluster as cluster
from tests.workflows.init.test_init import init as init
from workflows.site import load

pytestmark = pytest.mark.thorough

API = f"/apis/{SIDERO_GROUP}/v1alpha2"
BMC = {"bmc": {"endpoint": "bmc.invalid", "user": "simulated", "pass": "simulated"}}


def serve(cluster: Installation, specs: dict[str, dict]) -> None:
    head = {"apiVersion": f"{SIDERO_GROUP}/v1alpha2", "kind": "ServerList", "metadata": {"resourceVersion": "7"}}
    servers = [{"metadata": {"name": name}, "spec": spec} for name, spec in specs.items()]
    resources = [{"name": "servers", "kind": "Server"}]
    cluster.replies |= {
        f"/apis/{SIDERO_GROUP}": (200, {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": "v1alpha2"}]}),
        API: (200, {"apiVersion": "v1", "kind": "APIResourceList", "resources": resources}),
        f"{API}/servers": (200, head | {"items": servers}),
    }


@pytest.fixture
def servers(cluster: Installation) -> list[str]:
    """Return the names of the Servers of the cluster's machines."""
    provider_ids = cluster.simulation.list(MACHINE, "default", "", lambda machine: machine["spec"]["providerID"])
    return [provider_id.removeprefix("sidero://") for provider_id in provider_ids]


def test_note_names_the_server_without_a_bmc_and_leaves_the_setting_off(
    init: Run, cluster: Installation, servers: list[str], folder: Path
) -> None:
    serve(cluster, dict.fromkeys(servers, BMC) | {servers[0]: {}})
    notes = init().stderr
    assert "rebootFreed: true" in " ".join(notes.split())
    assert [name for name in servers if name in notes] == servers[:1]
    assert not load(folder / "rollout.yaml").hosts.reboot_freed


@pytest.mark.deep
@pytest.mark.parametrize("spec", [BMC, {"managementApi": {"endpoint": "plug.invalid"}}], ids=["BMC", "managementApi"])
def test_no_note_if_only_a_server_outside_the_cluster_lacks_power_management(
    init: Run, cluster: Installation, servers: list[str], spec: dict
) -> None:
    serve(cluster, dict.fromkeys(servers, spec) | {"unused": {}})
    result = init()
    assert result.exit_code == 0
    assert "[host-power]" not in result.stderr


@pytest.mark.deep
def test_init_succeeds_without_the_permission_to_list_servers(init: Run, cluster: Installation) -> None:
    serve(cluster, {})
    cluster.replies[f"{API}/servers"] = status(403, "forbidden")
    assert init().exit_code == 0
