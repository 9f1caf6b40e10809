"""A seeded bug: a small change of the code that a named test must catch."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Bug:
    """A code mutation that must make `test` fail: in `file`, `old` (which occurs exactly once) becomes `new`."""

    name: str
    file: str
    old: str
    new: str
    test: str
