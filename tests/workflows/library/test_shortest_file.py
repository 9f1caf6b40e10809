"""`simulate` and `rehearse` give a config with only an image and a cluster's name the gate and its safeguards."""

import json
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

import guards
from workflows import Fault, Site, simulate
from workflows.cli import app

pytestmark = [pytest.mark.thorough, pytest.mark.filterwarnings("error")]

SHORTEST = """\
image: {name: registry.lab.internal/guards, tag: "0.3.0"}
clusters:
  - name: lab
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "rollout.yaml").write_text(SHORTEST)
    return tmp_path / "rollout.yaml"


@pytest.fixture(params=["file", pytest.param("Site", marks=pytest.mark.deep)])
def shortest(request: pytest.FixtureRequest, file: Path) -> Path | Site:
    return file if request.param == "file" else Site.model_validate(yaml.safe_load(SHORTEST))


def rehearsed(*arguments: object) -> dict:
    result = CliRunner().invoke(app, ["rehearse", "--scope", "workers", "-o", "json", *map(str, arguments)])
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)


def safeguards(rehearsal: dict) -> tuple[bool, bool]:
    """Return whether the run had the gate, and whether it compared the workloads."""
    return rehearsal["enforce"], any("[workload]" in line["text"] for line in rehearsal["lines"])


def test_healthy_upgrade_takes_one_machine_at_a_time_and_names_what_it_assumed(shortest: Path | Site) -> None:
    run = simulate(shortest)
    assert (run.outcome, run.most_down) == ("succeeded", 1)
    assert run.pools == ("control-plane",) * 3 + ("lab-workers",) * 3
    assumed = {"precondition localVolumes", "precondition disruptionBudgets", "precondition images", "the node test"}
    assert assumed <= set(run.not_simulated)
    assert any("capi-rollout connect" in step for step in run.not_simulated)


def test_image_that_never_boots_costs_one_machine(shortest: Path | Site) -> None:
    run = simulate(shortest, faults=[Fault.never_boots("lab-cp-1")])
    assert (run.outcome, run.replaced, run.most_down) == ("failed", ("lab-cp-1",), 1)


def test_release_that_breaks_a_daemon_set_costs_one_machine(shortest: Path | Site) -> None:
    run = simulate(shortest, faults=[Fault.broken_daemon_set()])
    assert (run.outcome, run.replaced) == ("held", ("lab-cp-1",))


@pytest.mark.deep
def test_power_loss_gives_no_warning_about_preconditions_which_a_test_cannot_change(file: Path) -> None:
    run = simulate(file, faults=[Fault.power_off("lab-workers-3", at="1m")])
    assert (run.outcome, run.pools) == ("failed", ("control-plane",) * 3)


@pytest.mark.deep
@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("", (True, True)),
        ("preconditions: {workloads: false, nodeTest: false}", (True, False)),
        ("enforce: false", (False, False)),
    ],
)
def test_rehearsal_and_its_snapshot_lack_only_what_the_file_turns_off(
    file: Path, keys: str, expected: tuple[bool, bool]
) -> None:
    file.write_text(SHORTEST + keys)
    snapshot = file.with_name("snapshot.yaml")
    assert safeguards(rehearsed("--site", file, "--save", snapshot)) == expected
    assert safeguards(rehearsed("--snapshot", snapshot)) == expected


@pytest.mark.deep
def test_shortest_snapshot_has_the_safeguards(tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot.yaml"
    snapshot.write_text("{cluster: lab, controlPlane: {name: cp}, workers: [{name: w, replicas: 2}]}")
    assert safeguards(rehearsed("--snapshot", snapshot)) == (True, True)


def test_guards_name_the_safeguards_that_only_a_run_evaluates(file: Path) -> None:
    run = simulate(file, changed=[])
    left_out = guards.wait_until_settled(run.moments[-1].cluster).not_checked
    assert "precondition workloads" in left_out
