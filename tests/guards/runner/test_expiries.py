"""Which dates are read from credentials, and from when they are announced."""

from base64 import b64encode
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from guards.core.notifications.backstop.expiries import ExpiryDates, expiry_findings
from guards.parameters import Parameters
from guards.runner.backstop.expiries import read_expiry_dates
from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.support.golden_cases import assert_golden
from tests.support.talos.pki import DAY, Authority, talosconfig

NOW = datetime(2020, 6, 1, tzinfo=UTC)
PARAMETERS = Parameters(cluster_name="lab", workflow_namespace="runs")


def kubeconfig(authority: bytes, client: bytes) -> bytes:
    document = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"certificate-authority-data": b64encode(authority).decode()}}],
        "users": [{"name": "a", "user": {"client-certificate-data": b64encode(client).decode()}}],
    }
    return yaml.safe_dump(document).encode()


@pytest.mark.parametrize(
    ("kind", "name", "command"),
    [
        ("talosconfigs", "talos", "kubectl -n runs patch secret talos"),
        ("kubeconfig_clients", "mine", "kubectl -n runs patch secret mine"),
        ("kubeconfig_authorities", KUBECONFIGS_SECRET, "capi-rollout connect --cluster default/lab"),
        ("machine_certificates", "cp-1", "--scope control-plane -n runs"),
    ],
)
def test_date_is_announced_from_14_days_before_and_again_once_it_has_passed(kind, name, command):
    dates = ExpiryDates(**{kind: {name: NOW + 14 * DAY}})
    assert list(expiry_findings(dates, PARAMETERS, NOW - timedelta(seconds=1))) == []
    (near,), (nearer,), (past,) = (expiry_findings(dates, PARAMETERS, NOW + days * DAY) for days in (0, 13, 14))
    assert near.key == nearer.key != past.key
    assert command in near.remedies[0].command


def test_only_the_earliest_machine_is_named():
    (finding,) = expiry_findings(ExpiryDates(machine_certificates={"cp-1": NOW + DAY, "cp-2": NOW}), PARAMETERS, NOW)
    assert "cp-2" in finding.text


def test_expired_certificates_are_read_and_the_newest_ca_counts():
    authority = Authority()
    old, new = (authority.client(["os:operator"], NOW - DAY, end) for end in (NOW, NOW + DAY))
    kubeconfigs = {"certificate": kubeconfig(old.crt + new.crt, old.crt), "token": kubeconfig(old.crt, b"")}
    dates = read_expiry_dates({"talos": talosconfig(authority, client=old).encode()}, kubeconfigs, {})
    assert dates == ExpiryDates({"talos": NOW}, {"certificate": NOW}, {"certificate": NOW + DAY, "token": NOW})


@pytest.mark.parametrize("content", [b"", b"\xff", b"a: [", b"a: b", kubeconfig(b"x", b""), kubeconfig(b"", b"x")])
def test_malformed_credential_has_no_date(content):
    assert read_expiry_dates({"a": content}, {"a": content}, {}) == ExpiryDates()


def test_advice():
    secrets = {KUBECONFIGS_SECRET: NOW, "mine": NOW + DAY}
    dates = ExpiryDates({"talos": NOW}, secrets, secrets, {"cp-1": NOW})
    assert_golden("requests", "expiries", expiry_findings(dates, PARAMETERS, NOW))
