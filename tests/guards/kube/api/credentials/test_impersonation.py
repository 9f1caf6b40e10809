"""A kubeconfig that impersonates never acts with the permissions of the real user."""

import socket
from contextlib import closing
from http.client import parse_headers
from pathlib import Path
from typing import Any

import pytest

from guards.kube.api.connect import connect
from guards.kube.api.exchange import Limits
from guards.kube.api.transport import Transport
from guards.kube.errors import NotConfigured
from tests.guards.kube.api.credentials.test_connect import NOWHERE, environ, kubeconfig
from tests.support.api.faulty import Faulty, reply

USER: dict[str, Any] = {
    "as": "zoë 王",
    "as-uid": "42",
    "as-groups": ["readers", "a, b"],
    "as-user-extra": {"example.org/scope": ["one", "two"]},
}


@pytest.mark.parametrize("proxied", [False, True])
def test_each_impersonation_value_is_sent_as_separate_header(tmp_path: Path, server: Faulty, proxied: bool) -> None:
    seen: list[tuple[str, str]] = []

    def record(connection: socket.socket) -> None:
        with connection.makefile("rb") as stream:
            stream.readline()
            seen.extend((name, value.encode("latin-1").decode()) for name, value in parse_headers(stream).items())
        connection.sendall(reply(200))

    server.on_connection = record
    file = kubeconfig(tmp_path / "c", "a", "a", server.url, **USER)
    if proxied:
        file.write_text(file.read_text().replace("server:", f"proxy-url: {server.url}\n    server:"))
    with closing(Transport(connect(str(file), None, {}, NOWHERE).endpoint, Limits())) as transport:
        transport.send("PATCH", server.url, {}, seconds=20)
    assert [each for each in seen if each[0].startswith("Impersonate")] == [
        ("Impersonate-User", "zoë 王"),
        ("Impersonate-Uid", "42"),
        ("Impersonate-Group", "readers"),
        ("Impersonate-Group", "a, b"),
        ("Impersonate-Extra-example.org%2Fscope", "one"),
        ("Impersonate-Extra-example.org%2Fscope", "two"),
    ]


@pytest.mark.thorough
def test_impersonation_setting_comes_from_the_first_of_several_kubeconfig_files(tmp_path: Path) -> None:
    viewer: dict[str, Any] = {"as": "viewer"}
    limited, real = kubeconfig(tmp_path / "1", "a", "a", **viewer), kubeconfig(tmp_path / "2", "a", "a")
    connection = connect(None, None, environ(limited, real), NOWHERE)
    connection.reload_credentials()
    assert connection.endpoint.headers == (("Impersonate-User", "viewer"),)
    assert connect(None, None, environ(real, limited), NOWHERE).endpoint.headers == ()


@pytest.mark.parametrize(
    ("user", "field"),
    [
        ({"as-groups": ["readers"]}, "without as"),
        ({"as": "one\ntwo"}, "as of"),
        ({"as": 0}, "as of"),
        ({"as": "viewer", "as-groups": "readers"}, "as-groups of"),
        ({"as": "viewer", "as-user-extra": ["scope"]}, "as-user-extra of"),
        ({"as": "viewer", "as-user-extra": {"scope": "one"}}, "as-user-extra of"),
    ],
)
def test_invalid_impersonation_field_raises_not_configured(tmp_path: Path, user: dict[str, Any], field: str) -> None:
    with pytest.raises(NotConfigured, match=f"context a: .*{field}"):
        connect(str(kubeconfig(tmp_path / "c", "a", "a", **user)), None, {}, NOWHERE)
