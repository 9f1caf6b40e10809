"""Send a request to the URL in a mounted Secret. No error quotes that URL, which is a secret."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from guards.kube.api.endpoint import Endpoint
from guards.kube.api.proxies import is_supported_proxy
from guards.kube.api.transport import Limits, Transport, describe_failure_kind
from guards.kube.errors import KubeError
from guards.runner.receivers import HttpRequest, build_ping_request

_MAX_RESPONSE_BYTES = 1024 * 1024


@dataclass(frozen=True)
class SecretUrl:
    """An HTTP endpoint whose URL is read from a mounted Secret for each request."""

    service_name: str
    """The endpoint's name in error messages, such as "slack"."""
    secret_name: str
    """The Secret's `namespace/name`, for error messages."""
    mount_path: Path
    """The folder with the Secret's keys as files: `url`, and optionally `key` for signing and `proxy`."""
    timeout_seconds: float
    """The timeout for one request."""

    def ping(self) -> str | None:
        return self.send("GET", lambda url, _: build_ping_request(url))

    def send(self, method: str, build: Callable[[str, str], HttpRequest]) -> str | None:
        """Send the request that `build(url, signing_key)` returns. Return None after a 2xx, or else the error."""
        try:
            url = self._read_file("url")
            signing_key = self._read_file("key")
            proxy_url = self._read_file("proxy")
            if not url:
                return f"Secret {self.secret_name} has no key url"
            if proxy_url and not is_supported_proxy(proxy_url):
                return f"key proxy of Secret {self.secret_name} is not a URL like http://HOST:PORT"
            return self._exchange(method, build(url, signing_key), proxy_url)
        except (OSError, ValueError) as error:  # some of these errors quote the URL
            return f"Secret {self.secret_name} holds no URL, or an invalid key ({type(error).__name__})"

    def _exchange(self, method: str, request: HttpRequest, proxy_url: str) -> str | None:
        endpoint = Endpoint(request.url, proxy_url=proxy_url or None)
        timeout = self.timeout_seconds
        limits = Limits(connect_seconds=timeout, read_seconds=timeout, max_body_bytes=_MAX_RESPONSE_BYTES)
        transport = Transport(endpoint, limits)
        try:
            response = transport.send(method, request.url, request.headers, request.body or None, seconds=timeout)
        except KubeError as error:
            route = " through its proxy" if proxy_url else ""
            return f"{self.service_name} cannot be reached{route} ({describe_failure_kind(error)})"
        finally:
            transport.close()
        return None if 200 <= response.status < 300 else f"{self.service_name} answered {response.status}"

    def _read_file(self, name: str) -> str:
        path = self.mount_path / name
        return path.read_text(encoding="utf-8").strip() if path.exists() else ""
