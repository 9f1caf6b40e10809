"""`verify` fails if the config file asks for a gate, and nothing applies one of its objects."""

from pathlib import Path

import pytest
import yaml

from tests.support.checks.config import METAL
from tests.support.verify.trees import CLUSTER, application, flux, report, written
from workflows import export
from workflows.manifests.admission.objects import CRD_FILE, PERMITS_FILE, POLICY_FILE

GATE = "overlay/management/capi-rollout"
TEMPLATES = "overlay/management/argo-workflows"
CONFIG = {
    "image": {"name": "registry.test/guards", "tag": "1"},
    "enforce": True,
    "protect": "strict",
    "clusters": [{"name": "homelab", "infrastructure": METAL}, {"name": "attic", "infrastructure": METAL}],
}


def configure(**keys: object) -> None:
    Path("rollout.yaml").write_text(yaml.safe_dump(CONFIG | keys))


def found(**options: object) -> list[tuple[str, str]]:
    findings = report(Path(), **options).findings
    return [(str(each.severity), Path(each.subject).name) for each in findings if each.rule == "gate"]


def all_files(severity: str) -> set[tuple[str, str]]:
    return {(severity, name) for name in (CRD_FILE, PERMITS_FILE, POLICY_FILE)}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def exported(tmp_path: Path) -> Path:
    configure()
    export("rollout.yaml", tmp_path)
    assert found() == []
    return Path()


@pytest.mark.parametrize(
    "name",
    [CRD_FILE, pytest.param(PERMITS_FILE, marks=pytest.mark.deep), pytest.param(POLICY_FILE, marks=pytest.mark.deep)],
)
def test_unlisted_file_of_the_gate_is_an_error_of_its_kustomization(exported: Path, name: str) -> None:
    kustomization = Path(GATE, "kustomization.yaml")
    kustomization.write_text(kustomization.read_text().replace(f"- {name}\n", ""))
    assert found() == [("error", name)]
    assert found(selected_paths=frozenset({str(kustomization)})) == [("error", name)]


@pytest.mark.deep
@pytest.mark.parametrize("name", [PERMITS_FILE, POLICY_FILE])
def test_each_single_object_of_the_gate_is_needed(exported: Path, name: str) -> None:
    path = Path(GATE, name)
    documents = path.read_text().split("---\n")
    assert len(documents) > 1
    for omitted in documents:
        path.write_text("---\n".join(document for document in documents if document != omitted))
        assert found() == [("error", name)]


def test_permit_in_another_namespace_does_not_count(exported: Path) -> None:
    path = Path(GATE, PERMITS_FILE)
    path.write_text(path.read_text().replace("namespace: default", "namespace: other"))
    assert found() == [("error", PERMITS_FILE)]


def test_gate_that_was_never_exported_is_an_error_only_in_enforce_mode() -> None:
    configure()
    assert set(found()) == all_files("error")
    configure(enforce=False, protect=False)
    assert found() == []


def test_gate_in_excluded_files_is_a_warning(exported: Path) -> None:
    assert set(found(exclude_patterns=("overlay",))) == all_files("warning")


@pytest.mark.parametrize(
    ("appliers", "expected"),
    [
        (application(), set()),  # the orchestrator is installed by hand
        (flux("lab", "lab") + flux("templates", TEMPLATES) + flux("gate", GATE), set()),
        (flux("lab", "lab") + flux("all", "overlay/install"), set()),
        (flux("lab", "lab") + flux("templates", TEMPLATES), all_files("error")),
    ],
    ids=["Argo CD", "Flux", "bundle", "template without gate"],
)
def test_gate_must_be_deployed_if_the_template_is(tmp_path: Path, appliers: str, expected: set[object]) -> None:
    configure(bundle=True)
    export("rollout.yaml", tmp_path)
    written(tmp_path, {"lab/all.yaml": CLUSTER, "by.yaml": appliers})
    assert set(found()) == expected
