"""A fake API server on loopback that serves a Cluster: lists, watches and kubectl's discovery. It counts requests."""

import json
import re
import socket
import threading
from contextlib import suppress
from dataclasses import replace
from typing import Any
from urllib.parse import parse_qs, urlsplit

from tests.support.api.faulty import Reply, Request, reply
from tests.support.kube.served import Objects, Served

OBJECTS = re.compile(r"/api(?:s/([^/]+))?/(\w+)/namespaces/([^/]+)/(\w+)(?:/(.+))?")
STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n"


class Management(Served):
    def __init__(self, objects: Objects) -> None:
        self._events: list[tuple[str, int, bytes]] = []
        """Watch events, each as (resource path, resourceVersion, JSON line)."""
        self._news = threading.Condition()
        self._open = True
        super().__init__(objects | {"coordination.k8s.io/v1/leases": []}, "v1beta2")

    def close(self) -> None:
        with self._news:
            self._open = False
            self._news.notify_all()
        super().close()

    def requests(self, program: str) -> int:
        """Return the number of object requests whose User-Agent starts with `program`."""
        return sum(request.headers["user-agent"].startswith(program) for request in self.seen)

    def changed(self, path: str, item: dict[str, Any]) -> None:
        """Bump the object's resourceVersion and send a MODIFIED event to the watchers of `path`."""
        with self._news:
            self.version += 1
            item["metadata"]["resourceVersion"] = str(self.version)
            line = json.dumps({"type": "MODIFIED", "object": item}).encode() + b"\n"
            self._events.append((path, self.version, line))
            self._news.notify_all()

    def _answer(self, request: Request) -> Reply:
        path = urlsplit(request.path).path
        if path == "/version":  # some kubectl builds pick their version from this
            return reply(200, {"major": "1", "minor": "35", "gitVersion": "v1.35.0"})
        if path == "/api":
            return reply(200, {"kind": "APIVersions", "versions": ["v1"]})
        if path == "/api/v1":
            return reply(200, {"kind": "APIResourceList", "groupVersion": "v1", "resources": []})
        if path == "/apis":
            groups = [json.loads(self._discovery(group).partition(b"\r\n\r\n")[2]) for group in self.versions]
            return reply(200, {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})
        discovers = "/namespaces/" not in path and request.method == "GET"
        return super()._answer(replace(request, path=path) if discovers else request)

    def _list(self, request: Request, version: str, plural: str, items: list[dict[str, Any]]) -> Reply:
        query = parse_qs(urlsplit(request.path).query)
        if "watch" not in query:
            return super()._list(request, version, plural, items)
        return lambda connection: self._tell(connection, f"{version}/{plural}", int(query["resourceVersion"][0]))

    def _tell(self, connection: socket.socket, path: str, since: int) -> None:
        """Stream watch events to the connection until the client or the server closes."""
        told = 0
        with suppress(OSError):
            connection.sendall(STREAM)
            while self._open:
                with self._news:
                    while self._open and len(self._events) == told:
                        self._news.wait()
                    new, told = self._events[told:], len(self._events)
                connection.sendall(b"".join(line for where, at, line in new if where == path and at > since))


class Namespaced(Management):
    """Serves the objects of several namespaces, and stores those that are created. Their names must be unique."""

    def __init__(self, objects: Objects) -> None:
        super().__init__(objects | {"argoproj.io/v1alpha1/workflows": []})
        self.kinds["argoproj.io/v1alpha1/workflows"] = "Workflow"

    def _answer(self, request: Request) -> Reply:
        match = OBJECTS.fullmatch(urlsplit(request.path).path)
        if match is None:
            return super()._answer(request)
        self.seen.append(request)
        group, version, namespace, plural, name = match.groups("")
        stored = self.objects[f"{group}/{version}/{plural}"]
        if request.method == "POST":
            item = json.loads(request.body)
            item["metadata"] |= {"uid": f"{plural}-{len(stored)}", "resourceVersion": str(self.version)}
            stored.append(item)
            return reply(201, item)
        if name:
            return self._object(request, f"{group}/{version}", plural, name)
        items = [item for item in stored if item["metadata"]["namespace"] == namespace]
        # The selector of runs has operators that `_list` does not know.
        return self._list(request if items else replace(request, path=""), f"{group}/{version}", plural, items)
