"""Pushing the image to Debian's docker-registry, by digest and for every architecture."""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from ci.image import __main__ as command
from ci.image import build, oci
from tests.support import registry


@pytest.fixture(autouse=True)
def _small(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the base layers with tiny ones that build quickly."""

    def base(architecture: str) -> list[oci.Layer]:
        return [oci.layer_of_files({"etc/machine": architecture.encode()}, tmp_path / f"{architecture}.tar")]

    monkeypatch.setattr(build, "CACHE", tmp_path / "cache")
    monkeypatch.setattr(build, "base", base)
    monkeypatch.setattr(build, "interpreter", lambda: (sys.executable,))


@pytest.fixture
def address(tmp_path: Path, must_have: Callable[[str], Any]) -> Iterator[str]:
    """Yield the address of a local registry."""
    if not registry.is_there():
        must_have("no docker-registry or skopeo")
    with registry.serving(tmp_path) as address:
        yield address


def fetched(address: str, digest: str) -> dict[str, Any]:
    kinds = ", ".join(f"{oci.TYPE}{kind}.v1+json" for kind in ("index", "manifest"))
    request = Request(f"http://{address}/v2/guards/manifests/{digest}", headers={"Accept": kinds})
    with urlopen(request, timeout=60) as answer:
        content = answer.read()
    assert oci.digest(content) == digest
    return dict(json.loads(content))


@pytest.mark.cluster("tools")
def test_two_pushes_of_same_source_have_same_digest(address: str, capsys: pytest.CaptureFixture[str]) -> None:
    reference = f"{address}/guards:0.1.0"
    said = []
    for _ in range(2):
        assert command.main(["--push", reference]) == 0
        said.append(capsys.readouterr().out.strip())
        shutil.rmtree(build.CACHE)
    assert len(set(said)) == 1
    name, _, digest = said[0].partition("@")
    assert name == reference

    manifests = fetched(address, digest)["manifests"]

    assert [each["platform"]["architecture"] for each in manifests] == ["amd64", "arm64"]
    lower = [fetched(address, each["digest"])["layers"] for each in manifests]
    assert lower[0][-1] == lower[1][-1], "the guards are the same for both"
    assert lower[0][0] != lower[1][0]


@pytest.mark.deep
def test_arch_option_builds_single_architecture(capsys: pytest.CaptureFixture[str]) -> None:
    assert command.main(["--arch", "arm64"]) == 0
    archive, digest = capsys.readouterr().out.split()
    listed = subprocess.run(["tar", "tf", archive], capture_output=True, text=True, check=True).stdout.split()
    assert f"blobs/sha256/{digest.removeprefix('sha256:')}" in listed
    assert len(listed) == len({"oci-layout", "index.json", "index", "configuration", "manifest", "Debian", "guards"})


def test_push_without_skopeo_fails_before_building(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", "")
    assert command.main(["--push", "localhost:5000/guards:1"]) == 1
    assert "skopeo is not on PATH" in capsys.readouterr().err
    assert not list(build.CACHE.glob("*.tar"))


def test_error_for_an_unknown_architecture_lists_the_supported_architectures(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with pytest.raises(SystemExit):
        command.main(["--arch", "amd64,riscv64"])
    assert "'riscv64' is not one of amd64, arm64" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("reference", "plain"),
    [
        ("127.0.0.1:5000/guards:1", True),
        ("localhost:5000/guards", True),
        ("[::1]:5000/guards", True),
        ("registry.lan:5000/guards", False),
        ("192.0.2.7:5000/guards", False),
        ("ghcr.io/you/guards:0.1.0", False),
    ],
)
def test_plain_http_is_allowed_only_for_loopback_registries(reference: str, plain: bool) -> None:
    assert command.on_this_machine(reference) is plain
