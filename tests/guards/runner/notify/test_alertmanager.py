"""Delivery to a real Alertmanager: each message becomes an alert, and a repeat creates no duplicate."""

from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from guards.kube.api.clock import ServerClock
from guards.parameters import Notify
from tests.guards.runner.notify.inbox import receiver
from tests.guards.runner.notify.test_receivers import messages
from tests.support.alertmanager import alertmanager as alertmanager
from tests.support.alertmanager import alerts


@pytest.mark.thorough
def test_each_message_becomes_one_alert_and_sending_it_again_creates_no_duplicate(
    alertmanager: str, tmp_path: Path
) -> None:
    to = receiver(tmp_path, Notify.ALERTMANAGER, url=f"{alertmanager}/api/v2/alerts")
    sent = [replace(message, at=ServerClock().now()) for message in messages()]
    assert [to.send(message) for message in sent] == [None] * len(sent)
    for _ in range(400):  # Alertmanager ingests alerts after responding
        if len(found := alerts(alertmanager)) == 5:
            break
        Event().wait(0.05)
    summaries = {alert["labels"]["id"]: alert["annotations"]["summary"] for alert in found}
    assert summaries == {message.id: to_be_read(message) for message in sent}, "the repeated one has replaced the first"
    assert {alert["status"]["state"] for alert in found} <= {"active", "unprocessed"}


def to_be_read(message: Any) -> str:
    return f"{message.title}{' (again)' if message.repeat else ''}"
