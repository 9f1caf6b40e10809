"""Notifications from a simulated run to a real HTTP server: delivered at least once, with repeats marked."""

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import datetime
from itertools import pairwise
from pathlib import Path

import pytest

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import LEASE
from guards.parameters import Notify
from guards.runner.notifier import RESEND_INTERVAL, Receiver
from guards.simulator.rehearsals.scenarios import SCENARIOS, WORKERS
from guards.simulator.simulation import Simulation
from guards.steps import run_step
from tests.guards.runner.notify.inbox import Inbox, receiver
from tests.support.driver import Killed
from tests.support.messages import says
from tests.support.remediation.bench import LEASE_NAME, Bench, hang_at_birth, kill

SECRET = "a-topic-that-is-a-password"
"""The secret path of the receiver's URL, which must not leak."""


@pytest.fixture
def inbox() -> Iterator[Inbox]:
    with closing(Inbox()) as made:
        yield made


def bench(scenario: str = "healthy") -> Bench:
    world = Bench(simulation=Simulation(seed=7), parameters={"maxRemediations": "0"})
    SCENARIOS[scenario].prepare(world.simulation)
    return world


def step(world: Bench, to: Receiver, verb: str = "") -> Result:
    return run_step(verb or world.step, replace(world.world(), receiver=to), world.settings())


@pytest.mark.thorough
def test_successful_rollout_sends_a_started_and_a_finished_notification(inbox: Inbox, tmp_path: Path) -> None:
    world, to = bench(), receiver(tmp_path, url=f"{inbox.url}/{SECRET}")
    assert step(world, to).exit is Exit.DONE
    assert inbox.told() == [("started", False, 200), ("finished", False, 200)]
    assert inbox.delivered[0].path == f"/{SECRET}"


@pytest.mark.thorough
def test_undelivered_message_is_resent_marked_as_repeat(inbox: Inbox, tmp_path: Path) -> None:
    inbox.answers = [503, 302]
    world, to = bench(), receiver(tmp_path, url=f"{inbox.url}/{SECRET}")
    assert step(world, to).exit is Exit.DONE
    assert inbox.told() == [("started", False, 503), ("started", True, 302), ("started", True, 200),
                            ("finished", False, 200)]  # fmt: skip
    assert len({each.body["id"] for each in inbox.delivered[:3]}) == 1
    first, second, third, *_ = (datetime.fromisoformat(each.body["at"]) for each in inbox.delivered)
    assert min(second - first, third - second) >= RESEND_INTERVAL, "a dead receiver must not hold up every look"
    assert says(world.text, "not sent", "webhook answered 503")


@pytest.mark.thorough
@pytest.mark.parametrize("answers", [pytest.param([], marks=pytest.mark.deep), [200, 503, 503]])
def test_alertmanager_is_sent_an_active_alert_every_minute(inbox: Inbox, tmp_path: Path, answers: list[int]) -> None:
    inbox.answers = list(answers)
    world = bench()
    assert step(world, receiver(tmp_path, Notify.ALERTMANAGER, url=inbox.url)).exit is Exit.DONE
    *active, last = (each.body[0] for each in inbox.delivered)
    assert last["labels"]["alertname"] == "CapiRolloutFinished"
    assert len(active) > 5
    assert all(each["labels"] == active[0]["labels"] for each in active)
    assert all("MachineDeployment homelab-workers" in each["annotations"]["description"] for each in active)
    times = [datetime.fromisoformat(each["startsAt"]) for each in active]
    assert all(60 <= (later - earlier).total_seconds() <= 180 for earlier, later in pairwise(times))
    assert world.text.count("answered 503") == (1 if answers else 0)


@pytest.mark.thorough
def test_exit_handler_resends_a_failure_alert_that_alertmanager_has_already_received(
    inbox: Inbox, tmp_path: Path
) -> None:
    world, to = bench("second-failure"), receiver(tmp_path, Notify.ALERTMANAGER, url=inbox.url)
    ended(world, step(world, to))
    (accepted,) = inbox.delivered[-1].body
    inbox.delivered.clear()
    step(world, to, "report")
    assert accepted["labels"]["alertname"] == "CapiRolloutFailed"
    assert len(inbox.delivered) > 1
    assert all(each.body[0]["labels"] == accepted["labels"] for each in inbox.delivered)


@pytest.mark.thorough
def test_finished_notification_is_sent_only_after_the_last_step(inbox: Inbox, tmp_path: Path) -> None:
    world, to = bench(), receiver(tmp_path, url=inbox.url)
    environment, settings = replace(world.world(), receiver=to), world.settings(scope="all")
    assert run_step("control-plane", environment, settings).exit is Exit.DONE
    assert inbox.told() == [("started", False, 200)]
    assert run_step("workers", environment, settings).exit is Exit.DONE
    assert inbox.told()[1:] == [("finished", False, 200)]


@pytest.mark.thorough
def test_restarted_pod_does_not_resend_delivered_message(inbox: Inbox, tmp_path: Path) -> None:
    world, to = bench(), receiver(tmp_path, url=inbox.url)
    world.simulation.engine.after(60, kill)
    with pytest.raises(Killed):
        step(world, to)
    assert inbox.told() == [("started", False, 200)]
    world.again()
    assert step(world, to).exit is Exit.DONE
    assert inbox.told()[1:] == [("finished", False, 200)]


@pytest.mark.thorough
def test_budget_violation_sends_one_failure_notification_that_includes_the_pause_command(
    inbox: Inbox, tmp_path: Path
) -> None:
    world, to = bench("second-failure"), receiver(tmp_path, url=inbox.url)
    result = step(world, to)
    assert result.exit is Exit.REFUSED
    ended(world, result)
    step(world, to, "report")
    assert inbox.told() == [("started", False, 200), ("failed", False, 200)]
    assert tuple(inbox.delivered[1].body["commands"]) == result.commands != ()


@pytest.mark.thorough
def test_report_step_resends_a_failure_notification_that_an_earlier_step_could_not_deliver(
    inbox: Inbox, tmp_path: Path
) -> None:
    inbox.answers = [200, 503, 503]
    world, to = bench("second-failure"), receiver(tmp_path, url=inbox.url)
    result = step(world, to)
    ended(world, result)
    assert step(world, to, "report") == replace(result, seen_at=None)
    assert inbox.told()[1:] == [("failed", False, 503), ("failed", True, 503), ("failed", True, 200)]
    assert len({each.body["id"] for each in inbox.delivered[1:]}) == 1


@pytest.mark.thorough
def test_report_step_mentions_both_errors_if_releasing_the_lease_and_sending_the_notification_fail(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = bench("second-failure")
    ended(world, world.run())
    monkeypatch.setattr("guards.steps.ending.release_lease", lambda *_: "; the Lease could not be released")
    assert "released; notification not sent: " in step(world, receiver(tmp_path), "report").sentence


@pytest.mark.thorough
def test_unreachable_receiver_is_logged_and_does_not_change_result(tmp_path: Path) -> None:
    with closing(Inbox()) as gone:
        to = receiver(tmp_path, url=f"{gone.url}/{SECRET}")
    world, alone = bench("second-failure"), bench("second-failure")
    result = step(world, to)
    assert result == alone.run()
    assert world.text.count("webhook cannot be reached (ConnectionRefusedError)") == 1, "not every minute"
    ended(world, result)
    report = step(world, to, "report")
    assert report.exit is result.exit
    assert says(report.sentence, "not sent", "ConnectionRefusedError")
    assert report.commands == result.commands != ()
    assert SECRET not in world.text + kept(world)


@pytest.mark.thorough
@pytest.mark.parametrize(("keys", "why"), [
    ({}, "Secret argo/capi-rollout-notify has no key url"),
    ({"url": f"ntfy.sh/{SECRET}"}, "Secret argo/capi-rollout-notify holds no URL, or an invalid key (ValueError)"),
    ({"url": f"http://x:port/{SECRET}"}, "webhook cannot be reached (LocationParseError)"),
    ({"url": "http://127.0.0.1", "key": "whsec_1"}, "holds no URL, or an invalid key (Error)"),
])  # fmt: skip
def test_unusable_notification_secret_is_logged_without_leaking_url(
    keys: dict[str, str], why: str, tmp_path: Path
) -> None:
    world = bench()
    assert step(world, receiver(tmp_path, **keys)).exit is Exit.DONE
    assert why in world.text
    assert SECRET not in world.text + kept(world)


@pytest.mark.thorough
def test_report_step_sends_a_failure_notification_if_preflight_refused_the_run(inbox: Inbox, tmp_path: Path) -> None:
    world = bench()
    ended(world, Result(Exit.REFUSED, "TalosControlPlane homelab-cp: maxSurge is 1 [max-surge]"), "preflight")
    step(world, receiver(tmp_path, url=inbox.url), "report")
    assert inbox.told() == [("failed", False, 200)]


def test_report_step_sends_the_success_notification_even_if_the_run_never_held_the_lease(
    inbox: Inbox, tmp_path: Path
) -> None:
    world = bench()
    outputs = {"parameters": [{"name": "summary", "value": "workers: all is well"}]}
    done = {"type": "Pod", "templateName": "workers", "phase": "Succeeded", "outputs": outputs}
    world.simulation.put_workflow(world.run_name, world.uid, nodes={"a": done})
    assert step(world, receiver(tmp_path, url=inbox.url), "report").exit is Exit.DONE
    assert inbox.told() == [("finished", False, 200)]


def test_converged_run_sends_no_notification(inbox: Inbox, tmp_path: Path) -> None:
    world = bench()
    outputs = {"parameters": [{"name": "decision", "value": "converged"}, {"name": "summary", "value": "all is well"}]}
    done = {"type": "Pod", "templateName": "preflight", "phase": "Succeeded", "outputs": outputs}
    world.simulation.put_workflow(world.run_name, world.uid, nodes={"a": done})
    assert step(world, receiver(tmp_path, url=inbox.url), "report").exit is Exit.DONE
    assert inbox.delivered == []


@pytest.mark.thorough
def test_remediation_action_sends_notification(inbox: Inbox, tmp_path: Path) -> None:
    world = Bench(parameters={"stuckAfter": "10m"}).roll()
    hang_at_birth(world, f"{WORKERS}-4", heals=True)
    assert step(world, receiver(tmp_path, url=inbox.url)).exit is Exit.DONE
    (act,) = [each.body for each in inbox.delivered if each.body["event"] == "act"]
    assert act["text"].startswith(f"reboot of {WORKERS}-4 at ")


def ended(world: Bench, result: Result, verb: str = "") -> None:
    """Store the Workflow node that Argo writes for a step that failed with this result."""
    message = f"main: Error (exit code {int(result.exit)}): {result.sentence}"
    node = {"type": "Pod", "templateName": verb or world.step, "phase": "Failed", "message": message}
    world.simulation.put_workflow(world.run_name, world.uid, nodes={"a": node})


def kept(world: Bench) -> str:
    """Return the Lease as JSON: the state that outlives the pod."""
    return json.dumps(world.simulation.get(LEASE, "default", LEASE_NAME))
