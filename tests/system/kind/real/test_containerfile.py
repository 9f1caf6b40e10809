"""`docker build` produces the same image as scripts/image, apart from the Debian base."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest

from ci.cluster.kind.docker import shows
from ci.image import build, debian, oci

pytestmark = pytest.mark.kind


@pytest.fixture(scope="module")
def image(engine: None, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Build the image from a source tree with stale bytecode of another Python version, and return its ID."""
    tree = tmp_path_factory.mktemp("tree")
    for folder in ("guards", "ci/image"):
        shutil.copytree(build.ROOT / folder, tree / folder)
    shutil.copy(build.ROOT / ".dockerignore", tree)
    (tree / "guards/__pycache__").mkdir(exist_ok=True)
    (tree / "guards/__pycache__/gone.cpython-313.pyc").touch()
    return shows("docker", "build", "--quiet", "--file", str(tree / "ci/image/Containerfile"), str(tree)).strip()


def content(archive: Path) -> dict[str, str]:
    """Return the digest of each library and guards file in the archive, bytecode included, by path."""
    with tarfile.open(archive) as tar:
        ours = (each for each in tar if each.isfile() and each.name.startswith(build.HOME))
        return {each.name: oci.digest(tar.extractfile(each).read()) for each in ours}


def test_docker_build_produces_the_same_library_and_guards_files_as_the_build_script(
    image: str, tmp_path: Path
) -> None:
    shows("docker", "export", "--output", str(tmp_path / "docker.tar"), shows("docker", "create", image).strip())
    wanted = content(build.library_layer(debian.HOST).path) | content(build.package(build.ROOT, tmp_path).path)
    different = sorted({path for path, _ in content(tmp_path / "docker.tar").items() ^ wanted.items()})
    print(f"{len(wanted)} files, {len(different)} different")
    assert f"{build.HOME}/guards/__main__.py" in wanted
    assert different == []


def test_image_from_docker_build_runs_and_has_the_same_config_as_the_one_from_the_build_script(image: str) -> None:
    config = json.loads(shows("docker", "inspect", "--format", "{{json .Config}}", image))
    config["Env"] = [each for each in config["Env"] if not each.startswith("PIP_")]  # set by the stand-in base image
    assert {key: config[key] for key in build.CONFIG} == build.CONFIG
    assert "preflight" in shows("docker", "run", "--rm", "--read-only", image)
