"""A fake API server with TLS that stores any object, issues ServiceAccount tokens and answers access reviews."""

import base64
import json
import re
from copy import deepcopy
from itertools import count
from typing import Any
from urllib.parse import parse_qs, urlsplit

from guards.kube.access import pluralize_kind
from tests.support.api.faulty import Reply, Request, reply
from tests.support.checks.sources import AUTHORITY, TOKEN, Source, b64

Object = dict[str, Any]
ISSUED = "issued-token-of-"
"""The start of every ServiceAccount token."""
PATH = re.compile(
    r"/(?:api|apis/(?P<group>[^/]+))/(?P<version>v\w+)(?:/namespaces/(?P<namespace>[^/]+)(?=/))?"
    r"/(?P<plural>[a-z]+)(?:/(?P<name>[^/]+))?"
)
BUILT_IN = {
    "": ("v1", "Namespace Node ConfigMap Secret Service ServiceAccount Pod PersistentVolume PersistentVolumeClaim"),
    "rbac.authorization.k8s.io": ("v1", "Role RoleBinding ClusterRole ClusterRoleBinding"),
    "apps": ("v1", "DaemonSet Deployment StatefulSet"),
    "networking.k8s.io": ("v1", "NetworkPolicy"),
    "scheduling.k8s.io": ("v1", "PriorityClass"),
    "coordination.k8s.io": ("v1", "Lease"),
    "authorization.k8s.io": ("v1", ""),
    "cluster.x-k8s.io": ("v1beta2", "Cluster Machine"),
}


def item(api_version: str, kind: str, name: str, **rest: Any) -> Object:
    """Return an object. `name` may be NAMESPACE/NAME."""
    namespace, _, name = name.rpartition("/")
    head = {"name": name} | ({"namespace": namespace} if namespace else {}) | rest.pop("metadata", {})
    return {"apiVersion": api_version, "kind": kind, "metadata": head, **rest}


def machine_and_node(cluster: str, machine: str) -> tuple[Object, Object]:
    """Return a Machine and its Node. All Nodes have the same name and provider ID, as with a host that moved."""
    spec = {"providerID": "metal://host-1"}
    labels = {"labels": {"cluster.x-k8s.io/cluster-name": cluster}}
    status = {"nodeRef": {"name": "host-1"}}
    return (
        item("cluster.x-k8s.io/v1beta2", "Machine", f"default/{machine}", metadata=labels, spec=spec, status=status),
        item("v1", "Node", "host-1", metadata={"annotations": {"cluster.x-k8s.io/machine": machine}}, spec=spec),
    )


def registered(name: str, url: str, kubeconfig: bytes) -> list[Object]:
    """Return what Cluster API keeps about a cluster in the management cluster."""
    address = urlsplit(url)
    spec = {"controlPlaneEndpoint": {"host": address.hostname, "port": address.port}}
    return [
        item("cluster.x-k8s.io/v1beta2", "Cluster", f"default/{name}", spec=spec),
        item("v1", "Secret", f"default/{name}-kubeconfig", data={"value": b64(kubeconfig)}),
        machine_and_node(name, f"{name}-x7k2p")[0],
    ]


class Api(Source):
    def __init__(self, *namespaces: str) -> None:
        super().__init__()
        self.objects: dict[tuple[str, str, str, str], Object] = {}
        self.kinds: dict[tuple[str, str], str] = {}
        self.writes: list[str] = []
        self.refusals: dict[tuple[str, str], int] = {}
        """The status for a method and plural. The answer quotes the request, as a webhook may."""
        self.issues_tokens = True
        self.logs: dict[str, Reply] = {}
        """The answer to a request for a pod's log, by the pod's name."""
        self._numbers = count(1)
        for group, (version, kinds) in BUILT_IN.items():
            self.serve(group, version, *kinds.split())
        self.put(*(item("v1", "Namespace", name) for name in ("default", "kube-system", *namespaces)))

    def serve(self, group: str, version: str, *kinds: str) -> None:
        self.versions[group] = [version]
        self.kinds |= {(group, pluralize_kind(kind)): kind for kind in kinds}

    def put(self, *items: Object) -> None:
        for each in map(deepcopy, items):
            group, _, version = each["apiVersion"].rpartition("/")
            self.serve(group, version, each["kind"])
            head, number = each["metadata"], str(next(self._numbers))
            head |= {"uid": head.get("uid", f"uid-{number}"), "resourceVersion": number}
            if each.get("type") == "kubernetes.io/service-account-token" and self.issues_tokens:
                each["data"] = {"token": b64(f"{ISSUED}{head['name']}".encode()), "ca.crt": b64(AUTHORITY.crt)}
            self.objects[group, pluralize_kind(each["kind"]), head.get("namespace", ""), head["name"]] = each

    def all(self, *kinds: str) -> dict[str, Object]:
        """Return the objects of these kinds by KIND/NAMESPACE/NAME."""
        found = ((key, each) for key, each in self.objects.items() if each["kind"] in kinds)
        return {"/".join(filter(None, (each["kind"], *key[2:]))): each for key, each in found}

    def stored(self) -> dict[str, dict[str, bytes]]:
        """Return the data of the Secrets in the namespace argo."""
        found = {name: each["data"] for (_, _, space, name), each in self.objects.items() if space == "argo"}
        return {name: {key: base64.b64decode(value) for key, value in data.items()} for name, data in found.items()}

    def rules(self, account: str, namespace: str) -> list[Object]:
        roles, rules = self.all("Role", "ClusterRole"), []
        for binding in self.all("RoleBinding", "ClusterRoleBinding").values():
            space, role = binding["metadata"].get("namespace"), binding["roleRef"]
            if space in (None, namespace) and any(who["name"] == account for who in binding["subjects"]):
                name = f"Role/{space}/{role['name']}" if role["kind"] == "Role" else f"ClusterRole/{role['name']}"
                rules += roles.get(name, {}).get("rules", [])
        return rules

    def allows(self, account: str, asked: Object) -> bool:
        resource = "/".join(filter(None, (asked["resource"], asked.get("subresource"))))
        for rule in self.rules(account, asked["namespace"]):
            named = asked.get("name") in rule.get("resourceNames", [asked.get("name")])
            what = asked["group"] in rule["apiGroups"] and resource in rule["resources"]
            if named and what and asked["verb"] in rule["verbs"]:
                return True
        return False

    def _review(self, token: str, spec: Object) -> Object:
        """Return the status of an access review or a rules review."""
        account = token.removeprefix(ISSUED)
        if "resourceAttributes" in spec:
            return {"allowed": token == TOKEN or self.allows(account, spec["resourceAttributes"])}
        return {"resourceRules": self.rules(account, spec["namespace"]), "incomplete": False}

    def _answer(self, request: Request) -> Reply:
        self.seen.append(request)
        url = urlsplit(request.path)
        if url.path.endswith("/log"):
            return self.logs[url.path.split("/")[-2]]
        if not (found := PATH.fullmatch(url.path)):
            served = self.versions.get(url.path.removeprefix("/apis/"))
            group = {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": each} for each in served or ()]}
            return reply(200, group) if served else _status(404, "not served")
        token = request.headers["authorization"].removeprefix("Bearer ")
        account = token.removeprefix(ISSUED)
        if token != TOKEN and f"ServiceAccount/kube-system/{account}" not in self.all("ServiceAccount"):
            return _status(401, "Unauthorized")
        group, version, namespace, plural, name = (each or "" for each in found.groups())
        body = json.loads(request.body) if request.body else {}
        if code := self.refusals.get((request.method, plural)):
            return _status(code, f"denied: {body}")
        if plural in ("selfsubjectaccessreviews", "selfsubjectrulesreviews"):
            return reply(201, body | {"status": self._review(token, body["spec"])})
        if (group, plural) not in self.kinds:
            return _status(404, "not served")
        if request.method == "GET" and not name:
            label, _, value = parse_qs(url.query).get("labelSelector", [""])[0].partition("=")
            only = parse_qs(url.query).get("fieldSelector", [""])[0].partition("metadata.name=")[2]
            items = [
                {key: part for key, part in each.items() if key not in ("apiVersion", "kind")}
                for key, each in self.objects.items()
                if key[:2] == (group, plural) and namespace in ("", key[2]) and _has(each, label, value)
                if only in ("", key[3])
            ]
            head = {"apiVersion": f"{group}/{version}".lstrip("/"), "kind": f"{self.kinds[group, plural]}List"}
            return reply(200, head | {"metadata": {"resourceVersion": str(next(self._numbers))}, "items": items})
        return self._one(request.method, (group, plural, namespace, name or body["metadata"]["name"]), body)

    def _one(self, method: str, key: tuple[str, str, str, str], body: Object) -> Reply:
        if (key in self.objects) == (method == "POST"):
            return _status(409 if method == "POST" else 404, "no", details={"name": key[3]})
        if method != "GET":
            self.writes.append(f"{method} {'/'.join(filter(None, key[1:]))}")
        if method in ("POST", "PUT"):
            self.put(body)
        return reply(200, self.objects.pop(key) if method == "DELETE" else self.objects[key])


def _has(each: Object, label: str, value: str) -> bool:
    labels = each["metadata"].get("labels", {})
    return not label or (label in labels and value in ("", labels[label]))


def _status(code: int, message: str, **more: Any) -> Reply:
    return reply(code, {"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": message} | more)
