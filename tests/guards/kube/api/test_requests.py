"""The method and URL that the API client sends for each verb, and how it validates the response."""

import json
from urllib.parse import parse_qsl, urlsplit

import pytest

from guards.kube.access import MACHINE, WORKFLOW, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Unreachable
from tests.guards.kube.api.conftest import FakeTime
from tests.support.api.faulty import Faulty, failure, reply
from tests.support.api.wire import machine, names, page

MACHINES = "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/machines"


def asked(server: Faulty) -> tuple[str, str, dict[str, str]]:
    """Return the method, path and query of the latest request."""
    url = urlsplit(server.seen[-1].path)
    return server.seen[-1].method, url.path, dict(parse_qsl(url.query))


def test_get_requests_the_objects_url_and_list_requests_the_collection_with_limit_and_selector(
    client: Client, server: Faulty
) -> None:
    server.script = [reply(200, page("a")), reply(200, machine("a")), reply(200, page())]
    names(client)
    assert asked(server) == ("GET", MACHINES, {"limit": "500", "labelSelector": "a=b"})
    client.get(MACHINE, "default", "a")
    assert asked(server) == ("GET", f"{MACHINES}/a", {})
    client.list(MACHINE, "", "", dict)
    assert asked(server) == ("GET", "/apis/cluster.x-k8s.io/v1beta2/machines", {"limit": "500"})


def test_name_and_namespace_are_url_escaped(client: Client, server: Faulty) -> None:
    server.script = [reply(200, machine("../b", "a/c"))]
    client.get(MACHINE, "a/c", "../b")
    assert asked(server)[1] == "/apis/cluster.x-k8s.io/v1beta2/namespaces/a%2Fc/machines/..%2Fb"


def test_create_fails_when_response_has_different_name(client: Client, server: Faulty) -> None:
    body = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "metadata": {"namespace": "argo", "name": "a"}}
    server.script = [reply(201, body | {"metadata": {"namespace": "argo", "name": "b"}})]
    with pytest.raises(
        Unreachable, match=r"^create workflows\.argoproj\.io in argo: whether .* unknown: the answer is b$"
    ):
        client.create(WORKFLOW, "argo", body)


@pytest.mark.parametrize("name", ["", "a"])
def test_access_review_carries_requested_resource_attributes(client: Client, server: Faulty, name: str) -> None:
    kind = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview"}
    server.script = [reply(201, kind | {"status": {"allowed": True}})]
    assert client.allowed("get", "cluster.x-k8s.io", "machines", "default", name)
    wanted = {"verb": "get", "group": "cluster.x-k8s.io", "resource": "machines", "namespace": "default"}
    assert json.loads(server.seen[0].body)["spec"]["resourceAttributes"] == wanted | ({"name": name} if name else {})


def test_client_raises_unreachable_if_api_discovery_lists_an_empty_string_as_a_version(
    client: Client, server: Faulty
) -> None:
    server.versions["cluster.x-k8s.io"] = ["v1beta2", ""]
    with pytest.raises(Unreachable, match=r"^discover cluster\.x-k8s\.io: versions is \[.*, expected a list$"):
        client.served_version(MACHINE)


def test_discovery_skips_version_that_returns_404(client: Client, server: Faulty) -> None:
    group = "infrastructure.cluster.x-k8s.io"
    server.versions[group], server.resources = ["v2", "v1"], {f"{group}/v1": {"Box": "boxen"}}
    server.script = [failure(404, "the server could not find the requested resource")]
    assert client.discovered(group, "Box") == Kind("Box", group, "boxen", ("v1",))


def test_rate_limit_delay_counts_towards_the_timeout_when_waiting_for_watch_events(
    client: Client, server: Faulty, fake_time: FakeTime
) -> None:
    """After each read, the rate limiter delays the next one by half a second."""
    server.script = [reply(200, page("a"))]
    client.wait(0)
    assert fake_time.slept == []
    names(client)
    client._changed_kinds.mark(MACHINE)
    assert client.wait(0.6) == {MACHINE}
    assert fake_time.slept == pytest.approx([0.5, 0.1]), "and a burst is waited for in what is left"
    names(client)
    client.wait(0.25)
    assert fake_time.slept[2:] == [0.25]
