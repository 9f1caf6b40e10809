"""Which trials a run starts, and which commands a trial keeps."""

import io
import json
from pathlib import Path

import pytest

from guards.output.journal import Journal
from guards.simulator import Simulation
from guards.steps import Environment, run_preflight
from tests.support.export.hooked import MINE
from tests.support.export.trials import OWN, drill_of, site_with
from tests.support.status.world import parameters


def test_preflight_in_watch_mode_names_no_trial(tmp_path: Path) -> None:
    """Without the file, Argo uses the output's default, which fails the trials."""
    simulation = Simulation(seed=3, cluster="homelab", workers={"homelab-workers": 1})
    given = parameters().model_copy(update={"enforce": False})
    run_preflight(Environment(simulation, simulation, Journal(io.StringIO(), outputs=tmp_path)), given)
    assert (tmp_path / "call").read_text() == ""


@pytest.mark.parametrize("command", [[f"/opt/{OWN}", "/usr/bin/python3"], ["sh", "-c", f"{OWN} && /bin/python"]])
def test_trial_does_not_keep_a_wrapper_of_python(command: list[str], tmp_path: Path) -> None:
    code = f"hook = Script(name='hook', image='own:1', command={command!r}, source='import json')"
    assert OWN not in json.dumps(drill_of(site_with(tmp_path, {"afterMachine": [MINE]}, code)))
