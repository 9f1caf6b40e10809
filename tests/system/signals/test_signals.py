"""Send Unix signals at random moments to a real step process while it reboots or deletes a hung machine.

The process talks to real servers. A moment is a number of requests, counted from the start of the process or from when
the Lease records a remediation action. A failing run prints its seed; `ROLLOUT_TEST_SEED=… python -m pytest
tests/system/signals` starts with that seed.
"""

import os
import random
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from threading import Event

import pytest

from guards.core.lease_state import Action, ActionState, RemediationRecord
from guards.exits import Exit
from tests.support.api.canary import leaks
from tests.support.remediation.bench import UID
from tests.system.signals.stage import NEW, Arrived, Stage

GRACE = 30
"""The seconds that a step's process may take to exit after SIGTERM: Kubernetes' default grace period.

The process needs under a second, or more on an overloaded host.
"""
ENDS = (Exit.DONE, Exit.REFUSED, Exit.TIMED_OUT)
BEFORE_IT_BEGAN = -signal.SIGTERM
"""The return code after SIGTERM during Python's startup. It is 143 in a container, and Argo starts the next pod."""
SEED = int(os.environ.get("ROLLOUT_TEST_SEED") or random.SystemRandom().randrange(1_000_000))
MAX_RUNS = 40
"""The number of randomized runs after which the random-signal test gives up."""
ACTS = 3
"""The minimum number of reboots and deletes that must be sent for each parameter set of the random-signal test.

A single run may send none, because a signal often precedes or prevents the action.
"""
CASES = (
    ("control-plane", False, 2),
    pytest.param("control-plane", False, 5, marks=pytest.mark.deep),
    pytest.param("control-plane", True, 5, marks=pytest.mark.deep),
    pytest.param("workers", True, 5, marks=pytest.mark.deep),
    pytest.param("workers", False, 5, marks=pytest.mark.deep),
)


@pytest.fixture
def stage(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Stage]:
    step, heals = request.param
    with closing(Stage(step, heals, tmp_path)) as made:
        yield made


def last_word(pod: subprocess.Popen[str]) -> str:
    said, _ = pod.communicate(timeout=120)
    assert "Traceback" not in said, said
    assert not leaks(said)
    return said


def terminate(stage: Stage, pod: subprocess.Popen[str]) -> subprocess.Popen[str]:
    """Simulate a pod eviction by sending SIGTERM to the process, then start and return its replacement."""
    pod.send_signal(signal.SIGTERM)
    code = pod.wait(GRACE)
    said = last_word(pod)
    assert code in (*ENDS, Exit.INTERRUPTED, BEFORE_IT_BEGAN), said
    return stage.start()


def kill(stage: Stage, pod: subprocess.Popen[str]) -> subprocess.Popen[str]:
    """Simulate a node's power loss by sending SIGKILL to the process, then start and return its replacement."""
    pod.kill()
    last_word(pod)
    return stage.start()


def freeze(stage: Stage, pod: subprocess.Popen[str]) -> subprocess.Popen[str]:
    """Simulate a frozen virtual machine by stopping the process for minutes of simulated time."""
    pod.send_signal(signal.SIGSTOP)
    Event().wait(0.3)
    pod.send_signal(signal.SIGCONT)
    return pod


def revive(stage: Stage, pod: subprocess.Popen[str]) -> subprocess.Popen[str]:
    """Simulate a lost node whose pod resumes while its replacement pod is running. Return the replacement."""
    pod.send_signal(signal.SIGSTOP)
    successor = stage.start()
    goal = len(stage.management.seen) + 120
    stage.reached(lambda: len(stage.management.seen) > goal, successor)
    pod.send_signal(signal.SIGCONT)
    return successor


def strike(stage: Stage, dice: random.Random, pod: subprocess.Popen[str]) -> subprocess.Popen[str]:
    """Send one random signal at a random moment and return the pod that is active afterwards."""
    what = dice.choice((terminate, kill, freeze, revive))
    if dice.random() < 0.6:  # around a remediation action, where it matters
        stage.reached(lambda: stage.intended, pod)
    goal = len(stage.management.seen) + dice.randrange(1, 12 if stage.intended else 150)
    if not stage.reached(lambda: len(stage.management.seen) >= goal, pod):
        return pod
    Event().wait(dice.random() * 0.02)
    return what(stage, pod)


def play(stage: Stage, seed: int) -> None:
    dice = random.Random(seed)
    pod = stage.start()
    for _ in range(dice.randint(1, 3)):
        pod = strike(stage, dice, pod)
    said = last_word(pod)
    assert pod.returncode in ENDS, said
    for other in stage.pods:
        last_word(other)
    assert stage.violations() == [], said


@pytest.mark.parametrize("stage", [("workers", True)], indirect=True)
@pytest.mark.thorough
def test_safety_checker_of_the_test_suite_reports_each_kind_of_forbidden_reboot(stage: Stage) -> None:
    """Fabricate reboot requests that break each remediation safety invariant, and expect each to be reported."""
    uid = stage.bench.simulation.make_uid("Machine", NEW["workers"])
    act = RemediationRecord(
        Action.REBOOT, NEW["workers"], uid, stage.bench.simulation.now(), UID, "pool", 2, ActionState.INTENDED
    )
    good = Arrived("reboot", uid, f"argo/run/{UID}", (act,))
    other = replace(act, machine_uid="another")
    for rule, books in {
        "action-limit": [good] * 3,
        "once-only": [good, good],
        "acting-scope": [replace(good, uid="another", on_record=(other,))],
        "lease-held": [replace(good, holder="argo/another/run")],
        "recorded-intent": [replace(good, on_record=())],
    }.items():
        stage.acts = books
        assert any(found.startswith(rule) for found in stage.violations()), rule
    stage.acts = [good]
    assert stage.violations() == []


@pytest.mark.thorough
@pytest.mark.parametrize("stage", [("workers", False)], indirect=True)
def test_step_that_receives_no_signal_reboots_a_hung_machine_and_then_deletes_it(stage: Stage) -> None:
    said = last_word(stage.start())
    assert [act.action for act in stage.acts] == ["reboot", "delete"], said
    assert stage.violations() == []


@pytest.mark.thorough
@pytest.mark.parametrize("stage", [("workers", True)], indirect=True)
def test_signals_during_remediation_do_not_repeat_the_action(stage: Stage) -> None:
    """Once the Lease records the reboot, the step's pod is evicted, then killed, then replaced while still alive."""
    on_record, go_on = Event(), Event()

    def hold() -> None:
        if stage.intended and not go_on.is_set():
            on_record.set()
            go_on.wait(30)

    stage.management.before_answer = hold
    pod = stage.start()
    assert on_record.wait(60)
    pod = terminate(stage, pod)
    assert stage.pods[0].returncode == Exit.INTERRUPTED, "and not waited for the answer"
    go_on.set()
    for what in (kill, revive):
        goal = len(stage.management.seen) + 3
        stage.reached(lambda least=goal: len(stage.management.seen) > least, pod)  # type: ignore[misc]
        pod = what(stage, pod)
    said = last_word(pod)
    assert pod.returncode in ENDS, said
    assert [act.action for act in stage.acts] in ([], ["reboot"]), "killed between intent and act it is not repeated"
    assert stage.violations() == [], said


@pytest.mark.thorough
@pytest.mark.parametrize(("step", "heals", "min_runs"), CASES)
def test_signals_at_random_moments_violate_no_safety_invariant(
    step: str, heals: bool, min_runs: int, tmp_path: Path
) -> None:
    acts = 0
    for seed in range(SEED, SEED + MAX_RUNS):
        if seed >= SEED + min_runs and acts >= ACTS:
            return
        print(f"seed {seed}")
        folder = tmp_path / str(seed)
        folder.mkdir()
        with closing(Stage(step, heals, folder)) as stage:
            play(stage, seed)
        acts += len(stage.acts)
    pytest.fail(f"{acts} acts in {MAX_RUNS} runs: too few to prove anything")
