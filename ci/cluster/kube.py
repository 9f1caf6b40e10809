"""Access to the test cluster's API: quick GETs over HTTPS with the admin certificate, everything else by kubectl."""

import json
import ssl
import subprocess
import urllib.error
import urllib.request
from typing import Any

from ci.cluster import network
from ci.cluster.settings import API_PORT, PKI, ClusterError, environment

SERVER = f"https://127.0.0.1:{API_PORT}"


def get(path: str) -> Any:
    """GET an API path and return its JSON.

    Raises OSError, including urllib's errors, if it is missing or unreachable.
    """
    context = ssl.create_default_context(cafile=str(PKI / "ca.crt"))
    context.load_cert_chain(PKI / "admin.crt", PKI / "admin.key")
    return json.loads(_read(SERVER + path, context, timeout=10))


def _read(url: str, context: ssl.SSLContext, timeout: float) -> bytes:
    try:
        with network.inside(), urllib.request.urlopen(url, context=context, timeout=timeout) as answer:  # noqa: S310  fixed URLs
            return bytes(answer.read())
    except urllib.error.HTTPError as error:
        error.close()  # it holds the connection
        raise


def exists(path: str) -> bool:
    """Return whether a GET of the API path succeeds. Use it only for waiting: it does not distinguish errors."""
    try:
        get(path)
    except json.JSONDecodeError:  # health endpoints answer plain "ok"
        return True
    except OSError:
        return False
    return True


def http_ok(url: str) -> bool:
    """Whether a health endpoint of the cluster answers with success; its certificate may be self-signed."""
    unverified = ssl._create_unverified_context()  # noqa: S323  loopback, nothing is sent
    try:
        _read(url, unverified, timeout=2)
    except OSError:
        return False
    return True


def kubectl(*arguments: str, stdin: str | None = None) -> str:
    """Run kubectl against the test cluster and return its stdout. Raise ClusterError with its stderr on failure."""
    command = ["kubectl", *arguments]
    done = subprocess.run(command, input=stdin, env=environment(), capture_output=True, text=True, check=False)
    if done.returncode:
        raise ClusterError(f"kubectl {' '.join(arguments)}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


def apply(manifest: str, *flags: str) -> None:
    """Apply YAML or JSON documents server-side, forcing ownership of every field.

    kubectl's validation is off, because it fetches the whole API schema on each call, which takes seconds.
    """
    kubectl("apply", "--server-side", "--force-conflicts", "--validate=false", *flags, "-f", "-", stdin=manifest)
