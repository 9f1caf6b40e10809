"""A fake Cluster API runtime extension that accepts in-place updates of a test cluster's workers.

It changes no Node.
"""

import base64
import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ci.cluster.settings import PKI
from tests.system.cluster.gate.support.lab import Lab
from tests.system.cluster.gate.support.verdict import Object, condition
from tests.system.cluster.support.management import wait_for_lab

API = "hooks.runtime.cluster.x-k8s.io/v1alpha1"
HOOKS = ("CanUpdateMachineSet", "UpdateMachine")
WAITING = "applying the configuration"


@dataclass
class Extension:
    """A fake Cluster API runtime extension for in-place updates; tests may change its fields while it serves."""

    seconds: float = 5
    """The simulated duration of one machine's in-place update, in seconds."""
    failing: bool = False
    started: dict[tuple[str, str], float] = field(default_factory=dict)
    """The time of the first UpdateMachine call, by (Machine name, template hash)."""

    def answer(self, request: Object) -> Object:
        hook = request["kind"].removesuffix("Request")
        handlers = {"Discovery": self._discover, "CanUpdateMachineSet": self._accept, "UpdateMachine": self._update}
        return {"apiVersion": API, "kind": f"{hook}Response", "status": "Success", **handlers[hook](request)}

    def _discover(self, _: Object) -> Object:
        hooks = ({"name": hook.lower(), "requestHook": {"apiVersion": API, "hook": hook}} for hook in HOOKS)
        return {"handlers": [each | {"timeoutSeconds": 30} for each in hooks]}

    def _accept(self, request: Object) -> Object:
        """Return a patch that turns the current MachineSet into the desired one, so Cluster API updates in place."""
        version = request["desired"]["machineSet"]["spec"]["template"]["spec"]["version"]
        patch = json.dumps({"spec": {"template": {"spec": {"version": version}}}})
        return {"machineSetPatch": {"patchType": "JSONMergePatch", "patch": _encoded(patch.encode())}}

    def _update(self, request: Object) -> Object:
        metadata, now = request["desired"]["machine"]["metadata"], time.monotonic()
        began = self.started.setdefault((metadata["name"], metadata["labels"]["machine-template-hash"]), now)
        if self.failing:
            return {"status": "Failure", "message": "the image does not exist"}
        return {"retryAfterSeconds": 2, "message": WAITING} if now - began < self.seconds else {"retryAfterSeconds": 0}


@contextmanager
def updating_in_place(lab: Lab) -> Iterator[Extension]:
    """Serve a fake in-place update extension, registered only for the test cluster's namespace, during the block.

    Cluster API allows one extension per hook and namespace. It cannot start while an ExtensionConfig is unreachable, so
    the server outlives that object. If this process is killed, deleting the test cluster's Namespace removes the
    object.
    """
    extension, name = Extension(), lab.namespace
    with _serving(extension) as port:
        try:
            lab.management.apply(json.dumps(_config(lab, port)))
            wait_for_lab(f"ExtensionConfig {name} to be discovered", lambda: _is_discovered(lab))
            yield extension
        finally:
            lab.management.kubectl("delete", "extensionconfig", name, "--ignore-not-found")


def _is_discovered(lab: Lab) -> bool:
    config = json.loads(lab.kubectl("get", "extensionconfig", lab.namespace, "-o", "json"))
    return condition(config, "Discovered") == "True"


def _config(lab: Lab, port: int) -> Object:
    uid = lab.kubectl("get", "namespace", lab.namespace, "-o", "jsonpath={.metadata.uid}")
    owner = {"apiVersion": "v1", "kind": "Namespace", "name": lab.namespace, "uid": uid}
    return {
        "apiVersion": "runtime.cluster.x-k8s.io/v1beta2",
        "kind": "ExtensionConfig",
        "metadata": {"name": lab.namespace, "ownerReferences": [owner]},
        "spec": {
            "clientConfig": {"url": f"https://127.0.0.1:{port}", "caBundle": _encoded((PKI / "ca.crt").read_bytes())},
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": lab.namespace}},
        },
    }


def _encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


@contextmanager
def _serving(extension: Extension) -> Iterator[int]:
    """Serve the extension over HTTPS on loopback, where the Cluster API controllers can reach it,
    and yield the port.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            body = json.dumps(extension.answer(request)).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Keep the requests out of the test's output."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(PKI / "webhook/tls.crt", PKI / "webhook/tls.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
