"""`doctor` compares the Pod Security labels of the runs' namespace with Argo's executor setting."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from ci.cluster.argo import EXECUTOR
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Document, Installation
from tests.workflows.doctor.test_controller_settings import check, configure
from workflows.site import load

pytestmark = pytest.mark.thorough

MET = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}


@pytest.fixture
def cluster() -> Iterator[Installation]:
    installed = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))
    yield installed
    installed.close()


def executor(context: object) -> Document:
    return {"executor": {"securityContext": context}}


def set_label(cluster: Installation, label: str) -> None:
    mode, level = label.split("=")
    cluster.the("Namespace", "argo")["metadata"]["labels"] = {f"pod-security.kubernetes.io/{mode}": level}


@pytest.mark.parametrize(
    ("label", "config", "result", "named"),
    [
        pytest.param("enforce=baseline", {}, "good", "not needed", marks=pytest.mark.deep),
        ("enforce=restricted", {}, "bad", "allowPrivilegeEscalation"),
        pytest.param("warn=restricted", {}, "unknown", "executor.securityContext", marks=pytest.mark.deep),
        pytest.param(
            "enforce=restricted", executor({"allowPrivilegeEscalation": False}), "bad", "ALL", marks=pytest.mark.deep
        ),
        pytest.param(
            "enforce=restricted", executor(MET | {"runAsUser": 0}), "bad", "runAsUser", marks=pytest.mark.deep
        ),
        pytest.param(
            "enforce=restricted",
            executor(MET | {"capabilities": {"drop": ["ALL"], "add": ["KILL"]}}),
            "bad",
            "KILL",
            marks=pytest.mark.deep,
        ),
        pytest.param(
            "enforce=restricted",
            executor(MET | {"seccompProfile": {"type": "Unconfined"}}),
            "bad",
            "seccompProfile",
            marks=pytest.mark.deep,
        ),
        pytest.param(
            "enforce=restricted",
            executor(MET | {"runAsUser": 8737, "runAsNonRoot": True}),
            "good",
            "meets",
            marks=pytest.mark.deep,
        ),
        pytest.param(
            "enforce=restricted",
            {"data": {"executor": yaml.safe_dump({"securityContext": MET})}},
            "good",
            "meets",
            marks=pytest.mark.deep,
        ),
        pytest.param(
            "enforce=restricted",
            {"workflowDefaults": {"spec": {"podSpecPatch": "{}"}}},
            "unknown",
            "podSpecPatch",
            marks=pytest.mark.deep,
        ),
        pytest.param("enforce=restricted", executor("none"), "unknown", "securityContext", marks=pytest.mark.deep),
        pytest.param("enforce=restricted", {"instanceID": "other"}, "unknown", "no Deployment", marks=pytest.mark.deep),
    ],
)
def test_executor_setting_is_judged_by_the_labels_of_the_namespace(
    run: Run, cluster: Installation, folder: Path, label: str, config: Document, result: str, named: str
) -> None:
    set_label(cluster, label)
    configure(cluster, config)
    ((found, seen),) = check(run, cluster, folder, "pod-security")
    assert found == result, seen
    assert named in seen, seen


@pytest.mark.deep
@pytest.mark.parametrize(
    ("label", "restricted", "applied", "results"),
    [
        ("enforce=restricted", False, {}, ["good", "bad"]),
        ("audit=restricted", False, {}, ["good", "unknown"]),
        ("enforce=baseline", False, {}, ["good"]),
        ("enforce=restricted", True, {}, ["good"]),
        ("enforce=restricted", False, {"securityContext": {"runAsNonRoot": True}}, ["good"]),
    ],
)
def test_generated_event_bus_that_runs_as_root_is_reported(
    run: Run, cluster: Installation, folder: Path, label: str, restricted: bool, applied: Document, results: list[str]
) -> None:
    file = folder / "rollout.yaml"
    events = {"eventBus": {"jetstream": {"version": "2.10.29", "restricted": restricted}}}
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"events": events}))
    cluster.the("EventBus", "default")["spec"] = {"jetstream": applied}
    set_label(cluster, label)
    configure(cluster, executor(MET))
    assert [result for result, _ in check(run, cluster, folder, "pod-security")] == results


@pytest.mark.deep
def test_documented_setting_passes_and_is_that_of_the_test_cluster(
    run: Run, cluster: Installation, folder: Path
) -> None:
    page = (ROOT / "docs/compatibility.md").read_text()
    (block,) = re.findall(r"```yaml\n(data:\n  executor:.*?)```", page, re.DOTALL)
    set_label(cluster, "enforce=restricted")
    setting = {key: yaml.safe_load(value) for key, value in yaml.safe_load(block)["data"].items()}
    configure(cluster, setting)
    assert [result for result, _ in check(run, cluster, folder, "pod-security")] == ["good"]
    assert setting == executor(EXECUTOR["securityContext"])
