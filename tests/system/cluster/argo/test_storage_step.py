"""The pods of the storage steps, on real Argo and a real kubelet.

The management cluster stands in for the workload cluster.
"""

import json
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from guards.shared.argo.hooks import Phase
from guards.shared.workload_access import KUBECONFIGS_SECRET, AccessRule, storage_secret_name
from guards.storage.profile import load_storage_profile
from tests.system.cluster.gate.support.layout import TALOS
from tests.system.cluster.gate.support.provision import _apply_namespace, _site
from tests.system.cluster.support.management import Management
from tests.system.cluster.support.storage_steps import Steps
from workflows import Site
from workflows.manifests.metadata import STORAGE_ACCOUNT

pytestmark = pytest.mark.cluster("pods")


@pytest.fixture
def steps(management: Management, tmp_path: Path) -> Iterator[Steps]:
    namespace = f"storage-{secrets.token_hex(3)}"
    config = _site(namespace, {}, TALOS, True, False) | {"storage": [{"kind": "cloudnativepg", "disks": "wiped"}]}
    config["image"] = dict(zip(("name", "tag"), management.image.rsplit(":", 1), strict=True))
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(config))
    _apply_namespace(management, namespace, {})
    try:
        yield Steps(management, Site.load(tmp_path / "rollout.yaml"))
    finally:
        management.kubectl("delete", "namespace", namespace, "--wait=false")


def test_steps_report_a_missing_kubeconfig_their_record_and_a_refusal_to_the_run(steps: Steps) -> None:
    profile, changer = load_storage_profile(steps.entry), storage_secret_name(steps.entry.kind)
    steps.account(STORAGE_ACCOUNT, (AccessRule("argoproj.io", ("workflowtaskresults",), ("create", "patch")),))
    steps.store(KUBECONFIGS_SECRET, profile.read_access_rules)
    found, _ = steps.run(Phase.BEFORE_MACHINE)
    assert f"of Secret {changer} is missing; next: capi-rollout connect" in found.failure_message

    steps.store(changer, profile.write_access_rules)
    found, _ = steps.run(Phase.BEFORE_MACHINE)
    prepared = found.results[steps.entry.name]
    assert (found.failure_message, json.loads(prepared)["machine"]) == ("", "old")
    assert steps.run(Phase.AFTER_MACHINE, prepared=prepared)[0].failure_message == ""

    found, pods = steps.run(Phase.AFTER_MACHINE)
    assert f"By hand: {profile.manual_cleanup_message}" in found.failure_message, found
    assert pods == 1, found
