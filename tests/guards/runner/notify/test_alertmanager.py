"""Delivery to a real Alertmanager: each message becomes an alert, and a repeat creates no duplicate."""

import json
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest

from guards.kube.api.clock import ServerClock
from guards.parameters import Notify
from tests.guards.runner.notify.inbox import receiver
from tests.guards.runner.notify.test_receivers import messages

CONFIGURATION = "{route: {receiver: nobody}, receivers: [{name: nobody}]}"
IN_ITS_PLACE = 'mount --bind "$0" /usr/share && exec "$@"'
"""A shell wrapper that bind-mounts the unpacked Alertmanager package over /usr/share, where Debian's build expects its
templates.
"""


@pytest.fixture
def alertmanager(debian_program: Callable[[str, str], str], tmp_path: Path) -> Iterator[str]:
    """Start an Alertmanager and yield its URL."""
    program = Path(debian_program("prometheus-alertmanager", "prometheus-alertmanager"))
    (tmp_path / "alertmanager.yml").write_text(CONFIGURATION)
    with closing(socket.create_server(("127.0.0.1", 0))) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    shell = ("unshare", "--map-root-user", "--mount", "sh", "-c", IN_ITS_PLACE, program.parents[1] / "share")
    flags = ("--config.file=alertmanager.yml", "--storage.path=.", "--cluster.listen-address=")
    command = (*shell, program, *flags, f"--web.listen-address={address}")
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        said = []
        for line in process.stderr:
            said.append(line)
            if "Listening on" in line:
                yield f"http://{address}"
                process.kill()
                return
        pytest.skip(f"Alertmanager cannot be started here: {said[-1:]}")


def alerts(url: str) -> list[dict[str, Any]]:
    with build_opener(ProxyHandler({})).open(f"{url}/api/v2/alerts") as answer:
        found: list[dict[str, Any]] = json.load(answer)
    return found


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
