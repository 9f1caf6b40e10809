"""`install` judges an installation only once it has started."""

from contextlib import closing
from pathlib import Path

import pytest

from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT
from tests.support.cli.installation import Installation
from workflows.doctor.rows import Severity
from workflows.install import setup
from workflows.site import load

pytestmark = pytest.mark.thorough


def test_install_waits_for_the_first_pod_of_the_run_that_its_trigger_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = load(ROOT / "tests/support/defaults/rollout.yaml")
    with closing(Installation(site)) as management:
        container = management.the("Pod", "capi-homelab")["status"]["containerStatuses"][0]
        container["state"] = {"waiting": {"reason": "PodInitializing"}}
        monkeypatch.setattr(Client, "wait", lambda *_: container.update(state={"terminated": {"exitCode": 0}}))
        with closing(Client(connect(str(kubeconfig(tmp_path / "config", management.url))))) as client:
            findings = setup.check_installation(client, site)
    assert [row.severity for check, row in findings if check.name == "image"] == [Severity.GOOD]
