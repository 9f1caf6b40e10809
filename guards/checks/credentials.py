"""Read the credentials of health checks from Secrets.

Whoever writes such a Secret must not be able to make the step run a program or send a local file, for example through a
kubeconfig. A Secret's content never appears in messages.

The parameter `origin` names a credential's location for error messages, as in `key default.homelab of Secret NAME`.
"""

import base64
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from guards.checks.outcome import UnusableCredential
from guards.kube.api.endpoint import Endpoint, validate_authorization

SecretReader = Callable[[str, str], bytes | None]
"""A function that returns the value for a Secret name and key, or None if either is missing.

Raises UnusableCredential if the Secret cannot be read.
"""

_SUPPORTED_KEYS = {
    "cluster": {"server", "certificate-authority-data", "tls-server-name", "disable-compression", "extensions"},
    "user": {"token", "client-certificate-data", "client-key-data", "extensions"},
}
"""The keys that a kubeconfig may use. Other keys, such as `exec` or `tokenFile`, can run programs or read files."""


def mounted_secret_reader(folder: Path) -> SecretReader:
    """Return a reader of mounted Secrets. It rereads the files on each call, because kubelet updates them."""

    def read(secret: str, key: str) -> bytes | None:
        try:
            return (folder / secret / key).read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise UnusableCredential(f"key {key} of Secret {secret} cannot be read: {error.strerror}") from error

    return read


def endpoint_from_kubeconfig(content: bytes, origin: str, folder: Path) -> Endpoint:
    """Return the current context of a self-contained kubeconfig. Its PEM files are written into `folder`."""
    cluster, user = _current_context(content, origin)
    _reject_unsupported_keys(cluster, "cluster", origin)
    _reject_unsupported_keys(user, "user", origin)

    # An address with "@" contains a login, which would appear in messages.
    if not str(cluster.get("server")).startswith("https://") or "@" in cluster["server"]:
        raise UnusableCredential(f"{origin} has no server of the form https://HOST:PORT")
    has_certificate = user.get("client-certificate-data") and user.get("client-key-data")
    if not user.get("token") and not has_certificate:
        raise UnusableCredential(f"{origin} has neither a token nor a client certificate with its key")

    def write_pem(entry: dict[str, Any], key: str) -> str | None:
        try:
            decoded = base64.b64decode(entry[key]) if entry.get(key) else None
            return write_optional_file(folder / key, decoded)
        except (TypeError, ValueError):
            raise UnusableCredential(f"{origin}: {key} is not base64") from None

    token = str(user.get("token") or "")
    server_name = cluster.get("tls-server-name")
    return Endpoint(
        cluster["server"],
        bearer_authorization(token, origin),
        ca_file=write_pem(cluster, "certificate-authority-data"),
        cert_file=write_pem(user, "client-certificate-data"),
        key_file=write_pem(user, "client-key-data"),
        server_name=str(server_name) if server_name else None,
    )


def _reject_unsupported_keys(entry: dict[str, Any], kind: str, origin: str) -> None:
    """Raise UnusableCredential if a kubeconfig's cluster or user sets a key that is not in `_SUPPORTED_KEYS`."""
    used_keys = [key for key, value in entry.items() if value]
    bad_keys = sorted(str(key) for key in used_keys if key not in _SUPPORTED_KEYS[kind])
    if bad_keys:
        raise UnusableCredential(
            f"{origin} uses {', '.join(bad_keys)}; expected an embedded CA, and a token or certificate"
        )


def embedded_certificates(content: bytes) -> tuple[bytes, bytes]:
    """Return the PEM text of a kubeconfig's CA and client certificate, if any.

    Raises UnusableCredential or ValueError if the kubeconfig is malformed.
    """
    cluster, user = _current_context(content, "the file")
    authority = str(cluster.get("certificate-authority-data") or "")
    client = str(user.get("client-certificate-data") or "")
    return base64.b64decode(authority), base64.b64decode(client)


def _current_context(content: bytes, origin: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the cluster and the user of a kubeconfig's current context."""
    document = None
    # The parser's error is dropped, because it quotes the faulty line, which may contain a token.
    with suppress(yaml.YAMLError, ValueError, RecursionError):
        document = yaml.safe_load(content)
    if not isinstance(document, dict):
        raise UnusableCredential(f"{origin} is not a kubeconfig")

    context = _find_entry(document, "context", document.get("current-context"), origin)
    cluster = _find_entry(document, "cluster", context.get("cluster"), origin)
    user = _find_entry(document, "user", context.get("user"), origin)
    return cluster, user


def bearer_authorization(token: str, origin: str) -> Callable[[], str | None]:
    """Return an `Endpoint.authorization` that sends this token, or no header if the token is empty."""
    header = validate_authorization(f"Bearer {token.strip()}", origin) if token else None
    return lambda: header


def basic_authorization(username: bytes, password: bytes, origin: str) -> Callable[[], str | None]:
    """Return an `Endpoint.authorization` for HTTP basic authentication.

    Raises UnusableCredential if the login is invalid.
    """
    if not username or not password:
        missing_key = "password" if username else "username"
        raise UnusableCredential(f"{origin} has no {missing_key}; basic authentication needs both keys")
    if b":" in username:
        raise UnusableCredential(f"{origin}: username contains a colon, which basic authentication does not allow")
    header = f"Basic {base64.b64encode(username + b':' + password).decode()}"
    return lambda: header


def write_optional_file(path: Path, content: bytes | None) -> str | None:
    """Write the content to a file and return its path, or None if there is no content."""
    if not content:
        return None
    path.write_bytes(content)
    return str(path)


def _find_entry(document: dict[str, Any], kind: str, name: object, origin: str) -> dict[str, Any]:
    """Return the settings of the kubeconfig's context, cluster or user with this name."""
    entries = document.get(f"{kind}s")
    if name and isinstance(entries, list):
        for entry in entries:
            if not isinstance(entry, dict) or entry.get("name") != name:
                continue
            settings = entry.get(kind)
            if isinstance(settings, dict):
                return settings
    raise UnusableCredential(f"{origin} has no current {kind}")
