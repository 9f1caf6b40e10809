"""By how many replicas the MachineDeployment controller asks to lower each old MachineSet."""

import pytest

from guards.core.gate.machines.requests import predict_scale_downs
from guards.shared.values import Ready
from tests.support.core import builders
from tests.support.gate.polls import cases, machine_set


def requests(replicas: int, **sets: str) -> dict[str, int]:
    """Each MachineSet has one character per replica: `+` is available, `-` is not, and `.` has no Machine."""
    machines = [
        builders.machine(f"{name}-{number}", machine_set_uid=f"uid-{name}", available_status=Ready(str(state == "+")))
        for name, states in sets.items()
        for number, state in enumerate(states)
        if state != "."
    ]
    own = tuple(machine_set(name, len(states)) for name, states in sets.items())
    pool = builders.pool(builders.WORKERS, replicas=replicas, machine_sets=own)
    found = predict_scale_downs(builders.snapshot(*machines, pools=(pool,)), pool)
    return {uid.removeprefix("uid-"): count for uid, count in found.items()}


REQUESTS = {
    "one machine of a healthy pool": (3, {"old": "+++", "new": ""}, {"old": 1}),
    "the only machine": (1, {"old": "+", "new": ""}, {"old": 1}),
    "every machine of a pool without replicas": (0, {"old": "++", "new": ""}, {"old": 2}),
    "a surplus together with the next machine": (3, {"old": "+++++", "new": ""}, {"old": 3}),
    "nothing while a successor starts": (3, {"old": "++", "new": "-"}, {}),
    "nothing while a successor is missing": (3, {"old": "++", "new": "."}, {}),
    "the next machine once the successor is available": (3, {"old": "++", "new": "+"}, {"old": 1}),
    "the oldest MachineSet first": (3, {"old1": "+", "old2": "++", "new": ""}, {"old1": 1}),
    "a surplus across two MachineSets": (3, {"old1": "+", "old2": "++++", "new": ""}, {"old1": 1, "old2": 2}),
    "a MachineSet that is all down first": (3, {"old1": "++", "old2": "-", "new": ""}, {"old2": 1}),
    "one of several that are all down": (3, {"old": "---", "new": ""}, {"old": 1}),
    "a surplus that is all down": (2, {"old": "---", "new": "+"}, {"old": 3}),
    "a replica without a Machine first": (3, {"old1": "+", "old2": "+.", "new": ""}, {"old2": 1}),
    "an unfilled replica and a spare machine": (3, {"old": "+++.", "new": ""}, {"old": 2}),
    "unfilled replicas, although none is spare": (4, {"old": "++...", "new": ""}, {"old": 2}),
    "an unfilled replica leaves the spare one": (3, {"old1": "+", "old2": "++.", "new": ""}, {"old1": 1, "old2": 1}),
    "an unfilled replica costs no spare machine": (3, {"old1": "++-.", "old2": "++", "new": ""}, {"old1": 3}),
    "a machine that is down uses up the spare one": (3, {"old1": "+", "old2": "++-", "new": ""}, {"old2": 1}),
    "only available machines count as spare": (2, {"old1": "++", "old2": "+--", "new": ""}, {"old1": 1, "old2": 2}),
    "one machine of a degraded MachineSet if nothing else moves": (3, {"old": "+--", "new": ""}, {"old": 1}),
    "only the oldest degraded MachineSet": (5, {"old1": "+", "old2": "+-", "old3": "+-", "new": ""}, {"old2": 1}),
    "nothing while the current MachineSet is degraded too": (3, {"old": "+-", "new": "-"}, {}),
}  # fmt: skip


@pytest.mark.parametrize(("replicas", "sets", "expected"), **cases(REQUESTS))
def test_controller_asks_for(replicas, sets, expected):
    assert requests(replicas, **sets) == expected
