"""A batching client answers as the API server does, with fewer requests."""

from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from guards.kube.access import LEASE, MACHINE, SECRET, Kind
from guards.kube.errors import Forbidden, NotFound
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL
from workflows.live.batching import MAX_SINGLE_GETS, _labels, batching

NAMES = [f"c{number}" for number in range(20)]


class Server:
    """Has one object of every kind for each cluster. As with a built-in kind, a list omits the objects' type."""

    def __init__(self, *, may_list: bool = True) -> None:
        self.may_list = may_list
        self.requests: list[str] = []
        self.allowed = self.discovered = self.update_status = lambda *_, **__: None

    def served_version(self, kind: Kind) -> str:
        return kind.versions[0]

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        self.requests.append("get")
        if name not in NAMES:
            raise NotFound(name)
        return {"apiVersion": f"{kind.group}/{kind.versions[0]}".lstrip("/"), "kind": kind.name} | stored(name)

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], Object]) -> list[Object]:
        self.requests.append(f"list {labels}".strip())
        if not self.may_list:
            raise Forbidden("list")
        return [read(stored(name)) for name in NAMES]


def stored(name: str) -> Object:
    return {"metadata": {"name": name, "namespace": "default", "labels": {CLUSTER_LABEL: name}}}


def batched(server: Any) -> Any:
    return batching(server, [("default", name) for name in NAMES])


def get_all(client: Any, kind: Kind) -> list[Object]:
    return [client.get(kind, "default", name) for name in NAMES]


def test_many_gets_become_one_list_with_the_same_answers() -> None:
    client = batched(server := Server())
    assert get_all(client, LEASE) == get_all(Server(), LEASE)
    with pytest.raises(NotFound):
        client.get(LEASE, "default", "absent")
    assert server.requests == ["get"] * MAX_SINGLE_GETS + ["list"]


def test_a_failed_list_never_means_that_an_object_is_absent() -> None:
    server = Server(may_list=False)
    assert get_all(batched(server), LEASE) == get_all(Server(), LEASE)
    assert server.requests.count("list") == 1


def test_secrets_are_never_listed() -> None:
    get_all(batched(server := Server()), SECRET)
    assert set(server.requests) == {"get"}


def test_an_object_is_read_again_after_a_write() -> None:
    client = batched(server := Server())
    client.update_status(LEASE, "default", get_all(client, LEASE)[-1], dry_run=True)
    client.get(LEASE, "default", NAMES[-1])
    assert server.requests[-2:] == ["list", "get"]


def test_clusters_share_a_list() -> None:
    client = batched(server := Server())
    for name in NAMES:
        assert client.list(MACHINE, "default", f"{CLUSTER_LABEL}={name}", dict) == [stored(name)]
    assert len(server.requests) == 1


def test_no_cluster_searches_the_objects_of_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("workflows.live.batching._labels", labels := Mock(wraps=_labels))
    client = batched(Server())
    for name in NAMES:
        client.list(MACHINE, "default", f"{CLUSTER_LABEL}={name}", dict)
    assert labels.call_count == 2 * len(NAMES)


def test_shared_list_is_filtered_by_namespace_and_by_every_label() -> None:
    client = batching(server := Server(), [("default", "c1"), ("other", "c1")])  # type: ignore[type-var]
    assert client.list(MACHINE, "default", f"{CLUSTER_LABEL}=c1", dict) == [stored("c1")]
    assert client.list(MACHINE, "other", f"{CLUSTER_LABEL}=c1", dict) == []
    assert client.list(MACHINE, "default", f"{CLUSTER_LABEL}=c1,pool=a", dict) == []
    assert client.list(MACHINE, "default", "", dict) == [stored(name) for name in NAMES]
    assert client.list(MACHINE, "other", "", dict) == []
    assert len(server.requests) == 2


@pytest.mark.parametrize("term", ["completed!=true", "completed", "completed==true", "phase in (a,b)"])
def test_the_api_server_evaluates_any_other_operator(term: str) -> None:
    selector = f"{CLUSTER_LABEL}=c1,{term}"
    assert batched(server := Server()).list(MACHINE, "default", selector, dict)
    assert server.requests == [f"list {selector}"]


def test_another_cluster_gets_its_own_list() -> None:
    batched(server := Server()).list(MACHINE, "default", f"{CLUSTER_LABEL}=other", dict)
    assert server.requests == [f"list {CLUSTER_LABEL}=other"]
