"""Tests that the previous release's WorkflowTemplate works with the current container image.

A run in progress may get the new image. `recorded/release-before.json` holds the inputs of that template's steps and
the outputs that Argo collects.
"""

import io
import json
import re
from pathlib import Path
from typing import Any

import pytest

from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.flags import read_command
from guards.output.journal import OUTPUTS_FOLDER, Journal
from guards.parameters import Parameters
from guards.simulator.simulation import Simulation
from guards.steps import STEPS, Environment, run_step
from tests.support.kube.workflows import NOW

RECORDED = json.loads(Path(__file__).with_name("recorded").joinpath("release-before.json").read_text())
GIVEN = RECORDED["arguments"] | {"clusterName": "homelab", "tcpGeneration": "7"}
OURS = {"workflow.name": "run", "workflow.namespace": "argo", "workflow.uid": "uid-1"}
TAG = re.compile(r"\{\{(.*?)\}\}")


def sent(verb: str, folder: Path) -> Path:
    """Write the parameter file that Argo builds from a step's inputs, and return its path."""
    values = OURS | {f"workflow.parameters.{name}": value for name, value in GIVEN.items()}
    inputs = RECORDED["steps"][verb]["inputs"]
    rows = [{"name": name, "value": TAG.sub(lambda tag: values[tag[1]], text)} for name, text in inputs.items()]
    path = folder / "script"
    path.write_text(json.dumps(rows))
    return path


def test_recorded_template_of_the_previous_release_contains_all_its_steps() -> None:
    assert list(RECORDED["steps"]) == [verb for verb in STEPS if verb not in ("wait", "conclude")]
    assert all(step["command"] == ["python", "-m", "guards", verb] for verb, step in RECORDED["steps"].items())
    assert all(step["source"] == "{{inputs.parameters}}" for step in RECORDED["steps"].values())


@pytest.mark.parametrize("verb", RECORDED["steps"])
def test_steps_accept_the_inputs_sent_by_the_previous_releases_workflow_template(verb: str, tmp_path: Path) -> None:
    parameters = read_command([verb, str(sent(verb, tmp_path))], {"CAPI_ROLLOUT_NODE_NAME": "w-1"}).parameters

    assert isinstance(parameters, Parameters)
    assert (parameters.cluster_name, parameters.tcp_generation) == ("homelab", "7")
    assert (parameters.workflow_name, parameters.workflow_uid) == ("run", "uid-1")


@pytest.mark.parametrize("verb", RECORDED["steps"])
def test_steps_still_write_every_output_that_the_previous_releases_workflow_template_expects(
    verb: str, tmp_path: Path
) -> None:
    Journal(io.StringIO(), outputs=tmp_path).finish(NOW, Result(Exit.DONE, "done", Decision.ROLL))

    for name, path in RECORDED["steps"][verb]["outputs"].items():
        assert Path(path) == OUTPUTS_FOLDER / name
        assert (tmp_path / name).read_text()


ROLLED: dict[str, Any] = {
    "n": {
        "templateName": "workers",
        "type": "Pod",
        "phase": "Succeeded",
        "outputs": {"parameters": [{"name": "summary", "value": "3 of 3 are up to date"}]},
    }
}


@pytest.mark.thorough
def test_report_step_works_with_the_previous_releases_workflow_template_that_has_no_timeline(tmp_path: Path) -> None:
    assert not any("timeline" in step["outputs"] for step in RECORDED["steps"].values())
    simulation = Simulation()
    simulation.put_workflow("run", "uid-1", nodes=ROLLED)
    parameters = read_command(["report", str(sent("report", tmp_path))], {}).parameters
    assert isinstance(parameters, Parameters)

    ending = run_step(
        "report", Environment(simulation, simulation, Journal(io.StringIO(), outputs=tmp_path)), parameters
    )

    assert ending == Result(Exit.DONE, "3 of 3 are up to date")
