"""Tests that `verify` enforces and reports its time, memory and size limits on repositories crafted to exhaust CI.

The tests use smaller limits than production.
"""

import os
import resource
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from guards.shared import yaml_reading as reading
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, application, flux, report, said, written
from tests.workflows.gitops.appliers.test_appliers import set_of
from workflows.cli import app
from workflows.gitops.appliers import applicationset_generators, argocd, discovery
from workflows.gitops.kustomize import generators
from workflows.gitops.kustomize import patches as operations
from workflows.gitops.repository import files
from workflows.terminal import resource_limits
from workflows.terminal.resource_limits import limit_resources

CHART = {"chart/Chart.yaml": "name: lab\n", "chart/templates/x.yaml": "{{ x }}\n"}


def run(folder: Path, monkeypatch: pytest.MonkeyPatch, *arguments: str) -> tuple[int, str]:
    monkeypatch.chdir(folder)
    result = CliRunner().invoke(app, ["verify", ".", *arguments])
    return result.exit_code, result.stderr


def listed(number: int) -> str:
    return f"list: {{elements: [{'{a: b}, ' * number}]}}"


COPIES = "".join(f"    - {{op: copy, from: /spec, path: /spec/a{i}}}\n" for i in range(6))
DOUBLING = f"resources: [all.yaml]\npatches:\n- target: {{kind: Cluster}}\n  patch: |\n{COPIES}"
BRACES = application(more="    directory: {include: '{a,b}{a,b}{a,b}'}\n")
MANY: dict[str, tuple[object, str, int, dict[str, str], str]] = {
    "values": (reading, "MAX_YAML_VALUES", 500, {"x.yaml": f"a: [{'1, ' * 600}]\n"}, "500 values"),
    "values-of-files": (
        reading,
        "MAX_YAML_VALUES",
        500,
        {f"{i}.yaml": f"a: [{'1, ' * 90}]\n" for i in range(9)},
        "500 values",
    ),
    "values-of-aliases": (
        *(reading, "MAX_YAML_VALUES", 500),
        {"x.yaml": f"a: &a [{'1, ' * 50}]\nb: [{'*a, ' * 20}]\n---\na: 1\n"},
        "500 values",
    ),
    "folders": (files, "MAX_FOLDER_DEPTH", 50, {f"{'d/' * 60}x.yaml": "a: 1\n"}, "50 nested folders"),
    "appliers": (
        *(discovery, "MAX_APPLIERS", 20),
        {f"a/{i}.yaml": application(f"a{i}", "path: a") for i in range(30)},
        "20 Applications, Kustomizations and HelmReleases",
    ),
    "copies": (
        operations,
        "MAX_COPIED_VALUES",
        50,
        KUSTOMIZED | {"lab/kustomization.yaml": DOUBLING},
        "50 values that one",
    ),
    "objects": (generators, "MAX_OBJECTS", 3, KUSTOMIZED, "3 objects in one build"),
    "braces": (
        argocd,
        "MAX_GLOB_EXPANSIONS",
        7,
        {"lab/all.yaml": CLUSTER, "by.yaml": BRACES},
        "7 choices in one pattern",
    ),
    "set": (
        applicationset_generators,
        "MAX_APPLICATIONS",
        50,
        {"s.yaml": set_of(listed(60), "path: lab")},
        "50 Applications in one",
    ),
    "matrix": (
        *(applicationset_generators, "MAX_APPLICATIONS", 50),
        {"s.yaml": set_of(f"matrix: {{generators: [{{{listed(40)}}}, {{{listed(40)}}}]}}", "path: lab")},
        "50 Applications in one",
    ),
}


@pytest.mark.parametrize("kind", MANY)
def test_verify_exits_2_if_the_repository_exceeds_a_size_limit(
    kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module, limit, most, tree, text = MANY[kind]
    monkeypatch.setattr(module, limit, most)
    code, said_ = run(written(tmp_path, tree), monkeypatch)
    assert code == 2, said_
    assert f"more than {text}" in said_, said_
    assert "nothing was verified\nNext:" in said_, said_


@pytest.mark.thorough
def test_verify_exits_2_at_its_time_limit(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The time limit uses an alarm signal, so it also interrupts an endless Python loop."""
    written(tmp_path, KUSTOMIZED)
    seen: list[int] = []

    def at_once(seconds: int) -> Any:
        seen.append(seconds)
        return limit_resources(1)

    monkeypatch.setattr("workflows.terminal.resource_limits.limit_resources", at_once)
    monkeypatch.setattr(
        "workflows.gitops.verification.verify_folder", lambda *_: [each for each in iter(int, 1) if each]
    )  # for ever
    code, said_ = run(tmp_path, monkeypatch)
    assert code == 2
    assert seen == [resource_limits.VERIFY_TIMEOUT_SECONDS]
    assert "more than 1 seconds of work" in said_


LARGE = """
import resource
from workflows.terminal import resource_limits as deadline
deadline.MEMORY_LIMIT_MIB = 64
before, held = resource.getrlimit(resource.RLIMIT_DATA), bytes(2**28)
try:
    with deadline.limit_resources(deadline.VERIFY_TIMEOUT_SECONDS):
        print(len(bytes(2**25)))
        bytes(2**27)
except deadline.YamlLimitExceeded as error:
    print(error, resource.getrlimit(resource.RLIMIT_DATA) == before)
"""
"""A script that holds more than the memory limit before the limit is set.

The bytes are never written, so they use no RAM.
"""


@pytest.mark.thorough
@pytest.mark.skipif(not resource_limits.STATM_PATH.exists(), reason="only Linux says how much is used")
def test_verify_sets_its_memory_limit_on_top_of_the_memory_that_the_process_already_uses() -> None:
    printed = subprocess.check_output([sys.executable, "-c", LARGE], text=True, cwd=Path(__file__).parents[3])
    assert printed == f"{2**25}\n64 MiB of memory True\n"


def test_verify_sets_no_memory_limit_on_its_process_while_other_threads_are_running(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("threading.active_count", lambda: 2)
    before = resource.getrlimit(resource.RLIMIT_DATA)
    with limit_resources(resource_limits.VERIFY_TIMEOUT_SECONDS):
        assert resource.getrlimit(resource.RLIMIT_DATA) == before


def test_plan_command_exits_2_if_reading_a_git_commit_exceeds_the_memory_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    def greedy(*_: str) -> None:
        raise MemoryError

    monkeypatch.setattr("workflows.gitops.range_analysis.analyze_git_range", greedy)
    result = CliRunner().invoke(app, ["plan", "--git", "HEAD"])
    assert result.exit_code == 2
    assert "more than 2,048 MiB of memory" in result.stderr


@pytest.mark.parametrize(("old", "new"), [("name: homelab\n", "name: 0x{}\n"), ("version: v1.", "version: v1.{}")])
def test_number_with_5000_digits_gives_findings_without_crashing(old: str, new: str, tmp_path: Path) -> None:
    assert report(written(tmp_path, {"all.yaml": CLUSTER.replace(old, new.format("1" * 5000))})).findings


def test_verify_reports_a_plaintext_secret_without_hanging_on_a_value_that_looks_like_many_ssh_keys(
    tmp_path: Path,
) -> None:
    keys = "ssh-rsa AAAAB x " * 60
    secret = f'apiVersion: v1\nkind: Secret\nmetadata: {{name: s}}\nstringData: {{a: "{keys}\\n!"}}\n'
    assert said(written(tmp_path, {"s.yaml": secret})) == {("plaintext-secret", "error")}


@pytest.mark.thorough
def test_verify_exits_with_code_2_if_patches_nest_an_object_too_deeply(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nested = "{a: " * 150 + "1" + "}" * 150
    patches = "".join(f"    - {{op: add, path: /spec{'/a' * (i * 150)}, value: {nested}}}\n" for i in range(8))
    text = f"resources: [all.yaml]\npatches:\n- target: {{kind: Cluster}}\n  patch: |\n{patches}"
    code, said_ = run(written(tmp_path, KUSTOMIZED | {"lab/kustomization.yaml": text}), monkeypatch)
    assert code == 2
    assert "in each other" in said_


@pytest.mark.deep
def test_verify_gives_at_most_40_duplicate_findings_for_a_base_that_is_included_a_million_times(tmp_path: Path) -> None:
    """Each of 20 levels of kustomizations includes the next in two ways, giving 2**20 paths to the last base."""
    tree = {
        f"{name}{i}/kustomization.yaml": f"resources: [../a{i + 1}, ../b{i + 1}]\n" for i in range(20) for name in "ab"
    }
    tree |= {f"{name}20/kustomization.yaml": "resources: [x.yaml]\n" for name in "ab"}
    tree |= {f"{name}20/x.yaml": f"apiVersion: v1\nkind: X\nmetadata: {{name: {name}}}\n" for name in "ab"}
    found = [each for each in report(written(tmp_path, tree)).findings if "is there already" in each.description]
    assert 0 < len(found) <= 40, "each kustomization says it once"


@pytest.mark.deep
def test_verify_reports_duplicates_instead_of_looping_if_flux_kustomizations_apply_each_other(tmp_path: Path) -> None:
    """Each of 30 Kustomizations applies the folder that contains them all."""
    tree = {f"a/{i}.yaml": flux(f"a{i}", "./a") for i in range(30)} | {"a/lab.yaml": CLUSTER}
    assert said(written(tmp_path, tree)) == {("twice", "error")}


HELM = '#!/bin/sh\nprintf "%s\\n" "$@" > "$0.given"\n'


@pytest.fixture
def helm(tmp_path: Path) -> Path:
    """Return a fake helm that only records its arguments."""
    program = tmp_path / "bin/helm"
    program.parent.mkdir()
    program.write_text(HELM)
    program.chmod(0o755)
    return program


@pytest.mark.parametrize("name", ["--post-renderer=./evil.sh", "-x", "lab"])
def test_release_name_cannot_inject_a_helm_option(name: str, helm: Path, tmp_path: Path) -> None:
    by = {"by.yaml": application(source="path: chart", more=f"    helm: {{releaseName: {name}}}\n")}
    report(written(tmp_path / "tree", CHART | by), helm_path=str(helm))
    given = Path(f"{helm}.given").read_text().splitlines()
    assert given[given.index("--") + 1 :] == [name, f"{tmp_path}/tree/chart"]


@pytest.mark.parametrize(("target", "read"), [("/etc/hostname", False), ("../../outside", False), ("../values", True)])
def test_chart_is_not_rendered_if_it_has_a_symlink_that_points_outside_the_repository(
    target: str, read: bool, helm: Path, tmp_path: Path
) -> None:
    """A chart with an outside symlink is not rendered, because helm follows links and `.Files.Get` could leak the
    target.
    """
    tree = written(tmp_path / "tree", CHART | {"values": "x", "../outside": "x"})
    os.symlink(target, tree / "chart/leak")
    found = [each.description for each in report(tree, helm_path=str(helm)).findings]
    assert Path(f"{helm}.given").exists() is read
    assert any("is a link out of this tree" in each for each in found) is not read


def test_verify_reports_a_chart_that_points_outside_the_repository_through_a_chain_of_two_symlinks(
    helm: Path, tmp_path: Path
) -> None:
    tree = written(tmp_path / "tree", CHART | {"shared/x": "x", "../outside": "x"})
    os.symlink("../shared", tree / "chart/files")
    os.symlink(".", tree / "shared/itself")
    assert report(tree, helm_path=str(helm)).findings == ()
    os.symlink("../../outside", tree / "shared/leak")
    assert "shared/leak is a link out of this tree" in report(tree, helm_path=str(helm)).findings[0].description
