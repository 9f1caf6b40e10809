"""`verify` and `plan --git` fail if Argo CD or Flux syncs a cluster's pools, but not its gate."""

from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from guards.core.verdict import Level
from tests.support.checks.config import METAL
from tests.support.verify.trees import CLUSTER, REPOSITORY, application, committed, flux, loaded, newer, report, written
from workflows import export
from workflows.cli import app
from workflows.gitops.range_analysis import analyze_git_range
from workflows.gitops.rules.synced_gate import check_gate_is_synced

pytestmark = pytest.mark.thorough

GATE = "overlay/management/capi-rollout"
TEMPLATES = "overlay/management/argo-workflows"
CONFIG = {
    "image": {"name": "registry.test/guards", "tag": "1"},
    "clusters": [{"name": "homelab", "infrastructure": METAL}],
}
POOLS_APP, POLICY_APP = application(), application("gate", f"path: {GATE}")
GATE_APP = POLICY_APP + application("templates", f"path: {TEMPLATES}")
FLUX_TEMPLATES = flux("templates", TEMPLATES)
FORK = "https://git.example.org/fork.git"
ROOT_APP = application("root", "path: apps")


def application_set(*paths: str) -> str:
    elements = [{"name": Path(path).name, "path": path} for path in paths]
    template = {"metadata": {"name": "{{name}}"}, "spec": {"source": {"repoURL": REPOSITORY, "path": "{{path}}"}}}
    spec = {"generators": [{"list": {"elements": elements}}], "template": template}
    kind = {"apiVersion": "argoproj.io/v1alpha1", "kind": "ApplicationSet"}
    return yaml.safe_dump(kind | {"metadata": {"name": "all", "namespace": "argocd"}, "spec": spec})


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def repository(files: dict[str, str], **keys: object) -> None:
    written(Path(), {"rollout.yaml": yaml.safe_dump(CONFIG | keys), "lab/all.yaml": CLUSTER} | files)
    export("rollout.yaml", ".")


def found() -> list[str]:
    findings = report(Path()).findings
    return [str(each.severity) for each in findings if (each.rule, each.subject) == ("gate", "Cluster default/homelab")]


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, []),
        ({"by.yaml": POOLS_APP}, ["error"]),
        ({"by.yaml": POOLS_APP, "gate.yaml": GATE_APP}, []),
        ({"by.yaml": POOLS_APP + application("gate", f"path: {GATE}", destination="name: other")}, ["error"]),
        ({"by.yaml": POOLS_APP + GATE_APP + application("copy", destination="name: other")}, ["error"]),
        ({"by.yaml": flux("lab", "lab")}, ["error"]),
        ({"by.yaml": flux("lab", "lab") + flux("gate", GATE) + FLUX_TEMPLATES}, []),
        pytest.param({"by.yaml": flux("lab", "lab") + flux("gate", GATE)}, ["error"], marks=pytest.mark.deep),
        ({"by.yaml": POOLS_APP + POLICY_APP}, ["error"]),
        ({"by.yaml": POOLS_APP + GATE_APP.replace(REPOSITORY, FORK)}, ["error"]),
        ({"by.yaml": (POOLS_APP + GATE_APP).replace(REPOSITORY, FORK)}, []),
        ({"by.yaml": flux("lab", "lab") + flux("gate", GATE, ", suspend: true")}, ["error"]),
        (
            {"by.yaml": flux("lab", "lab", ", suspend: true") + flux("gate", GATE, ", suspend: true") + FLUX_TEMPLATES},
            [],
        ),
        pytest.param({"by.yaml": application_set("lab")}, ["error"], marks=pytest.mark.deep),
        pytest.param({"by.yaml": application_set("lab", GATE, TEMPLATES)}, [], marks=pytest.mark.deep),
        ({"root.yaml": ROOT_APP, "apps/all.yaml": POOLS_APP}, ["error"]),
        pytest.param({"root.yaml": ROOT_APP, "apps/all.yaml": POOLS_APP + GATE_APP}, [], marks=pytest.mark.deep),
        ({"root.yaml": ROOT_APP, "apps/all.yaml": POOLS_APP, "gate/apps.yaml": GATE_APP}, []),
        (
            {
                "a/root.yaml": ROOT_APP,
                "apps/all.yaml": POOLS_APP,
                "b/root.yaml": application("tools", "path: tools"),
                "tools/all.yaml": GATE_APP,
            },
            ["warning"],  # the two roots may be in one cluster
        ),
    ],
)
def test_gate_must_be_synced_to_each_destination_of_the_pools(files: dict[str, str], expected: list[str]) -> None:
    repository(files)
    assert found() == expected


@pytest.mark.parametrize(("remotes", "expected"), [([REPOSITORY], ["error"]), ([REPOSITORY, FORK], [])])
def test_gate_may_be_synced_from_any_remote_of_the_repository(remotes: list[str], expected: list[str]) -> None:
    repository({"by.yaml": POOLS_APP + GATE_APP.replace(REPOSITORY, FORK)})
    findings = check_gate_is_synced(loaded(Path.cwd(), {}, remotes))
    assert [str(each.severity) for each in findings] == expected


@pytest.mark.parametrize("keys", [{"bundle": True}, {"enforce": False}])
def test_bundle_and_watch_mode_are_exempt(keys: dict[str, object]) -> None:
    repository({"by.yaml": POOLS_APP}, **keys)
    assert found() == []


@pytest.mark.parametrize(
    "kind",
    ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding", "RolloutPermit", "CustomResourceDefinition"],
)
def test_each_part_of_the_gate_must_be_synced(kind: str) -> None:
    repository({"by.yaml": POOLS_APP + GATE_APP})
    for path in Path(GATE).glob("gate-*.yaml"):
        path.write_text(
            yaml.safe_dump_all(each for each in yaml.safe_load_all(path.read_text()) if each["kind"] != kind)
        )
    assert found() == ["error"]


@pytest.mark.parametrize(
    ("before", "change"), [(POOLS_APP, newer("cp")), (POOLS_APP + GATE_APP, {"by.yaml": POOLS_APP})]
)
def test_plan_fails_for_a_rollout_without_the_gate_and_for_its_removal(before: str, change: dict[str, str]) -> None:
    repository({"by.yaml": before})
    committed(written(committed(Path()), change))
    result = CliRunner().invoke(app, ["plan", "--git", "HEAD~1.."])
    assert result.exit_code == 3
    assert "nothing in git syncs its gate" in " ".join(result.output.split())


def test_commit_whose_config_has_no_enforce_and_whose_overlay_has_no_gate_is_not_counted_as_gated() -> None:
    """Such a commit was exported when watch mode was the default."""
    repository({"by.yaml": POOLS_APP + GATE_APP}, enforce=False)
    committed(written(Path(), {"rollout.yaml": yaml.safe_dump(CONFIG)}))
    repository(newer("cp"))
    committed(Path())
    analysis = analyze_git_range(".", "HEAD~1..")
    assert analysis.rollouts_by_cluster
    assert not analysis.worker_order_by_gated_cluster
    assert [notice.level for notice in analysis.notices if notice.rule == "gate"] == [Level.ERROR, Level.INFO]
