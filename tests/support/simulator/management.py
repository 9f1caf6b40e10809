"""A Kubernetes API server on a loopback port that serves a simulated cluster to separate processes.

Simulated time passes only while no requests arrive: a poll takes no time, and the clock runs on while a process is
stopped.
"""

import json
import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

from guards.kube import access
from guards.kube.access import Kind, infrastructure_kind
from guards.kube.errors import Conflict, Forbidden, Invalid, NotFound, NotServed
from guards.simulator import Simulation
from guards.simulator.simulation import KUBEADM_CONTROL_PLANE, TALOS_KINDS

IDLE = 0.04
"""Real seconds without a request after which simulated time advances."""
TICK = 20.0
"""The simulated seconds by which the clock advances each time that the server is idle."""
NOT_SIMULATED = (access.WORKFLOW_TEMPLATE_KIND, access.TASK_RESULT)
KINDS = (*(kind for kind in vars(access).values()
           if isinstance(kind, Kind) and kind not in NOT_SIMULATED),
         infrastructure_kind("MetalMachineTemplate", access.INFRA_GROUP, "v1alpha3"),
         Kind("MetalMachineTemplate", access.INFRA_GROUP, "metalmachinetemplates", ("v1alpha3",)))  # fmt: skip
STATUS = {NotFound: 404, Conflict: 409, Forbidden: 403, Invalid: 422, NotServed: 404}
OBJECT = re.compile(r"/apis?/(?:[^/]+/)?v[^/]+/namespaces/(?P<namespace>[^/]+)/(?P<plural>[^/]+)(?:/(?P<name>[^/]+))?")


class Management:
    """An HTTP API server for the simulated management cluster.

    `seen` lists the method and path of every request, in order. `on_delete` is called with a Machine's UID before its
    deletion.
    """

    def __init__(self, simulation: Simulation, lock: threading.RLock, to_wire: Callable[[str], str]) -> None:
        self.simulation, self.lock, self.to_wire = simulation, lock, to_wire
        self.seen: list[str] = []
        self.on_delete: Callable[[str], None] = lambda uid: None
        self.before_answer: Callable[[], None] = lambda: None
        """A callback that runs after a request is executed and before its response is sent. It may block."""
        self.works: Callable[[], bool] = lambda: False
        """A callback that returns whether a client is busy and about to send a request."""
        self.news = threading.Condition()
        self.ticks: dict[str, int] = {}
        """The number of times that the watches of each kind were woken."""
        self.closed = False
        self._asked_at = float("inf")
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), _handler(self))
        self.server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self.server.server_address[1]}"
        for work in (lambda: self.server.serve_forever(0.01), self._pass_time):
            threading.Thread(target=work, daemon=True).start()

    def close(self) -> None:
        with self.news:
            self.closed = True
            self.news.notify_all()
        self.server.shutdown()
        self.server.server_close()

    def log(self, what: str) -> None:
        with self.news:
            self.seen.append(what)
            self.busy()
            self.news.notify_all()

    def busy(self) -> None:
        """Postpone the next advance of simulated time, because the Kubernetes or Talos server has received a request.

        Simulated time starts with the first request.
        """
        if self.seen:
            self._asked_at = time.monotonic()

    def until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Wait until `holds()` is true, checking after each request or clock advance. Return False on timeout."""
        with self.news:
            return self.news.wait_for(holds, timeout=seconds)

    def woken(self, kind: str) -> bool:
        """Wait up to 5 s for the next watch event for this resource kind. Return False if the server is closed."""
        with self.news:
            told = self.ticks.get(kind, 0)
            self.news.wait_for(lambda: self.closed or self.ticks.get(kind, 0) > told, 5)
            return not self.closed

    def _pass_time(self) -> None:
        while not self.closed:
            threading.Event().wait(IDLE / 2)
            if self.works():
                self.busy()
            if time.monotonic() - self._asked_at < IDLE:
                continue
            with self.lock:
                changed = {kind.name for kind in self.simulation.wait(TICK)}
            with self.news:
                # Every tick also wakes the Machines' watch: a real pollInterval would be hours of simulated time.
                for kind in changed | {"Machine"}:
                    self.ticks[kind] = self.ticks.get(kind, 0) + 1
                self.news.notify_all()

    # requests

    def answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        try:
            with self.lock:
                return self._answer(method, path, body)
        except tuple(STATUS) as error:
            code = STATUS[type(error)]
            found = OBJECT.match(path)
            name = {"details": {"name": found["name"] or ""}} if found and isinstance(error, NotFound) else {}
            return code, {"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": str(error)} | name

    def _answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        if path.endswith("/selfsubjectaccessreviews"):
            asked = body["spec"]["resourceAttributes"]
            what = (asked["verb"], asked["group"], asked["resource"], asked["namespace"], asked.get("name", ""))
            verdict = self.simulation.allowed(*what)
            return 201, body | {"status": {"allowed": verdict}}
        if path.endswith("/selfsubjectreviews"):  # this server knows no impersonation
            return 201, body | {"status": {"userInfo": {"username": "operator"}}}
        if "/secrets/" in path:
            raise NotFound("no such Secret")
        found = OBJECT.fullmatch(urlsplit(path).path.removesuffix("/status"))
        if found is None:
            return 200, self._discovery(*path.removeprefix("/apis/").split("/"))
        kind = next(kind for kind in (*KINDS, KUBEADM_CONTROL_PLANE) if kind.plural == found["plural"])
        if kind.name in TALOS_KINDS:
            kind = replace(kind, versions=(path.split("/")[3],))
        if urlsplit(path).path.endswith("/status"):
            return 200, self.simulation.update_status(kind, found["namespace"], body, dry_run="dryRun=" in path)
        return self._object(method, kind, found["namespace"], found["name"] or "", parse_qs(urlsplit(path).query), body)

    def _object(
        self, method: str, kind: Kind, namespace: str, name: str, query: dict[str, list[str]], body: Any
    ) -> tuple[int, Any]:
        world = self.simulation
        match method:
            case "GET" if name:
                return 200, world.get(kind, namespace, name)
            case "GET":
                items = world.list(kind, namespace, query.get("labelSelector", [""])[0], lambda item: item)
                version = f"{kind.group}/{world.served_version(kind)}"
                head = {"resourceVersion": str(world.latest_resource_version)}
                return 200, {"apiVersion": version, "kind": f"{kind.name}List", "metadata": head, "items": items}
            case "POST":
                return 201, world.create(kind, namespace, body)
            case "PUT":
                return 200, world.update(kind, namespace, body)
            case "DELETE":
                wanted = body["preconditions"]
                self.on_delete(wanted["uid"])
                world.delete(kind, namespace, name, wanted["uid"], wanted["resourceVersion"])
                details = {"name": name, "uid": wanted["uid"]}
                return 200, {"apiVersion": "v1", "kind": "Status", "status": "Success", "details": details}
        raise AssertionError(f"{method} {kind}")

    @property
    def _kinds(self) -> tuple[Kind, ...]:
        if self.simulation.provider != "kubeadm":
            return KINDS
        return (KUBEADM_CONTROL_PLANE, *(kind for kind in KINDS if kind.name not in TALOS_KINDS))

    def _discovery(self, group: str, version: str = "") -> Any:
        if version:
            listed = [{"name": kind.plural, "kind": kind.name} for kind in self._kinds if kind.group == group]
            return {"apiVersion": "v1", "kind": "APIResourceList", "resources": listed}
        versions = set()
        for kind in self._kinds:
            if kind.group == group:
                versions.update(self.simulation.talos_versions.get(kind.name) or [self.simulation.served_version(kind)])
        return {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": version} for version in versions]}


def _handler(management: Management) -> type[BaseHTTPRequestHandler]:  # noqa: C901 - ruff adds up the methods
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1  # head and body in one packet
        disable_nagle_algorithm = True

        def handle(self) -> None:
            with suppress(OSError, json.JSONDecodeError):  # the process is gone, or was in the middle of its request
                super().handle()

        def finish(self) -> None:
            with suppress(OSError):
                super().finish()

        def do_GET(self) -> None:
            if "watch=true" in self.path:
                self._watch(next(kind.name for kind in management._kinds if f"/{kind.plural}?" in self.path))
            else:
                self._do("GET")

        def do_POST(self) -> None:
            self._do("POST")

        def do_PUT(self) -> None:
            self._do("PUT")

        def do_DELETE(self) -> None:
            self._do("DELETE")

        def _do(self, method: str) -> None:
            length = int(self.headers.get("Content-Length") or 0)
            body = json.loads(self.rfile.read(length)) if length else None
            code, document = management.answer(method, self.path, body)
            management.log(f"{method} {self.path}")
            management.before_answer()
            data = management.to_wire(json.dumps(document)).encode()
            self.send_response(code)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def date_time_string(self, timestamp: float | None = None) -> str:
            """Return the simulated time for the Date header, by which the client sets its clock."""
            return f"{management.simulation.now():%a, %d %b %Y %H:%M:%S} GMT"

        def _watch(self, kind: str) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.flush()
            while management.woken(kind):
                self.wfile.write(b'{"type":"MODIFIED","object":{}}\n')
                self.wfile.flush()

        def log_message(self, *_: object) -> None:
            pass

    return Handler
