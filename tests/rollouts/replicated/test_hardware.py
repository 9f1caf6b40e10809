"""Faulty hardware must end in a working cluster if the operator types only what is printed.

Debug a seed with `python -m tests.rollouts.replicated SEED`.
"""

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from tests.rollouts.replicated.advice import commands_in
from tests.rollouts.replicated.driver import World, simulate
from tests.rollouts.replicated.model import violations
from tests.rollouts.replicated.model.facts import Defect
from tests.rollouts.replicated.scenario import FIRST_HARDWARE_SEED, HARDWARE_FAULTS, Disturbance, Scenario, draw
from tests.rollouts.replicated.test_worlds import CHECKED, SMALL, assert_no_violation
from workflows.submission.deletion import Deletion

pytestmark = pytest.mark.thorough
AT_REST = replace(
    SMALL, changed=(), workers={"a": 3}, rebuild=60, patient=False, connected=True, slow_hardware=False, has_spare=True,
    settings=replace(CHECKED, poll_interval=60, repair_after=240),
)  # fmt: skip


def at_rest(*kinds: str, **fields) -> Scenario:
    """Return a cluster with nothing to roll out, whose hardware fails in these ways after its first run."""
    return replace(AT_REST, disturbances=tuple(Disturbance(kind, "run-ended", 1, 5) for kind in kinds), **fields)


@pytest.mark.parametrize(
    ("fault", "provider"),
    [
        *((fault, "talos") for fault in HARDWARE_FAULTS),
        ("dead-etcd", "kubeadm"),
        *(pytest.param(fault, "kubeadm", marks=pytest.mark.deep) for fault in HARDWARE_FAULTS if fault != "dead-etcd"),
    ],
)
def test_each_fault_outside_a_rollout_is_fixed_without_an_override(fault: str, provider: str) -> None:
    kinds = (fault, "degraded-machine") if fault == "faulty-successor" else (fault,)
    history = assert_no_violation(at_rest(*kinds, provider=provider)).history
    faulty = {name for state in history.states for name, each in state.machines.items() if each.defect}
    assert len(faulty) == len(kinds)
    assert faulty <= {name for each in history.departures if each.permit or each.go_ahead for name in each.machines}
    assert not any(action.overrides or action.closed for action in history.actions)


def test_worker_whose_host_is_lost_is_retired_by_a_permit_if_there_is_no_spare() -> None:
    world = assert_no_violation(at_rest("host-lost-for-good", has_spare=False, strict=True))
    [departure] = world.history.departures
    assert departure.permit
    assert world.cluster.pool("a").replicas == 2


@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(3, 300))])
def test_random_hardware_faults_end_in_a_working_cluster(seed: int) -> None:
    assert_no_violation(draw(FIRST_HARDWARE_SEED + seed))


def test_model_fails_if_the_command_never_deletes_the_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Deletion, "carry_out", lambda *_: None)
    assert "unfinished" in {each.kind for each in violations(simulate(at_rest("dead-etcd")).history)}


@pytest.mark.parametrize(("name", "is_typed"), [("a-1", True), ("a-2", False)])
def test_operator_gives_the_word_only_where_it_is_true(name: str, is_typed: bool) -> None:
    world = World(at_rest())
    world.recorder.defects["a-1"] = Defect.DISK
    world.recorder.observe()
    [printed] = commands_in(f"held; next: capi-rollout submit --replace {name} --data-exists-elsewhere")
    assert world.operator.typist.conditions_hold(printed) == is_typed


def test_manual_prints_the_command_with_which_the_operator_begins() -> None:
    manual = (Path(__file__).parents[3] / "docs/runbook.md").read_text()
    first = shlex.split(commands_in(manual.partition("\n## Replace one machine\n")[2])[0].command)
    assert first[:5] == ["capi-rollout", "submit", "--cluster", "homelab", "--replace"]
