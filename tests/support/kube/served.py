"""A loopback API server that serves given objects: lists by label, single ones, discovery, permissions."""

import json
import re
from datetime import datetime, timedelta
from typing import Any
from urllib.parse import parse_qs, urlsplit

from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from tests.support.api.faulty import Faulty, Reply, Request, failure, reply

Objects = dict[str, list[dict[str, Any]]]
"""The served objects, keyed by `group/version/resource`."""

CAPI = "cluster.x-k8s.io"
OTHERS = {
    "controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes": "TalosControlPlane",
    "bootstrap.cluster.x-k8s.io/v1alpha3/talosconfigs": "TalosConfig",
}
PLURALS = {
    "clusters": "Cluster",
    "machines": "Machine",
    "machinesets": "MachineSet",
    "machinedeployments": "MachineDeployment",
    "machinehealthchecks": "MachineHealthCheck",
}
METAL = "infrastructure.cluster.x-k8s.io/v1alpha3/metalmachines"
PATH = re.compile(r"/apis/([^/]+/[^/]+)/namespaces/default/([a-z0-9]+)(?:/(.+))?")


class Served(Faulty):
    """A fake API server for the given objects.

    `denied` holds the forbidden (verb, resource) pairs, and `seen` every request except discovery.
    """

    def __init__(self, objects: Objects, *capi: str) -> None:
        """Serve these objects, with Cluster API's own kinds at the versions in `capi`."""
        super().__init__()
        self.denied: set[tuple[str, str]] = set()
        self.version = 10
        self.objects = {f"{CAPI}/{version}/{plural}": [] for version in capi for plural in PLURALS}
        self.objects |= {path: [] for path in OTHERS} | objects
        self.kinds = {path: PLURALS[path.rsplit("/", 1)[1]] for path in self.objects if path.startswith(f"{CAPI}/")}
        self.kinds |= OTHERS
        self.announce()

    def announce(self) -> None:
        """Rebuild the API discovery data from the served objects.

        The kind of a newly added resource is taken from its first object.
        """
        self.versions.clear()
        self.resources.clear()
        for path, items in self.objects.items():
            group, version, plural = path.split("/")
            kind = self.kinds.setdefault(path, items[0]["kind"] if items else "")
            if version not in self.versions.setdefault(group, []):
                self.versions[group].append(version)
            self.resources.setdefault(f"{group}/{version}", {})[kind] = plural

    def gone(self, prefix: str) -> None:
        """Stop serving the paths that start with this prefix."""
        self.objects = {path: items for path, items in self.objects.items() if not path.startswith(prefix)}
        self.announce()

    def asked(self) -> list[str]:
        """Return the requests in order, formatted like `list machines` or `get talosconfigs/x`."""
        found = [PATH.fullmatch(urlsplit(request.path).path) for request in self.seen]
        return [f"get {one[2]}/{one[3]}" if one[3] else f"list {one[2]}" for one in found if one]

    def _answer(self, request: Request) -> Reply:
        found = PATH.fullmatch(urlsplit(request.path).path)
        if found or request.method == "POST":
            self.seen.append(request)
        if request.method == "POST":
            return self._review(json.loads(request.body))
        return self._object(request, *found.groups()) if found else super()._answer(request)

    def _review(self, review: dict[str, Any]) -> Reply:
        asked = review["spec"]["resourceAttributes"]
        return reply(201, review | {"status": {"allowed": (asked["verb"], asked["resource"]) not in self.denied}})

    def _object(self, request: Request, version: str, plural: str, name: str | None) -> Reply:
        items = self.objects.get(f"{version}/{plural}")
        if items is None:
            return failure(404, "the server could not find the requested resource")
        if ("get" if name else "list", plural) in self.denied:
            return failure(403, f"{plural} is forbidden")
        if name is None:
            return self._list(request, version, plural, items)
        for item in items:
            if item["metadata"]["name"] == name:
                return reply(200, item)
        missing = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "details": {"name": name}}
        return reply(404, missing | {"message": f'{plural} "{name}" not found'})

    def _list(self, request: Request, version: str, plural: str, items: list[dict[str, Any]]) -> Reply:
        query = {key: values[0] for key, values in parse_qs(urlsplit(request.path).query).items()}
        selector = query.get("labelSelector", "")
        wanted = dict(term.split("=", 1) for term in selector.split(",") if term)
        chosen = [item for item in items if wanted.items() <= item["metadata"].get("labels", {}).items()]
        kind = self.kinds[f"{version}/{plural}"]
        start = int(query.get("continue", 0))
        end = start + int(query.get("limit", len(chosen)))
        head = {"resourceVersion": str(self.version)} | ({"continue": str(end)} if end < len(chosen) else {})
        return reply(200, {"apiVersion": version, "kind": f"{kind}List", "metadata": head, "items": chosen[start:end]})


class StandingClock:
    """A fake clock that advances only through `wait`."""

    def __init__(self, now: datetime) -> None:
        self.at, self.ahead = now, timedelta(0)

    def now(self) -> datetime:
        return self.at

    def server_ahead(self) -> timedelta:
        return self.ahead

    def wait(self, seconds: float) -> frozenset[Kind]:
        self.at += timedelta(seconds=seconds)
        return frozenset()


def observer(server: Served, clock: StandingClock, **parameters: str) -> Observer:
    client = Client(Connection("test", "default", lambda: Endpoint(server.url)))
    return Observer(client, clock, Parameters.model_validate({"clusterName": "homelab", **parameters}))
