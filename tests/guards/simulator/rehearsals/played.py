"""Cached rehearsals, so that each is simulated once for all tests."""

from functools import cache

from tests.support.simulator.rehearsals import example
from workflows.rehearse.play import rehearse_scenario
from workflows.rehearse.rehearsal import Rehearsal


@cache
def played(name: str, api: str = "v1beta2") -> Rehearsal:
    """Return the cached rehearsal of a scenario in watch mode."""
    return rehearse_scenario(name, api=api, overrides={"enforce": "false"})


@cache
def by_default(name: str) -> Rehearsal:
    """Return the cached result of `rehearse NAME` without flags."""
    return example(name)


@cache
def story(name: str) -> Rehearsal:
    """Return the cached rehearsal of a simulated fault in watch mode, given the fault's name or rule ID.

    Use it for faults that have no regular scenario of the same name.
    """
    return example(name, given={"enforce": "false"})
