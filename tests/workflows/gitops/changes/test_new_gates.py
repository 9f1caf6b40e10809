"""`verify` and `plan --git` fail if one range adds the gate and replaces machines, and pass either half alone."""

import json
from pathlib import Path

import pytest
import yaml

from guards.core.verdict import Level
from tests.support.checks.config import METAL
from tests.support.cli.fixtures import ROOT
from tests.support.verify.topology import item
from tests.support.verify.trees import CLUSTER, application, committed, flux, newer, report, written
from workflows import export
from workflows.gitops.range_analysis import analyze_git_range

pytestmark = pytest.mark.thorough

GATE, TEMPLATES = "overlay/management/capi-rollout", "overlay/management/argo-workflows"
TOOLS = {
    "Argo CD": (application(), application("gate", f"path: {GATE}") + application("templates", f"path: {TEMPLATES}")),
    "Flux": (flux("lab", "lab"), flux("gate", GATE) + flux("templates", TEMPLATES)),
    "kubectl": ("", ""),
    "bundle": (application(), ""),
}
"""What syncs the pools, and what syncs the gate."""


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def begin(tool: str = "Argo CD", cluster: str = CLUSTER) -> None:
    committed(written(Path(), {"lab/all.yaml": cluster, "pools.yaml": TOOLS[tool][0]}))


def configure(cluster: dict[str, object] | None = None, **keys: object) -> None:
    clusters = [{"name": "homelab", "infrastructure": METAL} | (cluster or {})]
    config = {"image": {"name": "registry.test/guards", "tag": "1"}, "clusters": clusters} | keys
    written(Path(), {"rollout.yaml": yaml.safe_dump(config)})
    export("rollout.yaml", ".")


def install(tool: str = "Argo CD", cluster: dict[str, object] | None = None, **keys: object) -> None:
    configure(cluster, bundle=tool == "bundle", **keys)
    written(Path(), {"gate.yaml": TOOLS[tool][1]})


def refused() -> list[str]:
    """Return the objects for which `verify` has an error of the gate. `plan --git` must have as many."""
    findings = report(Path()).findings
    errors = [each.object_name for each in findings if (each.rule, each.severity) == ("gate", "error")]
    notices = analyze_git_range(".", "HEAD").notices
    assert len([each for each in notices if (each.rule, each.level) == ("gate", Level.ERROR)]) == len(errors)
    return errors


@pytest.mark.parametrize(
    "tool",
    [
        "Argo CD",
        "bundle",
        pytest.param("Flux", marks=pytest.mark.deep),
        pytest.param("kubectl", marks=pytest.mark.deep),
    ],
)
def test_gate_must_arrive_before_an_upgrade(tool: str) -> None:
    begin(tool)
    install(tool)
    assert refused() == []
    written(Path(), newer("cp"))
    assert refused() == ["homelab-cp"]

    committed(written(Path(), {"lab/all.yaml": CLUSTER}))
    written(Path(), newer("cp"))
    assert refused() == []


def test_gate_that_was_exported_earlier_counts_only_once_it_is_synced() -> None:
    configure()
    begin()
    written(Path(), {"gate.yaml": TOOLS["Argo CD"][1]} | newer("cp"))
    assert refused() == ["homelab-cp"]


def test_end_of_watch_mode_adds_the_gate() -> None:
    install("kubectl", enforce=False)
    begin("kubectl")
    install("kubectl")
    written(Path(), newer("workers", "v1.36.0"))
    assert refused() == ["homelab-workers"]


@pytest.mark.parametrize("keys", [{"enforce": False}, {"cluster": {"exempt": {"controlPlane": True}}}], ids=str)
def test_pool_that_gets_no_gate_may_change(keys: dict) -> None:
    begin("kubectl")
    install("kubectl", **keys)
    written(Path(), newer("cp"))
    assert refused() == []


def test_new_cluster_may_arrive_with_its_gate() -> None:
    committed(written(Path(), {"README.md": "Lab"}))
    written(Path(), {"lab/all.yaml": CLUSTER})
    install("kubectl")
    assert refused() == []


def test_upgrade_of_a_topology_counts_too() -> None:
    def cluster(version: str) -> str:
        topology = {"classRef": {"name": "c"}, "version": version, "controlPlane": {"replicas": 3}}
        return item("cluster.x-k8s.io/v1beta2", "Cluster", "homelab", json.dumps({"topology": topology}))

    begin("kubectl", cluster("v1.36.1"))
    install("kubectl")
    assert refused() == []
    written(Path(), {"lab/all.yaml": cluster("v1.36.2")})
    assert refused() == ["homelab"]


@pytest.mark.parametrize("is_exported", [True, False])
def test_new_config_file_is_rejected_only_if_its_pools_are_not_exported(is_exported: bool) -> None:
    config = (ROOT / "rollout.yaml").read_text()
    written(Path(), {"rollout.yaml": config})
    export("rollout.yaml", ".")
    Path("rollout.yaml").unlink()
    Path("overlay/management/argo-cd").rename("argo-cd")
    committed(Path())

    Path("argo-cd").rename("overlay/management/argo-cd")
    written(Path(), {"rollout.yaml": config if is_exported else config.replace("v1.36.1", "v1.36.2")})
    analysis = analyze_git_range(".", "HEAD")
    assert [each.level for each in analysis.notices if each.rule == "export"] == ([] if is_exported else [Level.ERROR])
    doubts = [name for names in analysis.unevaluated_by_cluster.values() for name in names]
    assert "rollout.yaml" not in doubts
    assert not [name for name in doubts if name.startswith("Component")]
