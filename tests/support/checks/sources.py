"""A fake workload cluster or Prometheus on loopback with TLS, and the Secrets for connecting to it."""

import base64
import json
from typing import Any

import yaml

from guards.checks.evaluator import Evaluator
from guards.kube.api.endpoint import Connection, Endpoint
from guards.shared.check_specs import Check, ObjectCheck, PrometheusCheck
from tests.support.api.faulty import Faulty, Reply, Request, failure, reply
from tests.support.api.tls import context
from tests.support.talos.pki import Authority

TOKEN = "token-that-no-message-may-quote"
KUBECONFIGS, KEY = "kubeconfigs", "default.homelab"
AUTHORITY = Authority(name="kubernetes")
TLS = context(AUTHORITY.machine("127.0.0.1"))


def volume(name: str, health: object = "ok") -> dict[str, Any]:
    head = {"name": name, "namespace": "storage"}
    return {"apiVersion": "example.org/v1", "kind": "Volume", "metadata": head, "status": {"health": health}}


def listing(*items: dict[str, Any], token: str = "") -> bytes:
    head = {"resourceVersion": "7", "continue": token}
    return reply(200, {"apiVersion": "example.org/v1", "kind": "VolumeList", "metadata": head, "items": items})


def volumes(**changes: Any) -> ObjectCheck:
    usual = {"expression": "object.status.health == 'ok'", "secret": KUBECONFIGS}
    return ObjectCheck("example.org/v1", "Volume", "volumes", **usual | changes)


def b64(content: bytes) -> str:
    return base64.b64encode(content).decode()


def kubeconfig(url: str, cluster: dict[str, Any] | None = None, user: dict[str, Any] | None = None) -> bytes:
    cluster = {"server": url, "certificate-authority-data": b64(AUTHORITY.crt)} | (cluster or {})
    document = {
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {"token": TOKEN} | (user or {})}],
    }
    return yaml.safe_dump(document).encode()


class Source(Faulty):
    """A fake server for health checks to query. `may` holds the (verb, resource) pairs that access reviews allow."""

    def __init__(self) -> None:
        super().__init__(TLS)
        self.versions["example.org"] = ["v1"]
        self.script = [failure(404, "not served")]
        self.may: set[tuple[str, str]] = set()
        self.secrets = {(KUBECONFIGS, KEY): self.kubeconfig()}

    def kubeconfig(self, cluster: dict[str, Any] | None = None, user: dict[str, Any] | None = None) -> bytes:
        return kubeconfig(self.url, cluster, user)

    def evaluator(self, source: ObjectCheck | PrometheusCheck, management: str = "", **options: Any) -> Evaluator:
        connection = Connection("management", "", lambda: Endpoint(management))
        check = Check("storage", 0, source)
        return Evaluator(check, "default", "homelab", connection, lambda *key: self.secrets.get(key), **options)

    def _answer(self, request: Request) -> Reply:
        if request.method != "POST":
            return super()._answer(request)
        review = json.loads(request.body)
        if review["kind"] == "SelfSubjectRulesReview":
            return reply(201, review | {"status": {"incomplete": True}})
        asked = review["spec"]["resourceAttributes"]
        return reply(201, review | {"status": {"allowed": (asked["verb"], asked["resource"]) in self.may}})
