"""Parse a kubeconfig that comes from a Secret, and is therefore not trusted.

Whoever writes the Secret must not be able to make the step run a program or send a local file. Error messages never
quote a credential. They name its `origin` instead, such as `key default.homelab of Secret NAME`.
"""

import base64
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from guards.checks.credentials import bearer_authorization, write_optional_file
from guards.checks.outcome import UnusableCredential
from guards.kube.api.endpoint import Endpoint

_SUPPORTED_KEYS = {
    "cluster": {"server", "certificate-authority-data", "tls-server-name", "disable-compression", "extensions"},
    "user": {"token", "client-certificate-data", "client-key-data", "extensions"},
}
"""The keys that a kubeconfig may use. Other keys, such as `exec` or `tokenFile`, can run programs or read files."""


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

    token = str(user.get("token") or "")
    server_name = cluster.get("tls-server-name")
    return Endpoint(
        url=cluster["server"],
        get_auth_header=bearer_authorization(token, origin),
        ca_file=_write_pem(cluster, "certificate-authority-data", folder, origin),
        cert_file=_write_pem(user, "client-certificate-data", folder, origin),
        key_file=_write_pem(user, "client-key-data", folder, origin),
        server_name=str(server_name) if server_name else None,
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


def _reject_unsupported_keys(entry: dict[str, Any], kind: str, origin: str) -> None:
    """Raise UnusableCredential if a kubeconfig's cluster or user sets a key that is not in `_SUPPORTED_KEYS`."""
    used_keys = [key for key, value in entry.items() if value]
    bad_keys = sorted(str(key) for key in used_keys if key not in _SUPPORTED_KEYS[kind])
    if bad_keys:
        raise UnusableCredential(
            f"{origin} uses {', '.join(bad_keys)}; expected an embedded CA, and a token or certificate"
        )


def _write_pem(entry: dict[str, Any], key: str, folder: Path, origin: str) -> str | None:
    """Decode an embedded certificate or key into a file. Return its path, or None if the entry has no such value."""
    if not entry.get(key):
        return None
    try:
        return write_optional_file(folder / key, base64.b64decode(entry[key]))
    except (TypeError, ValueError):
        raise UnusableCredential(f"{origin}: {key} is not base64") from None
