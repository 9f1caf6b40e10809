"""The schema of the status document, and a cluster to show."""

import json
from pathlib import Path

from jsonschema import Draft202012Validator

from guards.simulator import Simulation
from tests.support.status.world import supervised, world

SCHEMA = Draft202012Validator(
    json.loads((Path(__file__).parents[3] / "status.schema.json").read_text(encoding="utf-8"))
)
"""A validator for the published schema of `status -o json`."""


def watched(scenario: str, minutes: float, **arguments: str) -> Simulation:
    simulation = world(scenario)
    supervised(simulation, minutes, **arguments)
    return simulation
