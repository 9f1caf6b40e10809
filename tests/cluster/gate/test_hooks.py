"""The user's hooks around each machine, and a node for each machine, on the real controllers."""

import time

import pytest

from tests.cluster.gate.hooked import AWKWARD, calls, graph, hooks
from tests.cluster.gate.lab import CP, WEB, NewLab, version

pytestmark = pytest.mark.cluster("capi")


def test_hooks_surround_each_machine(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=hooks() | {"soak": "5s"})
    to_unix = time.time() - time.monotonic()
    lab.commit(1, WEB)
    run = lab.submit()
    try:
        lab.finish(run)
    finally:
        print(graph(lab, run))
    assert lab.seen.violations() == []

    first, *middle, last = calls(lab, run)
    assert (first["phase"], last["phase"], last["outcome"]) == ("beforeRollout", "afterRollout", "succeeded")
    assert {each["permitAccess"] for each in (first, *middle, last)} == {403}
    for departure, before, after in zip(lab.seen.departures, middle[::2], middle[1::2], strict=True):
        assert (before["phase"], after["phase"]) == ("beforeMachine", "afterMachine")
        assert before["at"] < departure.at + to_unix < after["at"]
        assert before["machine"] == after["machine"] == departure.machine
        assert (after["old_version"], after["new_version"]) == (version(WEB, 0), version(WEB, 1))
        assert (after["node"], after["addresses"]) == (before["node"], before["addresses"]) != ("", "")
        assert after["successor"] in lab.machines(WEB)
        assert after["prepared"] == f"{departure.machine} {AWKWARD}"
        assert f"✔ {departure.machine}" in graph(lab, run)
