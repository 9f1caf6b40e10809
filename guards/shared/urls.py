"""Separate the login from a URL, so that it can be sent as a header and left out of messages."""

import base64
from urllib.parse import unquote, urlsplit


def split_login(url: str) -> tuple[str, str | None]:
    """Return the URL without its `user:password@` part, and that login as a Basic authorization header value.

    The second value is None if the URL has no login.
    """
    parts = urlsplit(url)
    _, at, host = parts.netloc.rpartition("@")
    bare_url = parts._replace(netloc=host).geturl()
    if not at:
        return bare_url, None
    login = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
    return bare_url, f"Basic {base64.b64encode(login.encode()).decode()}"
