"""Read the credentials of health checks from Secrets, and turn them into Authorization headers.

Error messages never quote a credential. They name its `origin` instead, such as `key default.homelab of Secret NAME`.
"""

import base64
import threading
from collections.abc import Callable
from functools import cache
from pathlib import Path

from guards.checks.outcome import UnusableCredential
from guards.kube.access import SECRET
from guards.kube.api.endpoint import validate_authorization
from guards.kube.errors import NotFound
from guards.kube.fields import get_dict
from guards.kube.ports import ManagementCluster, Object

SecretReader = Callable[[str, str], bytes | None]
"""A function that returns the value for a Secret name and key, or None if either is missing.

Raises UnusableCredential if the Secret cannot be read.
"""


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


def make_secret_reader(cluster: ManagementCluster, run_namespace: str) -> SecretReader:
    """Return a function that reads a Secret's key from the API server. A step's pod reads mounted files instead."""
    lock = threading.Lock()  # or each thread would request a Secret that all clusters share

    @cache
    def read_data(secret: str) -> Object:
        try:
            return get_dict(cluster.get(SECRET, run_namespace, secret), "data")
        except NotFound:
            return {}

    def read(secret: str, key: str) -> bytes | None:
        with lock:
            return base64.b64decode(read_data(secret).get(key) or "") or None

    return read


def bearer_authorization(token: str, origin: str) -> Callable[[], str | None]:
    """Return an `Endpoint.get_auth_header` that sends this token, or no header if the token is empty."""
    header = validate_authorization(f"Bearer {token.strip()}", origin) if token else None
    return lambda: header


def basic_authorization(username: bytes, password: bytes, origin: str) -> Callable[[], str | None]:
    """Return an `Endpoint.get_auth_header` for HTTP basic authentication.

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
