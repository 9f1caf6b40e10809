"""Fixtures for the tests of hooks in whole rollouts."""

import pytest

from guards.simulator.controllers import community
from guards.simulator.controllers.lifecycle import start_update
from tests.support.hooks.counted import Departure


@pytest.fixture
def count_updates(monkeypatch):
    """Report each in-place update to the oracle of a `Counted` cluster."""

    def counted(lab, machine, template):
        lab.departures.append(Departure(lab.seconds, machine.name, "update"))
        start_update(lab, machine, template)

    monkeypatch.setattr(community, "start_update", counted)
