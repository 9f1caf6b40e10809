"""Cached rehearsals, so that each is simulated once for all tests."""

from functools import cache

from tests.support.simulator.rehearsals import example
from workflows.rehearse.play import rehearse_scenario
from workflows.rehearse.rehearsal import Rehearsal


@cache
def played(name: str, api: str = "v1beta2") -> Rehearsal:
    return rehearse_scenario(name, api=api)


@cache
def story(name: str) -> Rehearsal:
    """Return the cached rehearsal of a simulated fault, given the fault's name or rule ID.

    Use it for faults that have no regular scenario of the same name.
    """
    return example(name)
