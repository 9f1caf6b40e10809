"""The files, values, parameters and steps that docs/migrating.md names are exported."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows import export

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/migrating.md").read_text(encoding="utf-8")
FILES = re.findall(r"(?m)^\| `(\S+\.yaml)` \| (\w+) \| (.*) \|$", PAGE)
PARAMETERS = re.findall(r"(?m)^\| `(\w+)` \| `?(\w+)`? \|", PAGE)
TEMPLATE = "argo-workflows/capi-rollout-workflowtemplate.yaml"


@pytest.fixture(scope="module")
def exported(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("export")
    export(ROOT / "tests/support/defaults/rollout.yaml", root)
    return root / "overlay/management"


@pytest.fixture(scope="module")
def spec(exported: Path) -> Any:
    return yaml.safe_load((exported / TEMPLATE).read_text())["spec"]


@pytest.mark.thorough
def test_each_file_is_exported_with_its_kind_and_values(exported: Path) -> None:
    assert len(FILES) == 6
    for name, kind, values in FILES:
        text = (exported / name).read_text()
        assert yaml.safe_load(text)["kind"] == kind
        assert set(re.findall(r"`(.*?)`", values)) <= {line.strip() for line in text.splitlines()}


@pytest.mark.thorough
def test_each_parameter_is_exported_with_its_default(spec: Any) -> None:
    defaults = {each["name"]: each.get("value", "required") for each in spec["arguments"]["parameters"]}
    assert len(PARAMETERS) == 4
    assert dict(PARAMETERS).items() <= defaults.items()


@pytest.mark.thorough
def test_preflight_comes_first_and_the_workers_last(spec: Any) -> None:
    (entrypoint,) = (each for each in spec["templates"] if each["name"] == spec["entrypoint"])
    assert [group[0]["name"] for group in entrypoint["steps"]][:3] == ["preflight", "control-plane", "workers"]


def test_mutex_is_named_after_the_cluster(spec: Any) -> None:
    (mutex,) = spec["synchronization"]["mutexes"]
    assert mutex["name"] == "{{workflow.parameters.clusterNamespace}}/{{workflow.parameters.clusterName}}"


def test_control_plane_is_the_only_event(exported: Path) -> None:
    source = yaml.safe_load((exported / "capi-rollout/event-source-capi-rollout.yaml").read_text())
    assert list(source["spec"]["resource"]) == ["tcp-upsert"]
