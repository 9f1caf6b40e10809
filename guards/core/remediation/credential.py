"""Validate a talosconfig for remediation: it needs the os:operator role and must not be about to expire."""

from datetime import datetime, timedelta

from guards.core.evidence import Credential
from guards.parameters import Parameters
from guards.shared.durations import format_duration

_ADMIN_ROLE = "os:admin"
_OPERATOR_ROLE = "os:operator"
_MIN_VALIDITY = timedelta(minutes=10)
"""The minimum remaining validity of a credential, so that it is refused up front and cannot expire mid-action."""


def unusable_credential_reason(credential: Credential, now: datetime, parameters: Parameters) -> str | None:
    """Return why the credential must not be used, or None if it is usable."""
    roles = ", ".join(credential.roles) or "no role"

    if _ADMIN_ROLE in credential.roles and not parameters.allow_talos_admin:
        return f"the Talos credential has {roles}: os:operator is enough, or submit with --allow-talos-admin"
    if _ADMIN_ROLE not in credential.roles and _OPERATOR_ROLE not in credential.roles:
        return f"the Talos credential has {roles}, a reboot needs {_OPERATOR_ROLE}"

    remaining = credential.not_after - now
    if remaining < _MIN_VALIDITY:
        expiry = f"expires in {format_duration(remaining)}" if remaining > timedelta(0) else "has expired"
        return (
            f"the Talos credential {expiry} ({credential.not_after:%Y-%m-%d %H:%M} UTC), "
            f"{format_duration(_MIN_VALIDITY)} needed"
        )
    return None
