"""An in-process Kubernetes API client for tests, because each kubectl call costs half a second of CPU."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml
from kubernetes import config
from kubernetes.client import ApiException
from kubernetes.dynamic import DynamicClient, Resource
from urllib3 import HTTPResponse
from urllib3.exceptions import HTTPError

Object = dict[str, Any]


class Api:
    """A Kubernetes client that takes kinds as kubectl does ("machine", "machines") and uses the
    preferred API version.
    """

    def __init__(self, kubeconfig: Path) -> None:
        self._client = DynamicClient(config.new_client_from_config(str(kubeconfig)))
        self._known: dict[str, Resource] = {}
        self._discovery = threading.Lock()

    def get(self, kind: str, name: str, namespace: str) -> Object:
        return self._ask("get", kind, name=name, namespace=namespace)

    def list(self, kind: str, namespace: str, labels: str) -> list[Object]:
        items: list[Object] = self.listing(kind, namespace, labels)["items"]
        return items

    def listing(self, kind: str, namespace: str, labels: str) -> Object:
        """Return the List object, including the resourceVersion from which a watch can continue."""
        return self._ask("get", kind, namespace=namespace, label_selector=labels)

    def labels(self, kind: str, name: str, namespace: str) -> dict[str, str]:
        """Return the labels of an object. The server answers this list from its cache, and sends only metadata."""
        accept = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}
        named = {"namespace": namespace, "field_selector": f"metadata.name={name}"}
        found = self._ask("get", kind, **named, header_params=accept)["items"]
        assert found, f"no {kind} {name} in {namespace}"
        return found[0]["metadata"].get("labels", {})

    def create(self, kind: str, body: Object, namespace: str) -> Object:
        return self._ask("create", kind, body=body, namespace=namespace)

    def patch(self, kind: str, name: str, change: Object, namespace: str, **options: str) -> None:
        merge = "application/merge-patch+json"
        self._ask("patch", kind, name=name, namespace=namespace, body=change, content_type=merge, **options)

    def patch_status(self, kind: str, name: str, status: Object, namespace: str) -> None:
        subresource, merge = self._resource(kind).subresources["status"], "application/merge-patch+json"
        body = {"status": status}
        self._send("patch", subresource, name=name, namespace=namespace, body=body, content_type=merge).drain_conn()

    def delete_all(self, kind: str, namespace: str, **selectors: str) -> None:
        """Delete all objects that match `label_selector` or `field_selector`, without waiting."""
        self._ask("delete", kind, namespace=namespace, **selectors)

    def log(self, pod: str, namespace: str, container: str) -> str:
        log = self._resource("pods").subresources["log"]
        return self._send(
            "get", log, name=pod, namespace=namespace, query_params=[("container", container)]
        ).data.decode()

    @contextmanager
    def watch(self, kind: str, namespace: str, seconds: int, **selectors: str) -> Iterator[Iterator[Object]]:
        """Yield watch events for existing objects and later changes; leaving the block ends the
        stream in any thread.
        """
        resource = self._resource(kind)
        answer = self._send("get", resource, namespace=namespace, watch=True, timeout_seconds=seconds, **selectors)
        try:
            yield _events(answer)
        finally:
            with suppress(OSError, RuntimeError, ValueError):  # the server has already closed the watch
                answer.shutdown()

    def apply(self, manifest: str) -> None:
        """Apply the manifest server-side, forcing ownership of every field and rejecting unknown fields."""
        for document in yaml.load_all(manifest, yaml.CSafeLoader):
            for one in document.get("items", [document]):
                resource = self._client.resources.get(api_version=one["apiVersion"], kind=one["kind"])
                strict = [("fieldValidation", "Strict")]
                self._send(
                    "server_side_apply",
                    resource,
                    body=one,
                    field_manager="kubectl",
                    force_conflicts=True,
                    query_params=strict,
                ).drain_conn()

    def _ask(self, verb: str, kind: str, **arguments: Any) -> Object:
        found: Object = self._send(verb, self._resource(kind), **arguments).json()
        return found

    def _send(self, verb: str, resource: Resource, **arguments: Any) -> HTTPResponse:
        try:
            answer: HTTPResponse = getattr(self._client, verb)(resource, serialize=False, **arguments)
        except ApiException as error:
            asked = " ".join(filter(None, (verb, resource.kind, arguments.get("name"))))
            raise AssertionError(f"{asked}: {error.status} {error.body}") from error
        return answer

    def _resource(self, kind: str) -> Resource:
        with self._discovery:  # the client empties its cache of resources after each miss
            if kind not in self._known:
                served = self._client.resources
                plural = served.search(name=kind) or served.search(singular_name=kind)
                assert plural, f"the API server serves no {kind}"
                # Another test may install CloudNativePG's kind Cluster.
                plural = [one for one in plural if one.group == "cluster.x-k8s.io"] or plural
                self._known[kind] = next((one for one in plural if one.preferred), plural[0])
        return self._known[kind]


def _events(answer: HTTPResponse) -> Iterator[Object]:
    with answer, suppress(HTTPError, ValueError):  # after `shutdown`, a read can return undecrypted bytes
        yield from (event for event in map(json.loads, answer) if event["type"] != "ERROR")
