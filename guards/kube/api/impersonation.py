"""Convert the `as` fields of a kubeconfig user into the API server's impersonation headers."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from guards.kube.errors import NotConfigured

_NEXT_STEP = "Next: kubectl config view --minify"


def impersonation_headers(user: Mapping[str, Any], source: str) -> tuple[tuple[str, str], ...]:
    """Return the impersonation headers for a kubeconfig user.

    Raise NotConfigured for a field that cannot be sent, because dropping it would act with the real user's permissions.
    """
    extra = user.get("as-user-extra") or {}
    if not isinstance(extra, dict):
        raise NotConfigured(f"{source}: as-user-extra of its user is not a mapping. {_NEXT_STEP}")

    headers = []
    for field, header in (("as", "Impersonate-User"), ("as-uid", "Impersonate-Uid")):
        value = user.get(field)
        if value is None or value == "":
            continue
        if not _is_printable(value):
            raise _invalid_field_error(source, field, "a printable string")
        headers.append((header, value))

    for group in _require_strings(user.get("as-groups") or [], source, "as-groups"):
        headers.append(("Impersonate-Group", group))
    for key, values in extra.items():
        header = f"Impersonate-Extra-{quote(str(key), safe='')}"
        headers += [(header, value) for value in _require_strings(values, source, "as-user-extra")]

    if headers and not user.get("as"):
        raise NotConfigured(f"{source}: its user has as-uid, as-groups or as-user-extra without as. {_NEXT_STEP}")
    return tuple(headers)


def _require_strings(values: object, source: str, field: str) -> list[str]:
    if not isinstance(values, list) or not all(_is_printable(value) for value in values):
        raise _invalid_field_error(source, field, "a list of printable strings")
    return values


def _is_printable(value: object) -> bool:
    return isinstance(value, str) and value.isprintable()


def _invalid_field_error(source: str, field: str, expected: str) -> NotConfigured:
    return NotConfigured(f"{source}: {field} of its user is invalid, expected {expected}. {_NEXT_STEP}")
