"""`export` refuses to undo a hand edit of a generated pool, and tells such an edit from a change of the config file."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from tests.support.verify.trees import committed
from workflows import export
from workflows.cli import app
from workflows.exporter import HandWritten
from workflows.exporter.checksums import without_checksums
from workflows.site import Site

pytestmark = pytest.mark.thorough

CONFIG = """\
image: {name: registry.test/guards, tag: "1"}
defaults: {version: v1.35.0, talosVersion: v1.12, machineTemplate: metal}
clusters:
  - name: lab
    overlay: lab
    controlPlane: {name: lab-cp, replicas: 3, strategicPatches: [{file: patch.yaml}]}
    workers:
      - {name: lab-a, replicas: 4}
      - {name: lab-b, replicas: 2}
    infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
"""
SITE, PATCH = Path("rollout.yaml"), Path("patch.yaml")
LAB = Path("overlay/management/lab")
WORKERS, CONTROL_PLANE = LAB / "machine-deployment.yaml", LAB / "talos-control-plane.yaml"
FORMS = ["checksums", "checksums in git", "none", "none in git"]
every_form = pytest.mark.parametrize("overlay", FORMS, indirect=True)


@pytest.fixture(autouse=True)
def overlay(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An export. Earlier releases wrote no checksums."""
    form = getattr(request, "param", "checksums")
    monkeypatch.chdir(tmp_path)
    SITE.write_text(CONFIG)
    PATCH.write_text("machine: {nodeLabels: {rack: hidden-one}}\n")
    export(SITE, ".")
    for path in files():
        if form.startswith("none"):
            path.write_text(without_checksums(path.read_text()))
    if form.endswith("git"):
        committed(tmp_path)


def files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*.yaml")}


def edit(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def run(*flags: str) -> int:
    return CliRunner().invoke(app, ["export", *flags]).exit_code


def refusal(*flags: str) -> str:
    before = files()
    result = CliRunner().invoke(app, ["export", *flags])
    assert result.exit_code == 3
    assert files() == before
    return result.stderr


@pytest.mark.parametrize(
    "overlay",
    ["checksums", *(pytest.param(form, marks=pytest.mark.deep) for form in FORMS if form != "checksums")],
    indirect=True,
)
@pytest.mark.parametrize(
    ("path", "old", "new"),
    [
        (WORKERS, "v1.35.0", "v1.35.1"),
        (CONTROL_PLANE, "hidden-one", "hidden-two"),
        (WORKERS, "  replicas: 2", "<<<<<<< HEAD\n  replicas: ["),
    ],
)
def test_edit_is_refused_and_can_be_dropped(path: Path, old: str, new: str) -> None:
    edit(path, old, new)
    message = refusal()
    assert f"rm {path}" in message
    assert "hidden" not in message
    path.unlink()
    assert run() == 0
    assert old in path.read_text()


@pytest.mark.parametrize("overlay", [form for form in FORMS if form != "none"], indirect=True)
def test_change_of_the_config_or_of_a_patch_is_exported() -> None:
    edit(PATCH, "hidden-one", "hidden-two")
    assert run("--only", "lab-cp") == 0
    edit(SITE, "v1.35.0", "v1.35.1")
    edit(SITE, "lab-b", "lab-c")
    assert run() == 0
    assert run("--check") == 0
    assert "v1.35.0" not in WORKERS.read_text()


@every_form
def test_edit_is_refused_if_the_config_has_changed_too() -> None:
    edit(WORKERS, "  replicas: 2", "  paused: true\n  replicas: 2")
    edit(SITE, "v1.35.0", "v1.35.1")
    assert "spec.paused" in refusal()


@every_form
@pytest.mark.parametrize(
    ("path", "old", "new"),
    [(WORKERS, "replicas: 2", "replicas: 7"), pytest.param(CONTROL_PLANE, "-one", "-2", marks=pytest.mark.deep)],
)
def test_edit_of_a_value_that_the_config_sets_is_refused_after_a_later_change(path: Path, old: str, new: str) -> None:
    edit(path, old, new)
    edit(SITE, 'tag: "1"', 'tag: "2"')
    refusal("--image")
    with pytest.raises(HandWritten):
        export(Site.load(SITE).model_copy(update={"monitoring": True}), ".", image=True)


@pytest.mark.parametrize("overlay", ["none"], indirect=True)
def test_change_that_nothing_tells_from_an_edit_is_exported_once_the_pools_have_checksums() -> None:
    edit(SITE, "v1.35.0", "v1.35.1")
    assert "may have been edited" in refusal()
    SITE.write_text(CONFIG)
    assert run() == 0
    edit(SITE, "v1.35.0", "v1.35.1")
    assert run() == 0


@pytest.mark.parametrize(
    "overlay",
    [
        "checksums",
        pytest.param("checksums in git", marks=pytest.mark.deep),
        "none",
        pytest.param("none in git", marks=pytest.mark.deep),
    ],
    indirect=True,
)
def test_edit_is_kept_once_the_config_says_the_same() -> None:
    edit(WORKERS, "replicas: 2", "replicas: 7")
    edit(SITE, "replicas: 2", "replicas: 7")
    assert run() == 0
    edit(SITE, "replicas: 7", "replicas: 8")
    assert run() == 0


@pytest.mark.parametrize(
    ("bumped", "code", "overlay"),
    [
        ([WORKERS], 3, "checksums in git"),
        ([WORKERS], 3, "none in git"),
        pytest.param([SITE], 0, "checksums in git", marks=pytest.mark.deep),
        ([SITE], 0, "none in git"),
        ([SITE, WORKERS, CONTROL_PLANE], 0, "checksums in git"),
        pytest.param([SITE, WORKERS, CONTROL_PLANE], 0, "none in git", marks=pytest.mark.deep),
    ],
    indirect=["overlay"],
)
def test_committed_bump_is_an_edit_unless_it_includes_the_config(bumped: list[Path], code: int) -> None:
    for path in bumped:
        edit(path, "v1.35.0", "v1.35.1")
    committed(Path())
    SITE.write_text(CONFIG.replace("v1.35.0", "v1.35.2"))
    committed(Path())
    assert run() == code


@pytest.mark.parametrize("overlay", ["checksums in git"], indirect=True)
def test_edit_back_to_the_committed_value_is_an_edit() -> None:
    edit(SITE, "v1.35.0", "v1.35.1")
    assert run() == 0
    edit(WORKERS, "v1.35.1", "v1.35.0")
    refusal()


@pytest.mark.parametrize("flags", [("--check",), ("--diff",), ("--only", "lab-a")])
def test_no_flag_passes_over_an_edit(flags: tuple[str, ...]) -> None:
    edit(WORKERS, "replicas: 2", "replicas: 7")
    assert "lab-b" in refusal(*flags)


def test_pools_can_be_exported_one_by_one() -> None:
    edit(SITE, "v1.35.0", "v1.35.1")
    assert [run("--only", pool) for pool in ("lab-b", "lab-cp", "lab-a")] == [0, 0, 0]
    assert run("--check") == 0


def test_edited_pool_is_not_deleted() -> None:
    edit(WORKERS, "replicas: 2", "replicas: 7")
    edit(SITE, "      - {name: lab-b, replicas: 2}\n", "")
    assert "lab-b" in refusal()


def test_pool_that_was_added_or_removed_by_hand_is_an_edit() -> None:
    text = WORKERS.read_text()
    first, _, second = text.partition("---\n")
    WORKERS.write_text(text + "---\n" + without_checksums(second).replace("lab-b", "lab-c"))
    assert "lab-c" in refusal()
    WORKERS.write_text(first + second[second.index("# Checksum") :])
    assert "lab-b" in refusal()


def reformatted(text: str) -> str:
    header, *comments = (line for line in text.splitlines(keepends=True) if line.startswith("#"))
    return header + yaml.safe_dump_all(yaml.safe_load_all(text), indent=4, explicit_start=True) + "".join(comments)


@pytest.mark.parametrize(
    "save",
    [
        lambda text: "\ufeff" + text.replace("\n", "\r\n"),
        reformatted,
        pytest.param("---\n".__add__, marks=pytest.mark.deep),
    ],
)
def test_format_is_no_edit_and_hides_none(save: Callable[[str], str]) -> None:
    WORKERS.write_bytes(save(WORKERS.read_text()).encode())
    saved = WORKERS.read_bytes()
    edit(SITE, "v1.35.0", "v1.35.1")
    WORKERS.write_bytes(saved.replace(b"replicas: 2", b"replicas: 7"))
    refusal()
    WORKERS.write_bytes(saved)
    assert run("--only", "lab-a") == 0
    assert run() == 0


def test_python_api_refuses_too() -> None:
    edit(WORKERS, "replicas: 2", "replicas: 7")
    with pytest.raises(HandWritten):
        export(Site.load(SITE).model_copy(update={"monitoring": True}), ".")
    assert "replicas: 7" in WORKERS.read_text()
