"""Tests that the real API server and its webhooks accept the `kustomize build` output in a strict dry run.

The builds themselves, with and without Secrets, need no cluster and are tested in tests/workflows/manifests.
"""

import json
from pathlib import Path

import pytest
import yaml

from tests.support.export.encrypted import encrypted
from tests.system.cluster.support.management import ROOT, Management, Object
from workflows.site import load

pytestmark = pytest.mark.cluster("capi")

OVERLAYS = {
    "homelab": {"ServerClass", "MetalMachineTemplate", "MetalCluster"},
    "capi-rollout": {"Sensor", "EventSource", "RolloutPermit"},
    "argo-workflows": set[str](),
}
"""For each overlay, the kinds that the test cluster may not serve: Sidero's, and others whose CRD
may not be installed.
"""


def taken(management: Management, documents: list[Object]) -> set[str]:
    """Apply the objects of served kinds in a strict server-side dry run, and return the accepted kinds."""
    served = management.kubectl("api-resources", "--no-headers").split()
    known = [document for document in documents if document["kind"] in served]
    arguments = ("apply", "--server-side", "--dry-run=server", "--validate=strict", "-o", "json", "-f", "-")
    answer = json.loads(management.kubectl(*arguments, stdin=yaml.safe_dump_all(known)))
    items = answer.get("items", [answer])
    assert len(items) == len(known)
    return {item["kind"] for item in items}


@pytest.mark.parametrize("overlay", OVERLAYS)
def test_api_server_accepts_each_built_overlay(management: Management, overlay: str) -> None:
    done = management.run("kustomize", "build", str(ROOT / "overlay/management" / overlay))
    assert done.stderr == ""
    documents = list(yaml.safe_load_all(done.stdout))

    kinds = {document["kind"] for document in documents}

    assert kinds - taken(management, documents) <= OVERLAYS[overlay]


def test_api_server_accepts_an_overlay_built_with_an_encrypted_secret(management: Management, tmp_path: Path) -> None:
    def tool(name: str) -> str:
        return management.run("sh", "-c", f"command -v {name}").stdout.strip()

    repository = encrypted(load(ROOT / "tests/support/defaults/rollout.yaml"), tmp_path, tool)
    flags = ("--enable-alpha-plugins", "--enable-exec")
    done = repository.run(tool("kustomize"), "build", *flags, str(repository.overlay))
    assert (done.returncode, done.stderr) == (0, "")

    assert taken(management, list(yaml.safe_load_all(done.stdout))) == {"Secret", "WorkflowTemplate"}
