"""Cached rehearsals, so that each is simulated once for all tests."""

from functools import cache

from workflows.rehearse.own import example
from workflows.rehearse.play import rehearse
from workflows.rehearse.rehearsal import Rehearsal


@cache
def played(name: str, api: str = "v1beta2") -> Rehearsal:
    return rehearse(name, api=api)


@cache
def story(name: str) -> Rehearsal:
    """Return the rehearsal of a fault, given its name or rule id. Use it where no regular scenario has that name."""
    return example(name)
