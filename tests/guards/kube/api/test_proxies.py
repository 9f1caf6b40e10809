"""Proxy selection follows kubectl, and a proxy's login reaches only the proxy."""

import base64
import socket
import ssl
from contextlib import closing
from pathlib import Path

import pytest

from guards.kube.api.connect import connect
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.exchange import ConnectionFailed, Limits
from guards.kube.api.proxies import find_proxy_in_environment
from guards.kube.api.transport import Transport
from guards.kube.errors import NotConfigured
from tests.guards.kube.api.credentials.test_connect import NOWHERE, kubeconfig
from tests.guards.kube.api.credentials.test_service_account import POD, service_account
from tests.support.api.canary import plant
from tests.support.api.faulty import Faulty, reply
from tests.support.api.tls import HERE, ca_file, context, serving
from tests.support.talos.pki import Authority

PROXY = "http://127.0.0.1:3128"
PASSWORD = plant("proxy-password-of-this-test")


@pytest.mark.parametrize(
    ("server", "no_proxy", "proxied"),
    [
        ("api.example.org", "", True),
        ("api.example.org", "*", False),
        ("api.example.org", "other.org, API.example.org", False),
        ("api.example.org", "example.org", False),
        ("api.example.org", "ample.org", True),
        ("api.example.org", ".example.org", False),
        ("api.example.org", "*.example.org", False),
        ("example.org", ".example.org", True),
        ("api.example.org", "example.org:443", False),
        ("api.example.org:6443", "example.org:443", True),
        ("api.example.org.", ",", True),
        ("192.0.2.1:6443", "192.0.2.1", False),
        ("192.0.2.1:6443", "192.0.2.1:6443", False),
        ("192.0.2.1:6443", "192.0.2.1:443", True),
        ("192.0.2.1:6443", "192.0.2.0/24", False),
        ("192.0.2.1:6443", "192.0.2.128/25,2001:db8::/32,/", True),
        ("[2001:db8::1]:6443", "2001:db8::/32", False),
        ("[2001:db8::1]:6443", "[2001:db8:0::1]:6443", False),
        ("[2001:db8::1]:6443", "2001:db8::1:6443", True),
        ("localhost:6443", "", False),
        ("127.0.0.2:6443", "", False),
        ("[::1]:6443", "", False),
    ],
)
def test_no_proxy_exempts_hosts(server: str, no_proxy: str, proxied: bool) -> None:
    selected = find_proxy_in_environment(f"https://{server}", {"HTTPS_PROXY": PROXY, "no_proxy": no_proxy})
    assert selected == (("HTTPS_PROXY", PROXY) if proxied else None)


@pytest.mark.parametrize(
    ("environ", "named", "expected"),
    [
        ({"HTTPS_PROXY": PROXY, "https_proxy": "http://127.0.0.1:1"}, None, PROXY),
        ({"https_proxy": "127.0.0.1:3128"}, None, PROXY),
        ({"HTTP_PROXY": PROXY, "ALL_PROXY": PROXY}, None, None),
        ({"HTTPS_PROXY": "socks5://127.0.0.1:1", "NO_PROXY": "192.0.2.1"}, None, None),
        ({"HTTPS_PROXY": "http://127.0.0.1:1", "NO_PROXY": "*"}, PROXY, PROXY),
    ],
)
def test_kubeconfig_proxy_url_takes_precedence_over_proxy_environment_variables(
    tmp_path: Path, environ: dict[str, str], named: str | None, expected: str | None
) -> None:
    file = kubeconfig(tmp_path / "c", "a", "a", "https://192.0.2.1:6443")
    if named:
        file.write_text(file.read_text().replace("server:", f"proxy-url: {named}\n    server:"))
    assert connect(str(file), None, environ, NOWHERE).endpoint.proxy_url == expected


def test_in_cluster_connection_to_the_api_server_ignores_the_https_proxy_variable(tmp_path: Path) -> None:
    assert (
        connect(None, None, POD | {"HTTPS_PROXY": PROXY}, service_account(tmp_path / "sa")).endpoint.proxy_url is None
    )


@pytest.mark.parametrize("proxy", ["socks5://me:%s@127.0.0.1:1", "http://me:%s@127.0.0.1:port", "http://me:%s/@host"])
def test_an_unusable_proxy_is_an_error_that_omits_the_password(tmp_path: Path, proxy: str) -> None:
    file = kubeconfig(tmp_path / "c", "a", "a", "https://192.0.2.1:6443")
    with pytest.raises(NotConfigured, match=r"context a: HTTPS_PROXY .*Next: .*NO_PROXY") as caught:
        connect(str(file), None, {"HTTPS_PROXY": proxy % PASSWORD}, NOWHERE)
    assert PASSWORD not in str(caught.value)


@pytest.mark.parametrize("secure", [False, True])
@pytest.mark.thorough
def test_rejected_tunnel_error_names_proxy_without_credentials(tmp_path: Path, secure: bool) -> None:
    authority, url = Authority(), f"https://{HERE}:1/version"
    with closing(Faulty(context(authority.machine(HERE)) if secure else None)) as proxy:
        proxy.script = [reply(407)]
        with_login = proxy.url.replace("://", f"://m%40e:{PASSWORD}@")
        endpoint = Endpoint(url, ca_file=str(ca_file(tmp_path, authority)), proxy_url=with_login)
        with closing(Transport(endpoint, Limits())) as transport, pytest.raises(ConnectionFailed) as caught:
            transport.send("GET", url, {}, seconds=20)
    assert "407" in str(caught.value)
    assert proxy.url in str(caught.value)
    assert PASSWORD not in repr(endpoint)
    login = base64.b64encode(f"m@e:{PASSWORD}".encode()).decode()
    assert [(each.method, each.headers["proxy-authorization"]) for each in proxy.seen] == [
        ("CONNECT", f"Basic {login}")
    ]


@pytest.mark.thorough
def test_proxy_and_server_each_get_only_their_own_headers(tmp_path: Path) -> None:
    authority, inside = Authority(), list[bytes]()
    tls: ssl.SSLContext = context(authority.machine(HERE))

    def tunnel(connection: socket.socket) -> None:
        connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        with tls.wrap_socket(connection, server_side=True) as server:
            inside.append(server.recv(65536).lower())
            server.sendall(reply(200))

    with closing(Faulty()) as proxy:
        proxy.script = [tunnel]
        endpoint = Endpoint(
            f"https://{HERE}:1",
            ca_file=str(ca_file(tmp_path, authority)),
            proxy_url=proxy.url.replace("://", f"://me:{PASSWORD}@"),
            headers=(("Impersonate-User", "viewer"),),
        )
        with closing(Transport(endpoint, Limits())) as transport:
            assert transport.send("GET", endpoint.url, {"Authorization": "Bearer x"}, seconds=20).status == 200
    assert proxy.seen[0].headers.keys() - {"host"} == {"proxy-authorization"}
    assert b"impersonate-user: viewer" in inside[0]
    assert b"proxy-authorization" not in inside[0]


@pytest.mark.thorough
def test_proxy_with_untrusted_certificate_receives_no_credentials(tmp_path: Path) -> None:
    with serving(context(Authority().machine(HERE))) as proxy:
        ca, with_login = str(ca_file(tmp_path, Authority())), proxy.url.replace("://", f"://me:{PASSWORD}@")
        endpoint = Endpoint(f"https://{HERE}:1", ca_file=ca, proxy_url=with_login)
        with closing(Transport(endpoint, Limits())) as transport, pytest.raises(ConnectionFailed, match="certificate"):
            transport.send("GET", endpoint.url, {}, seconds=20)
    assert proxy.seen == []
