"""Tests that the test cluster finds the source of a Go module, which it also needs in a network without a way out."""

import os
import subprocess
from pathlib import Path
from zipfile import ZipFile

import pytest

from ci.cluster.render import module_folder
from ci.cluster.settings import ClusterError

pytestmark = pytest.mark.cluster("tools")
MODULE, VERSION = "example.org/operator", "v1.0.0"


@pytest.fixture(autouse=True)
def proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Serve one module from a folder, with an empty module cache and a checksum database that does not answer."""
    folder = tmp_path / "proxy" / MODULE / "@v"
    folder.mkdir(parents=True)
    (folder / f"{VERSION}.info").write_text(f'{{"Version": "{VERSION}"}}')
    (folder / f"{VERSION}.mod").write_text(f"module {MODULE}\n")
    with ZipFile(folder / f"{VERSION}.zip", "w") as archive:
        archive.writestr(f"{MODULE}@{VERSION}/release.yaml", "kind: List")
    monkeypatch.setenv("GOPROXY", (tmp_path / "proxy").as_uri())
    monkeypatch.setenv("GOSUMDB", f"sum.golang.org {(tmp_path / 'no-database').as_uri()}")
    monkeypatch.setenv("GOPATH", str(tmp_path / "go"))
    monkeypatch.setenv("GOMODCACHE", str(tmp_path / "go/pkg/mod"))
    monkeypatch.setenv("GOFLAGS", "-modcacherw")


def test_module_that_a_build_has_cached_needs_no_checksum_database() -> None:
    command = ["go", "mod", "download", f"{MODULE}@{VERSION}"]
    subprocess.run(command, cwd="/", env=os.environ | {"GOSUMDB": "off"}, check=True)
    assert Path(module_folder(MODULE, VERSION), "release.yaml").read_text() == "kind: List"


def test_download_is_still_verified_against_the_checksum_database() -> None:
    with pytest.raises(ClusterError, match="verifying"):
        module_folder(MODULE, VERSION)
