"""The connection settings of one API server: its URL, its TLS trust and the client's credentials."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from guards.kube.errors import NotConfigured


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The URL, TLS settings and credentials of a server. The paths name PEM files, which each connection rereads."""

    url: str
    get_auth_header: Callable[[], str | None] = lambda: None  # None for certificate or anonymous authentication
    ca_file: str | None = None  # verifies the server; None for the system's CAs
    cert_file: str | None = None
    key_file: str | None = None
    verify_tls: bool = True
    server_name: str | None = None  # the name that the certificate must be valid for; None for the host of `url`
    proxy_url: str | None = field(default=None, repr=False)
    """The URL of an HTTP proxy, which may include credentials. None to connect directly, ignoring the environment."""
    headers: tuple[tuple[str, str], ...] = ()  # added to every request; a name may occur more than once


class Connection:
    """The address and credentials of the API server in use. They can be reloaded if the server rejects them."""

    def __init__(
        self, context: str, namespace: str, load: Callable[[], Endpoint], overridden_contexts: tuple[str, ...] = ()
    ) -> None:
        self.context = context
        self.namespace = namespace
        self._load = load
        self.overridden_contexts = overridden_contexts
        """The `current-context` values of later kubeconfig files that differ from the selected context.

        Other programs may pick one of these, and so use a different cluster.
        """
        self.endpoint = load()

    @property
    def server_url(self) -> str:
        return self.endpoint.url

    def get_auth_header(self) -> str | None:
        return self.endpoint.get_auth_header()

    def reload_credentials(self) -> None:
        self.endpoint = self._load()


def validate_authorization(value: str, source: str) -> str:
    """Return the Authorization header value, or raise NotConfigured if it has invalid characters.

    This is checked here because the HTTP library's own error message would reveal the token.
    """
    if not re.fullmatch("[!-~]+ [!-~]+", value):
        raise NotConfigured(f"{source}: the token contains invalid characters. Next: check where it comes from")
    return value
