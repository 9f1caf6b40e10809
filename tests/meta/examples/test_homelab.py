"""The example homelab exports, passes `verify`, and is replaced whole by one commit."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from workflows.cli import app

pytestmark = pytest.mark.thorough

EXAMPLE = Path(__file__).parents[3] / "examples/homelab"


def cli(*arguments: str) -> Result:
    result = CliRunner().invoke(app, arguments)
    assert result.exit_code == 0, result.output
    return result


def export_and_commit() -> None:
    cli("export")
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for command in (["init", "-q"], ["add", "-A"], ["commit", "-qm", "Export"]):
        subprocess.run([*git, *command], check=True)


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(shutil.copytree(EXAMPLE, tmp_path / "homelab"))
    export_and_commit()
    return Path.cwd()


@pytest.mark.usefixtures("repository")
def test_example_passes_verify_without_a_warning() -> None:
    assert "0 errors, 0 warnings" in cli("verify", ".").output


@pytest.mark.deep
def test_new_kubernetes_version_replaces_all_seven_machines(repository: Path) -> None:
    config = repository / "rollout.yaml"
    config.write_text(config.read_text().replace("version: v1.35.4", "version: v1.35.5"))
    export_and_commit()
    (cluster,) = json.loads(cli("plan", "--git", "HEAD~..HEAD", "-o", "json").stdout)["clusters"]
    assert cluster["enforced"]
    assert "7 machines to replace in 5 pools" in cli("plan", "--git", "HEAD~..HEAD").output
