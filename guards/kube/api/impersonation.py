"""Convert the `as` fields of a kubeconfig user into the API server's impersonation headers."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from guards.kube.errors import NotConfigured

_NEXT = "Next: kubectl config view --minify"


def impersonation_headers(user: Mapping[str, Any], source: str) -> tuple[tuple[str, str], ...]:
    """Return the impersonation headers for a kubeconfig user.

    Raise NotConfigured for a field that cannot be sent, because dropping it would act with the real user's permissions.
    """
    extra = user.get("as-user-extra") or {}
    if not isinstance(extra, dict):
        raise NotConfigured(f"{source}: as-user-extra of its user is not a mapping. {_NEXT}")
    fields = [
        ("as", "User", [] if user.get("as") in (None, "") else [user["as"]]),
        ("as-uid", "Uid", [] if user.get("as-uid") in (None, "") else [user["as-uid"]]),
        ("as-groups", "Group", user.get("as-groups") or []),
        *(("as-user-extra", f"Extra-{quote(str(key), safe='')}", values) for key, values in extra.items()),
    ]
    headers: list[tuple[str, str]] = []
    for field, header, values in fields:
        if not isinstance(values, list) or not all(isinstance(each, str) and each.isprintable() for each in values):
            expected = "a printable string" if field in ("as", "as-uid") else "a list of printable strings"
            raise NotConfigured(f"{source}: {field} of its user is invalid, expected {expected}. {_NEXT}")
        headers += [(f"Impersonate-{header}", value) for value in values]
    if headers and not user.get("as"):
        raise NotConfigured(f"{source}: its user has as-uid, as-groups or as-user-extra without as. {_NEXT}")
    return tuple(headers)
