"""Canary secrets for leak detection, and the encodings in which they might appear."""

import base64
import traceback
from functools import cache
from urllib.parse import quote

from guards.simulator.wire.machines import FAKE_ADMIN_CREDENTIAL

TOKEN = "canary.dG9rZW4-of_this_test.K7qZ2v"
"""The bearer token that the API client tests use in every connection."""
KEY = "-----BEGIN PRIVATE KEY-----\nY2FuYXJ5LWtleS1vZi10aGVzZS10ZXN0cw\n-----END PRIVATE KEY-----\n"
PLANTED = {TOKEN, KEY, FAKE_ADMIN_CREDENTIAL}
"""Every secret that a test has put into a connection, a talosconfig, a kubeconfig or an object of the cluster."""
SHORTEST = 12
"""The minimum length of a fragment to search for. A shorter one, such as a key's last line, can occur in any text."""


def plant(secret: str) -> str:
    """Register the secret as one that must not leak from now on, and return it."""
    PLANTED.add(secret)
    return secret


@cache
def forms(secret: str) -> frozenset[str]:
    """Return the secret's searchable forms: plain, URL-encoded, and base64-encoded at any alignment."""
    lines = [line for line in secret.splitlines() if line and "-----" not in line]
    found = {secret.strip(), quote(secret.strip()), *lines}
    for part in (secret, *lines):
        for offset in range(3):
            encoded = base64.b64encode(b"." * offset + part.encode()).decode().rstrip("=")
            found.add(encoded[4 if offset else 0 : -4])  # the edges depend on what is around it
    return frozenset(form for form in found if len(form) >= SHORTEST or form == secret.strip())


def leaks(text: str, *secrets: str) -> list[str]:
    """Return the forms of these secrets (default: all planted ones) that occur in the text."""
    return [form for secret in secrets or tuple(PLANTED) for form in forms(secret) if form in text]


def everything_said(error: BaseException | None) -> str:
    """Return the text, repr and traceback of the error and of every chained error."""
    said: list[str] = []
    while error is not None:
        said += [str(error), repr(error), *traceback.format_exception(error)]
        error = error.__cause__ or error.__context__
    return "\n".join(said)
