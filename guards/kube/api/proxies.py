"""HTTP proxies: which one the environment selects for a URL, by kubectl's rules, and which are supported."""

from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address, ip_network
from urllib.parse import urlsplit

from guards.kube.api.endpoint import Endpoint
from guards.kube.errors import NotConfigured
from guards.shared.messages.remedies import command_remedy

_DEFAULT_PORTS = {"http": 80, "https": 443}
_LOOPBACK = ("127.0.0.0/8", "::1")


def select_proxy(endpoint: Endpoint, environ: Mapping[str, str], context_label: str) -> str | None:
    """Return the kubeconfig's proxy-url, or else the environment's proxy, or None to connect directly.

    Errors omit the URL, which may hold a password.
    """
    if endpoint.proxy_url:
        return _require_supported(
            str(endpoint.proxy_url), f"{context_label}: its proxy-url", fix="kubectl config view --minify"
        )

    try:
        selected = find_proxy_in_environment(endpoint.url, environ)
    except ValueError:
        raise NotConfigured(f"{context_label}: its server is not a URL").advising(
            command_remedy("kubectl config view --minify")
        ) from None
    if selected is None:
        return None
    variable, proxy_url = selected
    return _require_supported(
        proxy_url, f"{context_label}: {variable}", fix=f"correct {variable}, or add the API server to NO_PROXY"
    )


def _require_supported(proxy_url: str, source: str, fix: str) -> str:
    if not is_supported_proxy(proxy_url):
        raise NotConfigured(f"{source} is neither http:// nor https:// with a valid host. Next: {fix}")
    return proxy_url


def find_proxy_in_environment(url: str, environ: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the environment variable that selects a proxy for `url` and its value, or None.

    Loopback is never proxied.
    """
    target = urlsplit(url)
    variable = f"{target.scheme.upper()}_PROXY"
    proxy = _read_variable(environ, variable)
    if not proxy or not target.hostname or target.scheme not in _DEFAULT_PORTS:
        return None

    port = target.port or _DEFAULT_PORTS[target.scheme]
    entries = [entry.strip() for entry in _read_variable(environ, "NO_PROXY").lower().split(",")]
    is_excluded = any(_matches_no_proxy(entry, target.hostname, port) for entry in (*_LOOPBACK, *entries))
    if target.hostname == "localhost" or is_excluded:
        return None

    proxy_url = proxy if "://" in proxy else f"http://{proxy}"
    return variable, proxy_url


def is_supported_proxy(proxy: str) -> bool:
    """Return whether the proxy is a well-formed http:// or https:// URL."""
    try:
        parts = urlsplit(proxy)
        return parts.scheme in _DEFAULT_PORTS and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def _read_variable(environ: Mapping[str, str], variable: str) -> str:
    """Return an environment variable, whose name may also be in lower case."""
    return environ.get(variable) or environ.get(variable.lower(), "")


def _matches_no_proxy(entry: str, host: str, port: int) -> bool:
    """Return whether a NO_PROXY entry matches: `*`, a CIDR, or an address or domain with an optional port."""
    if entry == "*":
        return True

    may_have_port = entry.count(":") == 1 or entry.startswith("[")  # `host:443` or `[::1]:443`, but not `::1`
    if may_have_port:
        entry = entry.removesuffix(f":{port}").strip("[]")
    with suppress(ValueError):  # raised unless both are IP addresses or networks
        return ip_address(host) in ip_network(entry, strict=False)

    # `.example.com` matches only subdomains, whereas `example.com` also matches the domain itself.
    if entry.startswith((".", "*.")):
        return host.endswith(entry.removeprefix("*"))
    return bool(entry) and f".{host}".endswith(f".{entry}")
