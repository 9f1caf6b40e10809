"""Configure urllib3 for one endpoint: TLS trust, the proxy, TCP keep-alive and a callback for each new socket."""

import socket
import ssl
from collections.abc import Callable
from typing import Any

from urllib3 import PoolManager, ProxyManager
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.connectionpool import HTTPConnectionPool, HTTPSConnectionPool
from urllib3.util import create_urllib3_context, resolve_cert_reqs

from guards.kube.api.endpoint import Endpoint
from guards.shared.urls import split_login

_KEEP_ALIVE_SETTINGS = {"TCP_KEEPIDLE": 30, "TCP_KEEPALIVE": 30, "TCP_KEEPINTVL": 15, "TCP_KEEPCNT": 9}
"""client-go's TCP keep-alive settings: idle seconds (under both option names), probe interval and probe count."""
_KEEP_ALIVE_OPTIONS = [
    (socket.IPPROTO_TCP, getattr(socket, name), value)
    for name, value in _KEEP_ALIVE_SETTINGS.items()
    if hasattr(socket, name)  # the option names differ between operating systems
]
_SOCKET_OPTIONS = [
    *HTTPConnection.default_socket_options,
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    *_KEEP_ALIVE_OPTIONS,
]
"""The socket options that enable TCP keep-alive. A watch is idle for minutes, so only probes detect a dead server."""

Dial = Callable[[Callable[[], socket.socket]], socket.socket]
"""A wrapper around connecting a socket, for example to enforce a deadline. It calls the function that it receives."""


def create_pool_manager(
    endpoint: Endpoint, on_open: Callable[[socket.socket], None], dial: Dial = lambda connect: connect()
) -> PoolManager:
    """Return a pool with one lazily opened connection to the endpoint. `on_open` is called with each new socket."""
    settings: dict[str, Any] = {
        "socket_options": _SOCKET_OPTIONS,
        "cert_reqs": ssl.CERT_REQUIRED if endpoint.verify_tls else ssl.CERT_NONE,
        "cert_file": endpoint.cert_file,
        "key_file": endpoint.key_file,
        "server_hostname": endpoint.server_name,
    }
    if endpoint.proxy_url:
        url, login = split_login(endpoint.proxy_url)
        headers = {"Proxy-Authorization": login} if login else None
        manager: PoolManager = ProxyManager(url, proxy_headers=headers, **settings)
    else:
        manager = PoolManager(**settings)
    manager.pool_classes_by_scheme = _pool_classes(endpoint, on_open, dial)
    return manager


def tls_context(endpoint: Endpoint, cert_reqs: int | str | None) -> ssl.SSLContext:
    """Return a TLS context that validates certificate chains as kubectl does.

    Python's default is strict X.509, which rejects a CA without keyUsage (MicroK8s, old EKS).
    """
    context = create_urllib3_context(cert_reqs=resolve_cert_reqs(cert_reqs), verify_flags=ssl.VERIFY_X509_PARTIAL_CHAIN)
    if endpoint.ca_file:
        context.load_verify_locations(endpoint.ca_file)
    else:
        context.load_default_certs()
    return context


def _pool_classes(
    endpoint: Endpoint, on_open: Callable[[socket.socket], None], dial: Dial
) -> dict[str, type[HTTPConnectionPool]]:
    """Return urllib3 pool classes by URL scheme, whose connections call `dial` and `on_open` for each new socket."""

    class EndpointConnection(HTTPConnection):
        def _new_conn(self) -> socket.socket:
            connection = dial(super()._new_conn)
            on_open(connection)
            return connection

        def endheaders(self, *args: Any, **kwargs: Any) -> None:
            # Add the endpoint's headers at this low level, because ProxyManager would join a repeated header,
            # such as Impersonate-Group, into a single value.
            for name, value in endpoint.headers:
                # http.client encodes text as Latin-1, so this puts the value's UTF-8 bytes on the wire.
                self.putheader(name, value.encode().decode("latin-1"))
            super().endheaders(*args, **kwargs)

    class TlsEndpointConnection(EndpointConnection, HTTPSConnection):
        def connect(self) -> None:
            # Build a new context for each connection, because the CA file may have been replaced.
            self.ssl_context = tls_context(endpoint, self.cert_reqs)
            if self.proxy and self.proxy_config and self.proxy.scheme == "https":
                proxy_context = tls_context(endpoint, self.cert_reqs)
                self.proxy_config = self.proxy_config._replace(ssl_context=proxy_context)
            super().connect()

    class PlainPool(HTTPConnectionPool):
        ConnectionCls = EndpointConnection

    class SecurePool(HTTPSConnectionPool):
        ConnectionCls = TlsEndpointConnection

    return {"http": PlainPool, "https": SecurePool}
