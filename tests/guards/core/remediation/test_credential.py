"""Tests that a talosconfig is usable only with a suitable role and enough remaining validity."""

from datetime import timedelta

import pytest

from guards.core.evidence import Credential
from guards.core.remediation.credential import unusable_credential_reason
from tests.support.core.builders import NOON, parameters

MOMENT = timedelta(microseconds=1)


def why_not(*roles: str, left: timedelta = timedelta(hours=1), **changes: object) -> str:
    return unusable_credential_reason(Credential(roles, NOON + left), NOON, parameters(**changes))


def test_talosconfig_with_the_operator_role_is_sufficient_for_remediation() -> None:
    assert why_not("os:operator") is None
    assert why_not("os:operator", "os:reader") is None


def test_talosconfig_with_the_admin_role_is_usable_only_if_allow_talos_admin_is_set() -> None:
    for roles in (("os:admin",), ("os:admin", "os:operator")):
        assert f"has {', '.join(roles)}: os:operator is enough" in why_not(*roles)
        assert why_not(*roles, allowTalosAdmin="true") is None


@pytest.mark.parametrize(
    ("roles", "told"), [((), "no role"), (("os:reader", "os:etcd:backup"), "os:reader, os:etcd:backup")]
)
def test_talos_credential_without_the_operator_or_admin_role_cannot_be_used_for_remediation(
    roles: tuple[str, ...], told: str
) -> None:
    assert f"has {told}, a reboot needs os:operator" in why_not(*roles)


@pytest.mark.parametrize(
    ("left", "told"),
    [
        (timedelta(minutes=10), ""),
        (timedelta(minutes=10) - MOMENT, "expires in 9m59s (2026-01-01 12:09 UTC), 10m needed"),
        (timedelta(seconds=1), "expires in 1s"),
        (timedelta(0), "has expired"),
        (-timedelta(days=1), "has expired"),
    ],
)
def test_talosconfig_that_expires_within_ten_minutes_is_unusable(left: timedelta, told: str) -> None:
    said = why_not("os:operator", left=left)
    assert told in (said or "")
    assert (said is None) is (not told)


def test_refusal_of_an_admin_names_the_flag() -> None:
    assert why_not("os:admin").endswith(" --allow-talos-admin")


def test_unusable_credential_comes_with_the_command_that_issues_another() -> None:
    assert "a reboot needs os:operator" in why_not("os:reader")
