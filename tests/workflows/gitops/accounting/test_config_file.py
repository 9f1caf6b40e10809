"""A change of rollout.yaml counts only once it is exported, and `plan --git` says when it was not."""

import shutil
import sys
from pathlib import Path

import pytest

from guards.checks.expression import CelMissing
from tests.support.cli.fixtures import ROOT
from tests.support.plan.removals import outputs
from tests.support.verify.trees import committed, written
from workflows.exporter import export
from workflows.gitops.range_analysis import analyze_git_range
from workflows.plan.document import Commits, of_files

pytestmark = pytest.mark.thorough

PATCH = '- machine:\n              sysctls:\n                vm.nr_hugepages: "1024"'
CONFIG = (ROOT / "tests/support/defaults/rollout.yaml").read_text().replace(PATCH, "- file: patches/pages.yaml")
FILES = {"rollout.yaml": CONFIG, "patches/pages.yaml": "machine: {sysctls: {vm.nr_hugepages: '1024'}}\n"}
EDITS = {
    "version": ("rollout.yaml", "version: v1.36.1", "version: v1.36.2"),
    "size": ("rollout.yaml", "replicas: 4", "replicas: 3"),
    "name": ("rollout.yaml", "- name: homelab-workers", "- name: general"),
    "template": ("rollout.yaml", "machineTemplate: homelab-workers", "machineTemplate: homelab-control-plane"),
    "patch": ("rollout.yaml", "v1.13.9", "v1.13.8"),
    "patch file": ("patches/pages.yaml", "1024", "2048"),
}
ONE_FOR_EACH_FILE = ["version", "patch file"]


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = written(tmp_path_factory.mktemp("base"), FILES)
    export(folder / "rollout.yaml", folder)
    return folder


@pytest.fixture
def folder(base: Path, tmp_path: Path) -> Path:
    return committed(shutil.copytree(base, tmp_path, dirs_exist_ok=True))


def planned(folder: Path, path: str, old: str, new: str, *, exported: bool = False) -> Commits:
    text = (folder / path).read_text()
    assert old in text
    written(folder, {path: text.replace(old, new)})
    if exported:
        export(folder / "rollout.yaml", folder)
    return of_files(analyze_git_range(str(folder), "HEAD"))


@pytest.mark.parametrize(
    "case",
    [
        *ONE_FOR_EACH_FILE,
        *(pytest.param(case, marks=pytest.mark.deep) for case in EDITS if case not in ONE_FOR_EACH_FILE),
    ],
)
def test_setting_of_machines_is_rejected_until_it_is_exported(case: str, folder: Path) -> None:
    found = planned(folder, *EDITS[case])
    assert (found.unread, [each.status for each in found.files]) == ((), ["understood"])
    assert outputs(found)[0].startswith("HEAD: not feasible, although no machine is replaced\n")
    assert [(each.rule, each.commands[0].split()[1]) for each in found.insights] == [("export", "export")]
    export(folder / "rollout.yaml", folder)
    found = of_files(analyze_git_range(str(folder), "HEAD"))
    assert (len(found.clusters), found.unread, {each.status for each in found.files}) == (1, (), {"understood"})


@pytest.mark.parametrize(
    "case",
    [
        *ONE_FOR_EACH_FILE,
        *(pytest.param(case, marks=pytest.mark.deep) for case in EDITS if case not in ONE_FOR_EACH_FILE),
    ],
)
def test_unexported_edit_is_unread_if_the_config_has_another_name(case: str, folder: Path) -> None:
    (folder / "rollout.yaml").rename(folder / "site.yaml")
    path, old, new = EDITS[case]
    found = planned(committed(folder), path.replace("rollout", "site"), old, new)
    assert (found.unread, [each.status for each in found.files]) == ((f"{folder}/site.yaml",), ["unread"])
    assert [(each.rule, each.commands[0].split()[1]) for each in found.insights] == [("unread", "export")]


@pytest.mark.deep
@pytest.mark.parametrize(
    "case",
    [
        "version",
        "size",
        "name",
        "template",
        "patch",
        "setting of runs",
    ],
)
def test_error_cites_the_edited_line(case: str, folder: Path) -> None:
    path, old, new = EDITS.get(case, ("rollout.yaml", "monitoring: false", "monitoring: true"))
    line = CONFIG[: CONFIG.index(old)].count("\n") + 1
    (error,) = planned(folder, path, old, new).insights
    assert f"rollout.yaml:{line} " in error.cause


@pytest.mark.deep
def test_error_names_a_pool_that_is_new_or_removed(folder: Path) -> None:
    pool = "      - name: homelab-workers\n"
    both = "      - {name: gpu, replicas: 1, machineTemplate: homelab-workers}\n" + pool
    assert "gpu would be added" in planned(folder, "rollout.yaml", pool, both).insights[0].cause
    export(folder / "rollout.yaml", folder)
    assert "gpu would lose" in planned(committed(folder), "rollout.yaml", both, pool).insights[0].cause


def test_export_of_one_setting_does_not_cover_a_later_edit(folder: Path) -> None:
    assert planned(folder, "rollout.yaml", "replicas: 4", "replicas: 5", exported=True).exit == 0
    assert [(each.rule, each.level) for each in planned(folder, *EDITS["version"]).insights] == [("export", "error")]


@pytest.mark.deep
@pytest.mark.parametrize(("exported", "rules"), [(False, ["export"]), (True, [])])
def test_setting_of_runs_replaces_no_machine(exported: bool, rules: list[str], folder: Path) -> None:
    found = planned(folder, "rollout.yaml", "monitoring: false", "monitoring: true", exported=exported)
    assert (found.unread, found.clusters, [each.rule for each in found.insights]) == ((), (), rules)


def test_range_that_removes_or_installs_the_gate_says_so(folder: Path) -> None:
    removed = planned(folder, "rollout.yaml", "enforce: true", "enforce: false", exported=True)
    assert removed.unread == ("the gate of homelab",)
    installed = planned(committed(folder), "rollout.yaml", "enforce: false", "enforce: true", exported=True)
    assert (installed.unread, [each.rule for each in installed.insights]) == ((), ["gate"])


BREAKING_EDITS = {
    "imgae: unknown key": ("rollout.yaml", "\nimage:", "\nimgae:"),
    "not YAML": ("rollout.yaml", "enforce: true", "enforce: [true"),
    "expected a mapping": ("rollout.yaml", CONFIG, "some words"),
    "0 documents": ("rollout.yaml", CONFIG, ""),
    "the patch is empty": ("patches/pages.yaml", FILES["patches/pages.yaml"], ""),
}


@pytest.mark.parametrize("cause", BREAKING_EDITS)
def test_config_that_does_not_load_is_unread(cause: str, folder: Path) -> None:
    plan = planned(folder, *BREAKING_EDITS[cause])
    assert plan.unread == (f"{folder}/rollout.yaml",)
    assert [file.status for file in plan.files] == ["unread"]
    (insight,) = plan.insights
    assert cause in insight.cause

    # A range of commits is judged by its own files, whatever is on the disk.
    written(committed(folder), FILES)
    assert cause in analyze_git_range(str(folder), "HEAD~..HEAD").notices[0].cause


@pytest.mark.deep
def test_without_cel_an_exported_invalid_expression_gets_a_warning(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "cel_expr_python", None)
    checks = "checks: [{name: a, objects: {apiVersion: v1, kind: Pod, resource: pods, expression: 'b = '}}]"
    found = planned(folder, "rollout.yaml", "\nclusters:", f"\n{checks}\nclusters:", exported=True)
    assert [(each.rule, each.level) for each in found.insights if CelMissing.COMMAND in each.commands] == [
        ("unread", "warning")
    ]
