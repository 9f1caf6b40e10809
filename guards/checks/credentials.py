"""Read the credentials of health checks from Secrets.

Whoever writes such a Secret must not be able to make the step run a program or send a local file, for example through a
kubeconfig. A Secret's content never appears in messages.

The parameter `where` names a credential's location for error messages, as in `key default.homelab of Secret NAME`.
"""

import base64
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from guards.checks.outcome import Unusable
from guards.kube.api.endpoint import Endpoint, sendable

Secrets = Callable[[str, str], bytes | None]
"""A function that returns the value for a Secret name and key, or None if either is missing.

Raises Unusable if the Secret cannot be read.
"""

_SUPPORTED = {
    "cluster": {"server", "certificate-authority-data", "tls-server-name", "disable-compression", "extensions"},
    "user": {"token", "client-certificate-data", "client-key-data", "extensions"},
}


def mounted(folder: Path) -> Secrets:
    """Return a reader of mounted Secrets. It rereads the files on each call, because kubelet updates them."""

    def read(secret: str, key: str) -> bytes | None:
        try:
            return (folder / secret / key).read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise Unusable(f"key {key} of Secret {secret} cannot be read: {error.strerror}") from error

    return read


def from_kubeconfig(content: bytes, where: str, folder: Path) -> Endpoint:
    """Return the current context of a self-contained kubeconfig. Its PEM files are written into `folder`."""
    cluster, user = _current_context(content, where)
    for kind, entry in (("cluster", cluster), ("user", user)):
        refused = sorted(str(key) for key, value in entry.items() if value and key not in _SUPPORTED[kind])
        if refused:
            raise Unusable(f"{where} uses {', '.join(refused)}; expected an embedded CA, and a token or certificate")
    if not str(cluster.get("server")).startswith("https://") or "@" in cluster["server"]:
        raise Unusable(f"{where} has no server of the form https://HOST:PORT")
    if not user.get("token") and not (user.get("client-certificate-data") and user.get("client-key-data")):
        raise Unusable(f"{where} has neither a token nor a client certificate with its key")

    def pem(entry: dict[str, Any], key: str) -> str | None:
        try:
            return written(folder / key, base64.b64decode(entry[key]) if entry.get(key) else None)
        except (TypeError, ValueError):
            raise Unusable(f"{where}: {key} is not base64") from None

    return Endpoint(
        cluster["server"],
        bearer(str(user.get("token") or ""), where),
        ca=pem(cluster, "certificate-authority-data"),
        certificate=pem(user, "client-certificate-data"),
        key=pem(user, "client-key-data"),
        server_name=str(cluster.get("tls-server-name") or "") or None,
    )


def embedded_certificates(content: bytes) -> tuple[bytes, bytes]:
    """Return the PEM text of a kubeconfig's CA and client certificate, if any. Raises Unusable and ValueError."""
    cluster, user = _current_context(content, "the file")
    authority = str(cluster.get("certificate-authority-data") or "")
    client = str(user.get("client-certificate-data") or "")
    return base64.b64decode(authority), base64.b64decode(client)


def _current_context(content: bytes, where: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the cluster and the user of a kubeconfig's current context."""
    document = None
    with suppress(yaml.YAMLError, ValueError, RecursionError):  # the parser's message quotes the line
        document = yaml.safe_load(content)
    if not isinstance(document, dict):
        raise Unusable(f"{where} is not a kubeconfig")
    context = _entry(document, "context", document.get("current-context"), where)
    cluster = _entry(document, "cluster", context.get("cluster"), where)
    user = _entry(document, "user", context.get("user"), where)
    return cluster, user


def bearer(token: str, where: str) -> Callable[[], str | None]:
    """Return an `Endpoint.authorization` that sends this token, or no header if the token is empty."""
    header = sendable(f"Bearer {token.strip()}", where) if token else None
    return lambda: header


def basic(username: bytes, password: bytes, where: str) -> Callable[[], str | None]:
    """Return an `Endpoint.authorization` for HTTP basic authentication. Raise Unusable if the login is invalid."""
    if not username or not password:
        raise Unusable(f"{where} has no {'password' if username else 'username'}; basic authentication needs both keys")
    if b":" in username:
        raise Unusable(f"{where}: username contains a colon, which basic authentication does not allow")
    header = f"Basic {base64.b64encode(username + b':' + password).decode()}"
    return lambda: header


def written(path: Path, content: bytes | None) -> str | None:
    """Write the content to a file and return its path, or None if there is no content."""
    if not content:
        return None
    path.write_bytes(content)
    return str(path)


def _entry(document: dict[str, Any], kind: str, name: object, where: str) -> dict[str, Any]:
    """Return the settings of the kubeconfig's context, cluster or user with this name."""
    entries = document.get(f"{kind}s")
    if name and isinstance(entries, list):
        for entry in entries:
            if not isinstance(entry, dict) or entry.get("name") != name:
                continue
            settings = entry.get(kind)
            if isinstance(settings, dict):
                return settings
    raise Unusable(f"{where} has no current {kind}")
