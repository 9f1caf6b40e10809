"""Tests that the gate's dry-run probe detects the CRD and policy of an earlier release.

They use a private API server, because the CRD is cluster-wide.
"""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from guards.core.gate.transitions import revoked
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.permits import probe, read_gate, write_gate
from tests.cluster.admission import GROUP, Gate, path_of, until
from tests.cluster.api import Object
from tests.cluster.earlier_release import extracted
from tests.cluster.management import SITE, wait_for
from tests.cluster.private_api import private_api
from tests.cluster.test_gate_policy import THEN, permit
from workflows.manifests.admission.objects import CRD_FILE, POLICY_FILE

pytestmark = pytest.mark.cluster("tools")


@dataclass(frozen=True)
class Installation:
    gate: Gate
    client: Client
    crds: dict[str, Object]
    policies: dict[str, Object]

    def use(self, crd: str, policy: str) -> None:
        """Install the `old` or `new` version of the CRD and of the admission policy, and wait until the API server uses
        them.
        """
        gate = self.gate
        gate.apply(self.crds[crd], self.policies[policy])
        options = {"dry_run": "All", "query_params": [("fieldValidation", "Strict")]}
        records = {"status": {"replacements": {}}}
        until(
            lambda: gate.send("PATCH", gate.status_path, records, **options), 200 if crd == "new" else "unknown field"
        )
        # The old policy's message ends with the resourceVersion.
        wait_for("the policy", lambda: gate.probe().message.rstrip(".")[-1].isdigit() is (policy == "old"), 30, 0.1)

    def probe(self) -> str | None:
        return probe(self.client, read_gate(self.client, self.gate.namespace, "a"))


@pytest.fixture(scope="module")
def installation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installation]:
    release, folder = extracted(tmp_path_factory.mktemp("release")), tmp_path_factory.mktemp("api")
    with private_api(folder) as kubeconfig, closing(Client(connect(str(kubeconfig)))) as client:
        gate = Gate(SimpleNamespace(kubeconfig=kubeconfig), GROUP)
        site = release.tree / "rollout.yaml"
        site.write_text(yaml.safe_dump(old_config(gate)))
        release.export(site)
        crd, policy = (first_object(release.tree, name) for name in (CRD_FILE, POLICY_FILE))
        gate.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": gate.namespace}})
        gate.install()
        yield Installation(gate, client, {"old": crd, "new": gate.crd}, {"old": policy, "new": gate.policy})


def old_config(gate: Gate) -> Object:
    shared = yaml.safe_load(SITE.read_text())
    infrastructure = shared["clusters"][0]["infrastructure"]
    cluster = {"name": "a", "namespace": gate.namespace, "enforce": True, "infrastructure": infrastructure}
    return shared | {"argo": {"namespace": gate.namespace}, "clusters": [cluster]}


def first_object(tree: Path, name: str) -> Object:
    return next(yaml.safe_load_all((tree / "overlay/management/capi-rollout" / name).read_text()))


@pytest.mark.parametrize(("crd", "policy"), [("old", "old"), ("old", "new"), ("new", "old")])
def test_check_of_the_installed_gate_reports_a_crd_or_admission_policy_from_an_earlier_release(
    installation: Installation, crd: str, policy: str
) -> None:
    installation.use(crd, policy)
    problem = installation.probe() or ""
    assert [word for word in ("earlier release", CRD_FILE, POLICY_FILE) if word not in problem] == [], problem
    installation.use("new", "new")
    assert installation.probe() is None


def test_permit_can_be_revoked_while_the_crd_of_an_earlier_release_is_installed(installation: Installation) -> None:
    gate, client = installation.gate, installation.client
    installation.use("old", "old")
    gate.set_status(permit("MachineSet"))
    before = read_gate(client, gate.namespace, "a")
    write_gate(client, replace(before, permits=revoked(before.permits, datetime.fromisoformat(THEN))))
    assert (
        gate.must("GET", path_of(gate.permits[0]))["status"]["permits"]
        == permit("MachineSet", revokedAt=THEN)["permits"]
    )
