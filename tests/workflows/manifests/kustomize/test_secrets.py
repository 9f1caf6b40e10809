"""Build an overlay with secrets using the real kustomize, sops and age, and a fake ksops."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.support.export.encrypted import FILE, SECRET, Encrypted, encrypted
from workflows.site import Site

BUILD = ("build", "--enable-alpha-plugins", "--enable-exec")


@pytest.fixture(scope="module")
def repository(site: Site, tmp_path_factory: pytest.TempPathFactory, tool: Callable[[str], str]) -> Encrypted:
    return encrypted(site, tmp_path_factory.mktemp("secrets"), tool)


@pytest.mark.thorough
def test_repository_contains_the_secret_only_in_encrypted_form(repository: Encrypted) -> None:
    text = (repository.overlay / FILE).read_text()
    assert yaml.safe_load(text)["stringData"]["default.homelab"].startswith("ENC[AES256_GCM,")
    assert "context: homelab" not in text
    files = [path for path in repository.root.rglob("*") if path.is_file()]
    assert [path for path in files if b"context: homelab" in path.read_bytes()] == []


@pytest.mark.thorough
def test_kustomize_build_outputs_the_decrypted_secret(repository: Encrypted, kustomize: str) -> None:
    done = repository.run(kustomize, *BUILD, str(repository.overlay))

    assert (done.returncode, done.stderr) == (0, "")
    built = {document["kind"]: document for document in yaml.safe_load_all(done.stdout)}
    assert set(built) == {"WorkflowTemplate", "Secret"}
    assert built["Secret"] == SECRET


@pytest.mark.deep
def test_build_without_age_key_fails_and_names_the_file(repository: Encrypted, kustomize: str) -> None:
    done = repository.run(kustomize, *BUILD, str(repository.overlay), key=False)

    assert done.returncode != 0
    assert done.stdout == ""
    assert FILE in done.stderr


@pytest.mark.deep
def test_kustomize_build_of_an_overlay_with_encrypted_secrets_fails_without_the_plugin_flags(
    repository: Encrypted, kustomize: str
) -> None:
    done = repository.run(kustomize, "build", str(repository.overlay))

    assert done.returncode != 0
    assert done.stdout == ""
    assert "plugin" in done.stderr


@pytest.mark.deep
def test_kubectl_kustomize_silently_omits_a_secret_that_ksops_would_decrypt(
    repository: Encrypted, tool: Callable[[str], str]
) -> None:
    """kubectl's kustomize has no --enable-exec: it exits with code 0 without a warning, so success proves nothing."""
    done = repository.run(tool("kubectl"), "kustomize", "--enable-alpha-plugins", str(repository.overlay))

    assert (done.returncode, done.stderr) == (0, "")
    assert [document["kind"] for document in yaml.safe_load_all(done.stdout)] == ["WorkflowTemplate"] * 2


def test_committed_example_overlay_has_no_secret_files(site: Site) -> None:
    folder = Path(__file__).parents[4] / "overlay"
    assert site.secrets == ()
    assert [path for path in folder.rglob("*") if "sops" in path.name or "secret" in path.name] == []
