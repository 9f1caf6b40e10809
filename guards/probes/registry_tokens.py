"""Fetch an anonymous token for an image registry.

Many registries answer 401 even for a public image, and name their token service in the WWW-Authenticate header:

    Bearer realm="https://auth.example.com/token",service="registry",scope="repository:talos:pull"
"""

import re
from contextlib import suppress
from http import HTTPStatus
from urllib.parse import urlencode, urlsplit

from guards.core.outcomes import Status
from guards.core.preconditions.images import (
    parse_url_host,
)
from guards.kube.api.endpoint import validate_authorization
from guards.kube.api.strict import parse_strict_json
from guards.kube.api.transport import Response
from guards.kube.errors import NotConfigured
from guards.probes.image_requests import USER_AGENT, LookupAborted, connect, is_anonymous_url

_CHALLENGE_PARAMETER = re.compile(r'\b(\w{1,20})="([^"]*)"')
"""Matches `key="value"` in a WWW-Authenticate header. The bound limits backtracking on untrusted input."""


def fetch_auth_header(url: str, refusal: Response, deadline: float) -> dict[str, str]:
    """Fetch an anonymous registry token and return its Authorization header. Empty unless the challenge is Bearer."""
    scheme, _, parameters = refusal.headers.get("WWW-Authenticate", "").partition(" ")
    if scheme.lower() != "bearer":
        return {}

    challenge = dict(_CHALLENGE_PARAMETER.findall(parameters))
    realm = challenge.get("realm", "")
    service = f"the token service of {parse_url_host(url)}"

    if not _is_safe_realm(realm, url):
        raise LookupAborted(f"{service} is not an anonymous https URL")

    query = urlencode({key: challenge[key] for key in ("service", "scope") if key in challenge})
    with connect(realm, deadline) as (transport, seconds):
        separator = "&" if urlsplit(realm).query else "?"
        response = transport.send("GET", f"{realm}{separator}{query}", USER_AGENT, seconds=seconds)

    if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        raise LookupAborted(f"{service} needs credentials (HTTP {response.status})", Status.SKIPPED)
    with suppress(ValueError, LookupError, AttributeError, NotConfigured):  # a malformed body or token
        if response.status == HTTPStatus.OK:
            body = parse_strict_json(response.body)
            token = body.get("token") or body["access_token"]
            return {"Authorization": validate_authorization(f"Bearer {token}", service)}
    raise LookupAborted(f"{service} returns HTTP {response.status} without a token")


def _is_safe_realm(realm: str, registry_url: str) -> bool:
    """Return whether a token may be fetched from `realm` and sent on to the registry.

    If any realm were accepted, a malicious registry could name a plain-HTTP service inside the pod's network, and so
    obtain a token from that service.
    """
    if not is_anonymous_url(realm):
        return False
    if realm.startswith("https://"):
        return True
    http_origin = f"http://{parse_url_host(registry_url)}/"
    return registry_url.startswith("http:") and realm.startswith(http_origin)
