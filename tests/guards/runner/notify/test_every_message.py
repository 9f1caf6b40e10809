"""Redelivery of every kind of notification: the step dies before the response, and the next pod gets a 503."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Event as Pause
from typing import Any

import pytest

from guards.core.notifications.message import Message, NotificationEvent
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.api.clock import ServerClock
from guards.parameters import Notify
from guards.runner.notifier import Receiver
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.guards.runner.notify.inbox import Inbox, receiver
from tests.guards.runner.notify.test_telling import bench, ended, step
from tests.support.alertmanager import alertmanager as alertmanager
from tests.support.alertmanager import alerts
from tests.support.driver import Killed
from tests.support.remediation.bench import Bench, hang_at_birth

pytestmark = pytest.mark.thorough


@dataclass
class BadLuck:
    """A Receiver wrapper that kills the step after a message's first send, and routes the second to a busy server."""

    to: Receiver
    busy: Receiver
    tries: dict[str, list[Message]] = field(default_factory=dict)

    def send(self, message: Message) -> str | None:
        tries = self.tries.setdefault(message.id, [])
        tries.append(message)
        today = replace(message, at=ServerClock().now())  # Alertmanager drops expired alerts
        why_not = (self.busy if len(tries) == 2 else self.to).send(today)
        if len(tries) == 1:
            raise Killed
        return why_not


def worlds() -> Iterator[Bench]:
    healed = Bench(parameters={"stuckAfter": "10m"}).roll()
    hang_at_birth(healed, f"{WORKERS}-4", heals=True)
    yield healed
    stuck = bench("stuck")
    stuck.parameters |= {"stuckAfter": "10m", "workersTimeout": "15m"}
    yield Bench(simulation=stuck.simulation, parameters=stuck.parameters, run_name="another")


def pod_after_pod(world: Bench, to: Any) -> Result:
    for _ in range(10):
        try:
            return step(world, to)
        except Killed:
            world.again()
    raise AssertionError(world.text)


def told(form: Notify, url: str, folder: Path) -> dict[str, list[Message]]:
    """Perform two complete runs, and return the delivery attempts of each message by ID."""
    (folder / "busy").mkdir()
    with closing(Inbox(*[503] * 20)) as busy:
        to: Any = BadLuck(receiver(folder, form, url=url), receiver(folder / "busy", form, url=busy.url))
        for world in worlds():
            result = pod_after_pod(world, to)
            if result.exit is Exit.DONE:
                done = {"type": "Pod", "templateName": "workers", "phase": "Succeeded"}
                world.simulation.put_workflow(world.run_name, world.uid, nodes={"a": done})
            else:
                ended(world, result)
            assert step(world, to, "report").exit is result.exit
    marks = [(tries[0].event, [each.repeat for each in tries]) for tries in to.tries.values()]
    assert {event for event, _ in marks} == set(NotificationEvent) - {
        NotificationEvent.HELD,
        NotificationEvent.DRILL,
        NotificationEvent.FORECAST,
    }  # tested elsewhere
    assert marks == [(event, [False, True, True]) for event, _ in marks]
    return dict(to.tries)


@pytest.mark.parametrize(("form", "mark"), [(Notify.WEBHOOK, b'"repeat": true'), (Notify.NTFY, b"(again)")])
def test_notification_is_sent_again_and_marked_as_a_repeat_if_the_step_was_killed_while_sending_it(
    form: Notify, mark: bytes, tmp_path: Path
) -> None:
    with closing(Inbox()) as inbox:
        messages = told(form, f"{inbox.url}/topic", tmp_path)
    assert sorted(mark in each.raw for each in inbox.delivered) == [False] * len(messages) + [True] * len(messages)


@pytest.mark.deep
def test_notification_that_is_sent_again_creates_no_duplicate_alert_in_alertmanager(
    alertmanager: str, tmp_path: Path
) -> None:
    messages = told(Notify.ALERTMANAGER, f"{alertmanager}/api/v2/alerts", tmp_path)
    for _ in range(400):  # Alertmanager ingests alerts after responding
        if len(found := alerts(alertmanager)) >= len(messages):
            break
        Pause().wait(0.05)
    assert sorted(alert["labels"]["id"] for alert in found) == sorted(messages)
