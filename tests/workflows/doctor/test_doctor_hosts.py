"""`doctor` checks the Talos credential that `hosts.rebootFreed` needs, although remediation is off."""

import base64
import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from tests.support.talos.pki import Authority, talosconfig
from tests.workflows.doctor.test_doctor import cluster as cluster

pytestmark = pytest.mark.thorough


def store_credential(cluster: Installation, role: str) -> None:
    authority, valid = Authority(), (datetime(2025, 1, 1, tzinfo=UTC), datetime(2027, 1, 1, tzinfo=UTC))
    file = talosconfig(authority, client=authority.client([role], *valid))
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "capi-rollout-talos", "namespace": "argo"}}
    cluster.objects.append(secret | {"data": {"default.homelab": base64.b64encode(file.encode()).decode()}})


@pytest.mark.parametrize(
    ("role", "result", "seen"),
    [
        pytest.param(None, "bad", "default.homelab", marks=pytest.mark.deep),
        ("os:reader", "bad", "os:reader"),
        ("os:operator", "good", "2027-01-01"),
    ],
)
def test_credential_row_needs_the_operator_role_and_shows_the_expiry(
    doctor: Run, cluster: Installation, folder: Path, role: str | None, result: str, seen: str
) -> None:
    config = folder / "rollout.yaml"
    config.write_text(config.read_text() + "hosts: {rebootFreed: true}\n")
    if role:
        store_credential(cluster, role)
    (row,) = (each for each in json.loads(doctor("-o", "json").stdout)["checks"] if each["check"] == "credentials")
    assert row["result"] == result
    assert seen in row["seen"]
