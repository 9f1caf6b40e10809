"""`verify` fails if only one of the config file and its export has changed, and its advice makes it pass."""

import os
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from typer.testing import CliRunner

from guards import __version__
from tests.support.verify.trees import committed, git, report
from workflows import Site, export
from workflows.cli import app
from workflows.gitops.findings import VerifyFinding
from workflows.yamls.header import GENERATED_HEADER

CONFIG = Path("rollout.yaml")
POOLS = Path("overlay/management/homelab")
WORKERS, CONTROL_PLANE = POOLS / "machine-deployment.yaml", POOLS / "talos-control-plane.yaml"
KUBERNETES = ("v1.36.1", "v1.36.2")
TALOS = ("v1.13.9", "v1.13.10")
SIZE = ("replicas: 4", "replicas: 5")
NEW_POOL = ("    workers:\n", "    workers:\n      - {name: gpu, replicas: 1, machineTemplate: gpu}\n")


@pytest.fixture(scope="module")
def base(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("base")
    shutil.copyfile(repository / CONFIG, folder / CONFIG)
    export(folder / CONFIG, folder)
    return folder


@pytest.fixture(autouse=True)
def _exported_example(base: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(committed(shutil.copytree(base, tmp_path, dirs_exist_ok=True)))


def change(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def found(**options: object) -> list[VerifyFinding]:
    return [each for each in report(Path(), **options).findings if each.rule == "export"]


def severities(**options: object) -> set[str]:
    return {str(each.severity) for each in found(**options)}


def follow_advice() -> None:
    (command,) = {each.next_command for each in found()}
    result = CliRunner().invoke(app, shlex.split(command.rpartition("&&")[2])[1:])
    assert result.exit_code == 0, result.output


@pytest.mark.parametrize(
    "edit",
    [
        KUBERNETES,
        NEW_POOL,
        ('"0.3.0"', '"0.3.1"'),
        pytest.param(TALOS, marks=pytest.mark.deep),
        pytest.param(SIZE, marks=pytest.mark.deep),
    ],
    ids=str,
)
def test_change_of_only_the_config_fails_until_it_is_exported(edit: tuple[str, str]) -> None:
    assert found() == []
    change(CONFIG, *edit)
    assert severities() == severities(base_revision="no-such-commit") == {"error"}
    follow_advice()
    assert found() == []


def test_pool_that_has_left_only_the_config_fails() -> None:
    change(CONFIG, *NEW_POOL)
    export(CONFIG, ".")
    committed(Path())
    change(CONFIG, *reversed(NEW_POOL))
    assert severities() == {"error"}


def test_merged_bump_that_was_never_exported_keeps_failing() -> None:
    change(CONFIG, *KUBERNETES)
    committed(Path())
    assert severities() == {"error"}


@pytest.mark.parametrize("path", [WORKERS, pytest.param(CONTROL_PLANE, marks=pytest.mark.deep)], ids=str)
def test_change_of_only_a_pool_fails_until_the_config_says_the_same(path: Path) -> None:
    change(path, *KUBERNETES)
    committed(Path())
    assert [(str(each.severity), each.place.path) for each in found()] == [("error", str(path))]

    change(CONFIG, *KUBERNETES)
    follow_advice()
    assert found() == []


@pytest.mark.deep
def test_bump_of_the_config_and_of_one_manifest_is_no_export_of_one_pool() -> None:
    change(CONFIG, *KUBERNETES)
    change(CONTROL_PLANE, *KUBERNETES)
    assert severities() == {"error"}
    follow_advice()
    assert found() == []


def test_edited_pool_without_checksums_fails() -> None:
    WORKERS.write_text(WORKERS.read_text().partition("# Checksum")[0])
    assert found() == []
    change(WORKERS, *KUBERNETES)
    assert severities() == {"error"}


@pytest.mark.deep
def test_exporting_one_pool_at_a_time_only_warns() -> None:
    change(CONFIG, *KUBERNETES)
    export(CONFIG, ".", only="homelab-control-plane")
    assert severities() == {"warning"}
    committed(Path())
    Path("notes.yaml").write_text("unrelated: true\n")
    assert severities() == {"warning"}

    change(CONFIG, *SIZE)
    assert severities() == {"error"}
    export(CONFIG, ".", only="homelab-workers")
    assert found() == []


def test_export_of_a_program_fails_only_if_the_config_changes_without_it() -> None:
    site = Site.load(CONFIG)
    (cluster,) = site.clusters
    pools = {
        "control_plane": cluster.control_plane.model_copy(update={"replicas": 5}),
        "workers": (cluster.workers[0].model_copy(update={"replicas": 9}),),
    }
    export(site.model_copy(update={"clusters": (cluster.model_copy(update=pools),)}), ".")
    committed(Path())
    assert severities() == {"warning"}
    change(CONFIG, *KUBERNETES)
    assert severities() == {"error"}


@pytest.mark.deep
def test_formatting_and_windows_line_endings_do_not_count() -> None:
    Path("time.yaml").write_text("machine:\n  time: {bootTimeout: 2m0s}\n")
    change(CONFIG, "    - machine:\n        install:", "    - {file: time.yaml}\n    - machine:\n        install:")
    export(CONFIG, ".")
    WORKERS.write_text("---\n" + WORKERS.read_text().replace("replicas: 4", "replicas:   4  # ours"))
    for path in Path().rglob("*.yaml"):
        path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))
    assert found() == []

    change(WORKERS, *KUBERNETES)
    assert [each.place.path for each in found()] == [str(WORKERS)]


def test_patches_in_your_kustomizations_do_not_count() -> None:
    with (POOLS / "kustomization.yaml").open("a") as file:
        file.write("patches:\n- target: {kind: MachineDeployment}\n")
        file.write("  patch: '[{op: replace, path: /spec/replicas, value: 6}]'\n")
    assert found() == []


def test_files_that_are_excluded_do_not_count() -> None:
    change(CONFIG, *KUBERNETES)
    assert found(exclude_patterns=(str(POOLS),)) == []


TEMPLATES = Path("overlay/management/argo-workflows")
RBAC = Path("overlay/management/capi-rollout/rbac.yaml")
CLUSTER = "  - name: homelab\n"
DIFFERENCES: dict[str, Callable[[], object]] = {
    "window": lambda: change(CONFIG, CLUSTER, f"{CLUSTER}    windows: ['sun 02:00 4h UTC']\n"),
    "approval": lambda: change(CONFIG, CLUSTER, f"{CLUSTER}    approval: {{afterFirstMachine: true}}\n"),
    "trigger": lambda: change(CONFIG, CLUSTER, f"{CLUSTER}    trigger: false\n"),
    "edited file": lambda: change(RBAC, "- patch\n", "- escalate\n"),
    "missing file": RBAC.unlink,
    "leftover file": lambda: RBAC.with_name("old.yaml").write_text(GENERATED_HEADER),
    "file of yours": lambda: WORKERS.write_text(WORKERS.read_text().partition("\n")[2]),
    "image pin": lambda: change(TEMPLATES / "kustomization.yaml", __version__, "9.9.9"),
    "unlisted pool": lambda: change(POOLS / "kustomization.yaml", f"- {WORKERS.name}\n", ""),
    "unquoted value": lambda: change(
        CONFIG, "        install:\n", "        nodeLabels: {cache: off}\n        install:\n"
    ),
}
MAIN_CASES = ["window", "unlisted pool"]


@pytest.mark.parametrize(
    "case",
    [
        *MAIN_CASES,
        *(pytest.param(case, marks=pytest.mark.deep) for case in DIFFERENCES if case not in MAIN_CASES),
    ],
)
def test_fails_wherever_a_check_of_the_export_fails(case: str) -> None:
    DIFFERENCES[case]()
    assert CliRunner().invoke(app, ["export", "--check"]).exit_code != 0
    assert [str(each.severity) for each in found()] == ["error"]
    committed(Path())
    assert [str(each.severity) for each in found()] == ["error"]


def test_names_the_refusal_of_an_export_instead_of_advising_it() -> None:
    DIFFERENCES["unquoted value"]()
    assert "unquoted off" in found()[0].description


def test_with_python_hooks_the_settings_are_compared_and_no_code_runs() -> None:
    hooks = Path("hooks.py")
    hooks.write_text(
        "from hera.workflows import script\n@script()\ndef drain(machine: str) -> None:\n    print(machine)\n"
    )
    change(CONFIG, CLUSTER, f"{CLUSTER}    hooks: {{beforeMachine: [{{name: drain, python: 'hooks.py:drain'}}]}}\n")
    export(CONFIG, ".")
    committed(Path())
    assert found() == []
    assert any("export --check" in note for note in report(Path()).skipped_check_messages)

    hooks.write_text("open('executed', 'w').close()\n" + hooks.read_text())
    assert [(str(each.severity), each.place.path) for each in found()] == [("warning", "hooks.py")]
    DIFFERENCES["window"]()
    assert severities() == {"error"}
    assert not Path("executed").exists()


def test_setting_that_a_program_has_not_exported_fails() -> None:
    def export_with_program() -> None:
        export(Site.load(CONFIG).model_copy(update={"sync_period": "2m"}), ".")

    export_with_program()
    committed(Path())
    assert found() == []
    DIFFERENCES["window"]()
    assert severities() == {"error"}
    export_with_program()
    assert found() == []


@pytest.mark.deep
def test_advice_names_a_config_file_in_another_folder() -> None:
    os.mkdir("metal")
    git(Path(), "mv", "rollout.yaml", "overlay", "metal")
    change("metal" / CONFIG, *KUBERNETES)
    follow_advice()
    assert found() == []


@pytest.mark.parametrize(
    ("folder", "is_noted"), [("overlay", True), pytest.param(str(POOLS), True, marks=pytest.mark.deep), (".", False)]
)
def test_folder_without_the_config_file_says_that_its_pools_were_not_compared(folder: str, is_noted: bool) -> None:
    change(CONFIG, *KUBERNETES)
    result = CliRunner().invoke(app, ["verify", folder])
    assert (result.exit_code == 0, "not compared with rollout.yaml" in result.output) == (is_noted, is_noted)
