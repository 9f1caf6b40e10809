"""Tests that the gate's dry-run probe detects the CRD and policy of an earlier release.

They use a private API server, because the CRD is cluster-wide.
"""

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.permits import read_gate
from guards.kube.policy_probe import probe_enforcement, probe_policy
from tests.support.admission.case import THEN
from tests.system.cluster.support.admission import GROUP, Gate, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.earlier_release import WITHOUT_EXPIRY, extracted
from tests.system.cluster.support.management import SITE
from tests.system.cluster.support.private_api import private_api
from workflows.manifests.admission.objects import CRD_FILE, POLICY_FILE

pytestmark = pytest.mark.cluster("tools")


@dataclass(frozen=True)
class Installation:
    gate: Gate
    client: Client
    crds: dict[str, Object]
    policies: dict[str, Object]

    def use(self, crd: str, policy: str) -> None:
        """Install a version of the CRD and of the admission policy, and wait until the API server uses them.

        `old` has no replacement records, and `timeless` no expiry.
        """
        gate = self.gate
        marked = json.dumps(self.policies[policy]).replace("'capi-rollout gate", f"'{policy}: capi-rollout gate")
        gate.apply(self.crds[crd], json.loads(marked))
        options = {"dry_run": "All", "query_params": [("fieldValidation", "Strict")]}
        for status, known in (({"replacements": {}}, crd != "old"), ({"currentSetsExpireAt": THEN}, crd == "new")):
            request = partial(gate.send, "PATCH", gate.status_path, {"status": status}, **options)
            until(request, 200 if known else "unknown field")
        until(gate.probe, f"{policy}: capi-rollout gate")

    def probe(self) -> str | None:
        problem = probe_policy(self.client, read_gate(self.client, self.gate.namespace, "a"))
        return problem.message if problem else None


@pytest.fixture(scope="module")
def installation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installation]:
    folder, old, timeless = map(tmp_path_factory.mktemp, ("api", "old", "timeless"))
    releases = {"old": extracted(old), "timeless": extracted(timeless, WITHOUT_EXPIRY)}
    with private_api(folder) as kubeconfig, closing(Client(connect(str(kubeconfig)))) as client:
        gate = Gate(SimpleNamespace(kubeconfig=kubeconfig), GROUP)
        crds, policies = {"new": gate.crd}, {"new": gate.policy}
        for age, release in releases.items():
            site = release.tree / "rollout.yaml"
            site.write_text(yaml.safe_dump(old_config(gate)))
            release.export(site)
            crds[age], policies[age] = (first_object(release.tree, name) for name in (CRD_FILE, POLICY_FILE))
        gate.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": gate.namespace}})
        gate.install()
        yield Installation(gate, client, crds, policies)


def old_config(gate: Gate) -> Object:
    shared = yaml.safe_load(SITE.read_text())
    infrastructure = shared["clusters"][0]["infrastructure"]
    cluster = {"name": "a", "namespace": gate.namespace, "enforce": True, "infrastructure": infrastructure}
    return {"image": shared["image"], "argo": {"namespace": gate.namespace}, "clusters": [cluster]}


def first_object(tree: Path, name: str) -> Object:
    return next(yaml.safe_load_all((tree / "overlay/management/capi-rollout" / name).read_text()))


@pytest.mark.parametrize(("crd", "policy"), [("old", "old"), ("old", "new"), ("new", "old"), ("timeless", "new")])
def test_check_of_the_installed_gate_reports_a_crd_or_admission_policy_from_an_earlier_release(
    installation: Installation, crd: str, policy: str
) -> None:
    installation.use(crd, policy)
    problem = installation.probe() or ""
    assert [word for word in ("earlier release", "capi-rollout install") if word not in problem] == [], problem
    installation.use("new", "new")
    assert installation.probe() is None


@pytest.mark.parametrize(("crd", "policy"), [("new", "timeless")])
def test_gate_without_an_expiry_is_live_but_proves_no_clock(installation: Installation, crd: str, policy: str) -> None:
    gate, client = installation.gate, installation.client
    for versions, has_clock in (((crd, policy), False), (("new", "new"), True)):
        installation.use(*versions)
        gate.set_status({})
        found = probe_enforcement(client, client, read_gate(client, gate.namespace, "a"))
        assert found.inactive_reason is None
        assert (found.no_expiry_reason is None) == has_clock
