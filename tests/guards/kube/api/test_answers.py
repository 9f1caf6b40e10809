"""How the API client handles denied permissions, rejected credentials, and missing objects and kinds."""

from typing import Any

import pytest

from guards.kube.access import CLUSTER, MACHINE, TALOS_CONTROL_PLANE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotFound, NotServed, Unreachable
from tests.support.api.faulty import Faulty, failure, reply
from tests.support.api.wire import machine, names, page


def test_http_403_raises_forbidden_without_a_retry(client: Client, server: Faulty) -> None:
    server.script = [failure(403, 'machines is forbidden: User "x" cannot list')]
    with pytest.raises(Forbidden, match=r"list machines.cluster.x-k8s.io in default: HTTP 403: machines is forbidden"):
        names(client)
    assert len(server.seen) == 1


def test_client_retries_once_with_fresh_credentials_after_http_401(client: Client, server: Faulty) -> None:
    server.script = [failure(401, "Unauthorized"), reply(200, page("a"))]
    assert names(client) == ["a"]
    server.script = [failure(401, "Unauthorized"), failure(401, "Unauthorized"), reply(200, page("a"))]
    with pytest.raises(Forbidden, match="HTTP 401"):
        names(client)
    assert len(server.seen) == 4


def missing(name: str) -> bytes:
    status = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": f'clusters "{name}" not found'}
    return reply(404, status | {"reason": "NotFound", "details": {"name": name, "kind": "clusters"}})


def test_missing_object_raises_not_found_and_missing_kind_raises_not_served(client: Client, server: Faulty) -> None:
    server.script = [missing("homelab"), reply(404, b"404 page not found\n")]
    with pytest.raises(NotFound, match="homelab"):
        client.get(CLUSTER, "default", "homelab")
    with pytest.raises(NotServed, match="get clusters"):
        client.get(CLUSTER, "default", "homelab")


def test_404_on_a_list_request_raises_the_error_for_a_kind_that_the_server_does_not_serve(
    client: Client, server: Faulty
) -> None:
    server.script = [reply(404, b"404 page not found\n")]
    with pytest.raises(NotServed, match=r"list machines.cluster.x-k8s.io"):
        names(client)


def test_list_request_switches_to_another_api_version_when_the_server_stops_serving_the_current_one(
    client: Client, server: Faulty
) -> None:
    assert client.served_version(MACHINE) == "v1beta2"
    server.versions["cluster.x-k8s.io"] = ["v1beta1"]
    old = page("a") | {"apiVersion": "cluster.x-k8s.io/v1beta1"}
    server.script = [reply(404, b"404 page not found\n"), reply(200, old)]
    assert names(client) == ["a"]


def test_get_rediscovers_api_version_after_it_is_removed(client: Client, server: Faulty) -> None:
    assert client.served_version(MACHINE) == "v1beta2"
    server.versions["cluster.x-k8s.io"] = ["v1beta1"]
    old = machine("a") | {"apiVersion": "cluster.x-k8s.io/v1beta1"}
    server.script = [reply(404, b"404 page not found\n"), reply(200, old)]
    assert client.get(MACHINE, "default", "a")["apiVersion"] == "cluster.x-k8s.io/v1beta1"
    assert [request.path.split("/")[3] for request in server.seen] == ["v1beta2", "v1beta1"]


METAL = "infrastructure.cluster.x-k8s.io"


def test_discovery_finds_the_resource_name_of_a_kind_in_the_first_api_version_that_serves_it(
    client: Client, server: Faulty
) -> None:
    server.versions[METAL] = ["v1", "v1alpha3"]
    server.resources = {f"{METAL}/v1": {"Box": "boxen"}, f"{METAL}/v1alpha3": {"MetalMachine": "metalmachines"}}
    assert client.discovered(METAL, "Box") == Kind("Box", METAL, "boxen", ("v1",))
    assert client.discovered(METAL, "MetalMachine") == Kind("MetalMachine", METAL, "metalmachines", ("v1alpha3",))
    with pytest.raises(NotServed, match=r"Fox: .* is served at v1, v1alpha3, without"):
        client.discovered(METAL, "Fox")
    with pytest.raises(NotServed, match=r"Box: no API group infrastructure\.example\.com"):
        client.discovered("infrastructure.example.com", "Box")


def test_discovery_result_is_cached_until_kind_is_no_longer_served(client: Client, server: Faulty) -> None:
    server.versions[METAL], server.resources = ["v1"], {f"{METAL}/v1": {"Box": "boxen"}}
    box = client.discovered(METAL, "Box")
    server.versions[METAL], server.resources = ["v2"], {f"{METAL}/v2": {"Box": "boxes"}}
    assert client.discovered(METAL, "Box") == box, "nobody is asked again"
    server.script = [reply(404, b"404 page not found\n")]
    with pytest.raises(NotServed):
        client.list(box, "default", "", lambda item: item)
    assert client.discovered(METAL, "Box") == Kind("Box", METAL, "boxes", ("v2",))


@pytest.mark.parametrize("resources", [None, {}, "boxes", [1]])
def test_malformed_resource_list_raises_unreachable(client: Client, server: Faulty, resources: Any) -> None:
    server.versions[METAL] = ["v1"]
    server.script = [reply(200, {"apiVersion": "v1", "kind": "APIResourceList", "resources": resources})]
    with pytest.raises(Unreachable, match="resources is"):
        client.discovered(METAL, "Box")


def test_missing_api_group_or_version_raises_not_served(client: Client, server: Faulty) -> None:
    with pytest.raises(NotServed, match=r"no API group controlplane.cluster.x-k8s.io"):
        client.served_version(TALOS_CONTROL_PLANE)
    with pytest.raises(NotServed, match=r"served at v1alpha1; this program reads v9"):
        client.served_version(Kind("Workflow", "argoproj.io", "workflows", ("v9",)))


def test_get_rejects_object_with_different_name(client: Client, server: Faulty) -> None:
    server.script = [reply(200, machine("b"))]
    with pytest.raises(Unreachable, match="the answer is b"):
        client.get(MACHINE, "default", "a")
