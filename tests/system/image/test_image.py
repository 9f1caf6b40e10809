"""The step image is content-addressed, and scripts/image and the Containerfile build the same image."""

import re
import shutil
import sys
import tarfile
import tomllib
from collections.abc import Iterable
from itertools import chain
from pathlib import Path

import pytest

from ci.image import build, conda, debian, oci

ROOT = Path(__file__).parents[3]
CONTAINERFILE = (ROOT / "ci/image/Containerfile").read_text()


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a copy of the source tree, set up with a private build cache and a small base layer."""
    monkeypatch.setattr(build, "CACHE", tmp_path / "cache")
    lower = oci.layer_of_files({"etc/os-release": b"Debian"}, tmp_path / "base.tar")
    monkeypatch.setattr(build, "base", lambda _: [lower])
    monkeypatch.setattr(build, "interpreter", lambda: (sys.executable,))
    shutil.copytree(ROOT / "guards", tmp_path / "tree/guards", ignore=shutil.ignore_patterns("__pycache__"))
    return tmp_path / "tree"


@pytest.mark.thorough
def test_editing_guards_source_changes_image_reference_and_manifest(source: Path) -> None:
    before = build.build(source)
    path = source / "guards/core/rollout/rules/budget.py"
    path.write_text(path.read_text() + "# edited\n")
    after = build.build(source)
    assert before.reference != after.reference
    assert before.manifest != after.manifest


@pytest.mark.deep
def test_files_outside_package_and_pycache_do_not_change_image(source: Path) -> None:
    before = build.build(source)
    (source / "README.md").write_text("x")
    (source / "tests").mkdir()
    (source / "tests/test_x.py").write_text("x")
    (source / "guards/__pycache__").mkdir()
    (source / "guards/__pycache__/x.pyc").write_bytes(b"x")
    assert build.build(source) == before


@pytest.mark.deep
def test_rebuild_of_same_source_is_byte_identical(source: Path) -> None:
    first = build.build(source)
    content = first.archive.read_bytes()
    shutil.rmtree(build.CACHE)
    assert build.build(source).archive.read_bytes() == content


def test_layer_digest_does_not_depend_on_umask(tmp_path: Path) -> None:
    digests = set()
    for mode in (0o600, 0o664, 0o2664):
        root = tmp_path / str(mode)
        (root / "usr").mkdir(parents=True)
        (root / "usr/file").write_text("x")
        (root / "usr/file").chmod(mode)
        digests.add(oci.layer_of_folder(root, tmp_path / "layer.tar").digest)
    assert len(digests) == 1


@pytest.mark.deep
def test_pyc_files_refer_to_source_paths_inside_the_image_and_not_to_the_build_directory(source: Path) -> None:
    """The build directory differs on every build, so it must not appear in the bytecode."""
    archive = build.build(source).archive
    with tarfile.open(archive) as image:
        content = b"".join(file.read() for member in image if (file := image.extractfile(member)))
    assert b"/opt/capi-rollout/guards/runner/loop.py" in content
    assert str(build.CACHE).encode() not in content


def test_image_build_fails_if_the_guards_package_has_no_files(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="holds no file"):
        build.package_files(tmp_path)


def test_containerfile_has_the_same_user_env_base_and_paths_as_the_image_build_script() -> None:
    assert f"USER {build.CONFIG['User']}" in CONTAINERFILE
    assert f"WORKDIR {build.CONFIG['WorkingDir']}" in CONTAINERFILE
    variables = re.search(r"^ENV (.*)$", CONTAINERFILE, re.MULTILINE)
    assert variables is not None
    assert set(variables[1].split()) == set(build.CONFIG["Env"]) - {oci.PATH}
    assert f"FROM python:{conda.PYTHON}-slim-{debian.SUITE}" in CONTAINERFILE
    assert f"--target /{build.HOME}" in CONTAINERFILE
    assert f"COPY guards /{build.HOME}/guards" in CONTAINERFILE
    assert f"COPY {build.LOCK.relative_to(ROOT)} " in CONTAINERFILE
    assert "--require-hashes" in CONTAINERFILE
    assert f"rm -r /{build.HOME}/bin /{build.HOME}/*.dist-info/RECORD /{build.HOME}/{build.UNUSED}" in CONTAINERFILE


def test_image_lock_file_pins_its_dependencies_by_hash_and_omits_those_that_only_the_cli_needs() -> None:
    recipe = tomllib.loads((ROOT / "pyproject.toml").read_text())
    step, project = recipe["dependency-groups"]["step"], recipe["project"]
    dependencies = recipe["project"]["dependencies"]
    unmarked = [each.partition(";")[0] for each in dependencies]  # the image has its own Python
    assert step == unmarked[: len(step)], "said twice, for pip cannot take one from the other"
    extras = chain.from_iterable(project["optional-dependencies"].values())
    hooks = recipe["dependency-groups"]["hooks"]
    assert set(hooks) <= set(dependencies)
    base = _names([*step, *hooks])
    laptop = _names([*dependencies, *extras]) - base
    lock = build.LOCK.read_text()
    named = set(re.findall(r"^([a-z0-9.-]+)==", lock, re.MULTILINE))
    assert base | {"kubernetes", "websocket-client"} <= named
    assert not laptop & named
    blocks = re.split(r"^(?=[a-z0-9.-]+==)", lock, flags=re.MULTILINE)[1:]
    assert all("--hash=sha256:" in block for block in blocks)


def _names(requirements: Iterable[str]) -> set[str]:
    return {re.split(r"[^a-z0-9-]", each.lower())[0] for each in requirements}
