"""Only a boot that began after the reboot request confirms a reboot. A changed clock does not."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, ActionState, RemediationRecord
from guards.core.observations import PollStreak
from guards.core.poll import Poll
from guards.core.remediation.proof import determine_action_state
from guards.core.run_state import RunState
from guards.simulator import faults
from guards.simulator.records import RebootFault
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.core.builders import NOON, after, down, machine, make_run_state, parameters, snapshot
from tests.support.remediation.bench import Bench, hang_at_birth, node_registered_condition

STUCK = down("w-1", addresses=("10.0.0.1",))
BEFORE = after(-3 * 86_400)
"""The machine's real boot time, three days before the reboot request at noon."""
STEPS = [sign * size for size in (1, 2, 29, 31, 61, 3_600, 86_400, 3 * 86_400, 40 * 86_400) for sign in (1, -1)]


def act(**changes: object) -> RemediationRecord:
    base = RemediationRecord(
        Action.REBOOT, "w-1", STUCK.uid, NOON, "run", "uid-workers", 1, ActionState.SENT, int(BEFORE.timestamp())
    )
    return replace(base, **changes)  # type: ignore[arg-type]


def proof(seconds: float, booted: datetime, *, clock: float = 0, done: RemediationRecord | None = None) -> ActionState:
    """Return the state of a reboot `seconds` after its request, for a machine that booted at `booted` and whose clock
    is off by `clock` seconds.
    """
    at = after(seconds)
    shown = int((booted + timedelta(seconds=clock)).timestamp())
    told = TalosAnswer("10.0.0.1", "node-w-1", "v1.12.4", shown, at - booted, "running")
    poll = snapshot(STUCK, machine("w-2"), machine("w-3"), at=at)
    run_state = make_run_state(started_at=after(-7200), steady_poll_streak=PollStreak(after(-7200), 99))
    return determine_action_state(
        done or act(), Poll(poll, run_state, parameters()), TalosAnswers(at, {STUCK.uid: told}, {})
    )


@pytest.mark.parametrize("seconds", [20, 60, 299, 301, 3_600, 86_400])
@pytest.mark.parametrize("step", STEPS)
def test_change_of_a_machines_clock_is_not_taken_as_proof_that_it_rebooted(step: int, seconds: int) -> None:
    assert proof(seconds, BEFORE, clock=step) is not ActionState.PROVEN


@pytest.mark.parametrize("step", STEPS)
def test_machine_whose_clock_was_set_forward_is_not_mistaken_for_having_rebooted(step: int) -> None:
    """Check that a reboot is not confirmed for a machine that has been up for three days but reports a boot time after
    the request.
    """
    since = (NOON - BEFORE).total_seconds()
    assert proof(600, BEFORE, clock=since + 1 + abs(step) % 600) is not ActionState.PROVEN


@pytest.mark.parametrize("recorded", [int(BEFORE.timestamp()), int(BEFORE.timestamp()) + 1, 0])
def test_boot_time_from_before_the_reboot_request_does_not_confirm_the_reboot(recorded: int) -> None:
    assert proof(60, BEFORE, done=act(boot_time=recorded)) is not ActionState.PROVEN


@pytest.mark.parametrize("ago", [60, 300, 3_600])
def test_boot_that_happened_before_the_reboot_request_does_not_confirm_the_reboot(ago: int) -> None:
    """Check that a boot between the last query and the reboot request, which the machine did on its own, does not
    confirm the reboot.
    """
    assert proof(120, after(-ago)) is not ActionState.PROVEN
    assert proof(120, after(-ago), clock=ago + 10) is not ActionState.PROVEN, "nor when its clock was set forward too"


@pytest.mark.parametrize("booted", [-30, 30, 90, 200, 290])  # -30 s allows for the machine's clock skew
def test_reboot_counts_as_confirmed_if_the_machine_booted_after_the_reboot_was_requested(booted: float) -> None:
    assert proof(booted + 5, after(booted)) is ActionState.PROVEN


@pytest.mark.parametrize("booted", [310, 900, 7_200])
@pytest.mark.parametrize("state", [ActionState.SENT, ActionState.UNKNOWN])
def test_reboot_is_confirmed_even_if_the_machine_boots_long_after_the_request(
    booted: float, state: ActionState
) -> None:
    assert proof(booted + 60, after(booted), done=act(state=state)) is ActionState.PROVEN


@pytest.mark.parametrize("why", [None, NoAnswerReason.UNREACHABLE, NoAnswerReason.NOT_ASKED, NoAnswerReason.DENIED])
def test_missing_talos_answer_does_not_confirm_reboot(why: NoAnswerReason | None) -> None:
    poll = snapshot(STUCK, machine("w-2"), machine("w-3"), at=after(120))
    answers = TalosAnswers(after(120), {STUCK.uid: FailedQuery(why, "no")} if why else {}, {})
    assert (
        determine_action_state(act(), Poll(poll, RunState(started_at=after(-7200)), parameters()), answers)
        is not ActionState.PROVEN
    )


@pytest.mark.parametrize("hostname", ["node-w-2", "somebody-else"])
def test_machine_does_not_count_as_rebooted_if_a_different_host_answers_at_its_address(hostname: str) -> None:
    """A reboot is not confirmed by the response of another host that has taken over the machine's addresses."""
    at = after(120)
    told = TalosAnswer("10.0.0.1", hostname, "v1.12.4", int(after(60).timestamp()), timedelta(seconds=60), "running")
    poll = snapshot(STUCK, machine("w-2"), machine("w-3"), at=at)
    answers = TalosAnswers(at, {STUCK.uid: told}, {})
    assert (
        determine_action_state(act(), Poll(poll, RunState(started_at=after(-7200)), parameters()), answers)
        is not ActionState.PROVEN
    )


# end to end: Talos accepts the reboot but ignores it, and the machine's clock is changed


@pytest.mark.thorough
@pytest.mark.parametrize("step", [1, -1, 3_600, 3 * 86_400])
def test_machine_that_ignored_the_reboot_is_not_deleted_even_if_its_reported_boot_time_shifts(step: int) -> None:
    bench = Bench(parameters={"stuckAfter": "10m"}).roll()
    world, name = bench.simulation, f"{WORKERS}-4"
    hang_at_birth(bench, name, heals=False)
    world.schedule_when(
        node_registered_condition(world, name), lambda: faults.set_reboot_fault(world, name, RebootFault.IGNORED)
    )
    inner = bench.talos.ask

    def ask(targets: object) -> TalosAnswers:
        answers = inner(targets)  # type: ignore[arg-type]
        if "reboot of" not in bench.text:
            return answers
        told = {
            uid: replace(one, boot_time=one.boot_time + step)
            if isinstance(one, TalosAnswer) and one.hostname == name
            else one
            for uid, one in answers.machines.items()
        }
        return replace(answers, machines=told)

    bench.talos.ask = ask  # type: ignore[method-assign]
    bench.run()
    assert "reboot of" in bench.text
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text


def test_clock_jump_during_a_pod_restart_is_not_mistaken_for_a_machine_reboot() -> None:
    """Check that a reboot is not confirmed when the machine's boot time and the API server's clock, from which the next
    pod takes its time, both jump four hours.
    """
    later = 4 * 3_600 + 120
    booted = int(after(later - 10_800).timestamp())
    own = TalosAnswer("10.0.0.1", STUCK.node_name, "v1.12.4", booted, timedelta(hours=3), "running")
    done = act(boot_time=int(after(-10_800).timestamp()))
    poll = Poll(snapshot(STUCK, at=after(later)), RunState(started_at=after(later)), parameters())
    assert (
        determine_action_state(done, poll, TalosAnswers(after(later), {STUCK.uid: own}, {})) is not ActionState.PROVEN
    )
