"""Tests that the test suite's replay of watch events detects permit, budget and order violations.

No cluster is needed.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.system.cluster.gate.support.verdict import ETCD_LEAVING, UPDATE_IN_PROGRESS, Event, Object, Verdict


def resource(kind: str, name: str, parent: str, **metadata: object) -> Object:
    kinds = {"cp": "TalosControlPlane", "set": "MachineSet", "workers": "MachineDeployment"}
    labels = {} if parent == "cp" else {"cluster.x-k8s.io/deployment-name": "workers"}
    owners = [{"kind": kinds[parent], "name": parent, "uid": parent}]
    return {
        "kind": kind,
        "metadata": {"name": name, "uid": name, "labels": labels, "ownerReferences": owners, **metadata},
        "spec": {"clusterName": "lab"},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    }


def machine_set(replicas: int, generation: int) -> Object:
    spec = {"clusterName": "lab", "replicas": replicas}
    return resource("MachineSet", "set", "workers", generation=generation) | {"spec": spec}


def gate(*permits: Object, **overrides: Object) -> Object:
    status = {"permits": list(permits), "overrides": overrides}
    return {"kind": "RolloutPermit", "metadata": {"uid": "gate"}, "status": status}


def replay(*changes: Object) -> Verdict:
    """Replay these object changes and return the Verdict.

    The events are passed in reverse to prove that only their resource versions determine the order.
    """
    initial = [machine_set(2, 1), resource("Machine", "c", "cp"), *(resource("Machine", w, "set") for w in "vw")]
    return Verdict(initial, reversed([Event(number, 0, body) for number, body in enumerate(changes)]))


C_LEAVES = resource("Machine", "c", "cp", annotations={ETCD_LEAVING: "true"})
V_LEAVES, W_LEAVES = (resource("Machine", name, "set", deletionTimestamp="now") for name in "vw")
FOR_C, FOR_SET = {"uid": "c"}, {"uid": "set", "generation": 1, "floor": 1}


@pytest.mark.parametrize(
    ("changes", "authorities"),
    [
        ((gate(FOR_C), C_LEAVES), ["permit"]),
        ((C_LEAVES, gate(FOR_C)), [None]),
        ((gate(FOR_SET), C_LEAVES), [None]),
        ((gate(FOR_C | {"revokedAt": "now"}), C_LEAVES), [None]),
        ((gate(**{"Machine/c": {"by": "alice"}}), C_LEAVES), ["override"]),
        ((gate(**{"MachineDeployment/workers": {}}), C_LEAVES, machine_set(1, 2), W_LEAVES), [None, "override"]),
        ((gate(FOR_SET), machine_set(1, 2), gate(), W_LEAVES, V_LEAVES), ["permit", None]),
        ((gate(FOR_SET), machine_set(0, 2), W_LEAVES), [None]),
        ((gate(FOR_SET), machine_set(2, 2), machine_set(1, 3), W_LEAVES), [None]),
    ],
)
def test_each_removal_is_attributed_to_a_permit_an_override_or_neither(
    changes: tuple[Object, ...], authorities: list[str | None]
) -> None:
    assert [each.authority for each in replay(*changes).departures] == authorities


def test_rollout_checker_detects_a_missing_permit_an_exceeded_budget_and_a_wrong_pool_order() -> None:
    assert replay(W_LEAVES, gate(FOR_C), C_LEAVES).violations(order=("cp", "workers")) == [
        "unpermitted: w",
        "budget: 2 machines were down at once",
        "order: workers, cp",
    ]


@pytest.mark.thorough
def test_repeated_events_of_one_in_place_update_count_as_a_single_removal() -> None:
    v_updates, w_updates = (resource("Machine", name, "set", annotations={UPDATE_IN_PROGRESS: ""}) for name in "vw")
    verdict = replay(gate(FOR_SET), machine_set(1, 2), v_updates, v_updates, w_updates)
    assert [(each.machine, each.in_place) for each in verdict.departures] == [("v", True), ("w", True)]
    assert verdict.violations() == ["unpermitted: w", "budget: 2 machines were down at once"]


def test_verdict_continues_with_later_events_and_leaves_the_earlier_one_unchanged() -> None:
    earlier = replay(gate(FOR_SET), machine_set(1, 2))
    for _ in range(2):
        later = earlier.after([Event(3, 0, V_LEAVES), Event(2, 0, W_LEAVES)])
        assert [(each.machine, each.authority) for each in later.departures] == [("w", "permit"), ("v", None)]
        assert (later.revision, later.most_down) == (3, 2)
    assert (earlier.revision, earlier.departures, earlier.most_down) == (1, [], 0)


@pytest.mark.thorough
def test_helper_that_detects_rollout_violations_does_not_import_the_code_under_test() -> None:
    code = "import sys, tests.system.cluster.gate.support.judge; assert not {'guards', 'workflows'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True, cwd=Path(__file__).parents[4])
