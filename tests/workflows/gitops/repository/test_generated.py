"""A finding in an exported file leads to the config file."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, committed, newer, report, written
from workflows.gitops.range_analysis import analyze_git_range
from workflows.site.migrations import EARLIER_HEADER
from workflows.yamls.header import GENERATED_HEADER

SURGING = CLUSTER.replace("maxSurge: 0", "maxSurge: 1")
HERE = "${EDITOR:-vi} rollout.yaml && capi-rollout export"


@pytest.fixture(autouse=True)
def _in_the_repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def commands(files: dict[str, str]) -> set[str]:
    return {
        each.next_command for each in report(written(Path(), KUSTOMIZED | files)).findings if each.rule == "max-surge"
    }


@pytest.mark.parametrize("header", [GENERATED_HEADER, EARLIER_HEADER])
def test_verify_suggests_editing_the_config_file_instead_of_a_generated_one(header: str) -> None:
    assert commands({"lab/all.yaml": header + SURGING}) == {HERE}


def test_the_nearest_config_file_is_suggested() -> None:
    found = commands({"lab/all.yaml": GENERATED_HEADER + SURGING, "lab/rollout.yaml": "", "rollout.yaml": ""})
    assert found == {"${EDITOR:-vi} lab/rollout.yaml && capi-rollout export --site lab/rollout.yaml"}


def test_a_file_of_your_own_is_still_opened() -> None:
    assert {each.split()[-1] for each in commands({"lab/all.yaml": SURGING, "rollout.yaml": ""})} == {"lab/all.yaml"}


@pytest.mark.deep
def test_plan_suggests_the_config_file_too() -> None:
    committed(written(Path(), KUSTOMIZED | {"lab/all.yaml": GENERATED_HEADER + CLUSTER, "rollout.yaml": ""}))
    written(Path(), newer("cp", text=GENERATED_HEADER + SURGING))
    assert {each.commands for each in analyze_git_range(".", "HEAD").notices if each.rule == "max-surge"} == {(HERE,)}
