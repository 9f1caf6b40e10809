"""Large clusters are simulated, and oversized files are refused."""

from pathlib import Path

import pytest

from guards.exits import Exit
from guards.simulator import Simulation
from tests.support.cli.fixtures import Run
from workflows import Hook, Site, SiteError, run_hook

pytestmark = pytest.mark.thorough


@pytest.fixture
def huge(folder: Path) -> Path:
    with (folder / "huge.py").open("wb") as file:
        file.truncate(33 * 2**20)
    return folder / "huge.py"


@pytest.mark.deep
def test_large_cluster_is_founded_in_the_past() -> None:
    world = Simulation(workers={"big": 150}, enforce=True)
    assert (
        max(record.created_at for record in [*world.machines(), *world.records_of_kind("RolloutPermit")]) < world.now()
    )


@pytest.mark.parametrize("flags", ["--snapshot", "--site", "--from-cluster --kubeconfig"])
def test_oversized_file_is_refused(run: Run, huge: Path, flags: str) -> None:
    result = run("rehearse", *flags.split(), str(huge))
    assert result.exit_code == Exit.USAGE
    assert "too large" in result.stderr


def test_oversized_hook_file_is_refused(huge: Path) -> None:
    with pytest.raises(SiteError, match="too large"):
        run_hook(Site.load(huge.with_name("rollout.yaml")), "afterMachine", Hook(name="a", python="huge.py:hook"))


def test_deeply_nested_snapshot_is_refused(run: Run, folder: Path) -> None:
    (folder / "deep.yaml").write_text("[" * 100 + "]" * 100)
    assert "nested too deeply" in run("rehearse", "--snapshot", "deep.yaml").stderr


@pytest.mark.deep
def test_rehearsal_of_a_large_cluster_succeeds_and_says_how_to_make_it_quicker(run: Run, folder: Path) -> None:
    workers = "[{name: big, replicas: 141}, {name: small, replicas: 1}]"
    (folder / "prod.yaml").write_text(
        f"{{cluster: prod, controlPlane: {{name: cp}}, workers: {workers}, enforce: true}}"
    )
    result = run("rehearse", "--snapshot", "prod.yaml", "--only", "small")
    assert result.exit_code == 0
    assert "With 145 machines" in result.stderr
