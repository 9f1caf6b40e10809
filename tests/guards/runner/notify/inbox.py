"""A real HTTP server that records notifications and responds with scripted statuses."""

import json
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

from guards.parameters import Notify
from guards.runner.notifier import Receiver
from tests.support.servers import QuietServer


@dataclass(frozen=True)
class Delivered:
    path: str
    headers: dict[str, str]
    raw: bytes
    status: int

    @property
    def body(self) -> Any:
        return json.loads(self.raw)


class Inbox:
    """A notification endpoint on loopback.

    `answers` holds the statuses of the next responses, after which it returns 200.
    """

    def __init__(self, *answers: int) -> None:
        self.answers = list(answers)
        self.delivered: list[Delivered] = []
        self.arrived = threading.Event()
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.server = QuietServer(("127.0.0.1", 0), _handler(self))
        self.server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self.server.server_address[1]}"
        threading.Thread(target=lambda: self.server.serve_forever(0.01), daemon=True).start()

    def close(self) -> None:
        self.may_answer.set()
        self.server.shutdown()
        self.server.server_close()

    def told(self) -> list[tuple[str, bool, int]]:
        """Return (event, repeat flag, response status) for every webhook message received."""
        return [(each.body["event"], each.body["repeat"], each.status) for each in self.delivered]


def receiver(folder: Path, form: Notify = Notify.WEBHOOK, **keys: str) -> Receiver:
    """Return a Receiver whose mounted Secret has these keys."""
    for name, value in keys.items():
        (folder / name).write_text(f"{value}\n")
    return Receiver(form, "argo/capi-rollout-notify", folder)


def _handler(inbox: Inbox) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            raw = self.rfile.read(int(self.headers["Content-Length"]))
            status = inbox.answers.pop(0) if inbox.answers else 200
            inbox.delivered.append(Delivered(self.path, dict(self.headers), raw, status))
            inbox.arrived.set()
            inbox.may_answer.wait(30)
            self.send_response(status)
            self.send_header("Location", "/elsewhere")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    return Handler
