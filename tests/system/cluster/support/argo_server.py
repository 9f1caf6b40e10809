"""Helpers that run Argo Server, call its API as the web UI does, and provide a fake artifact repository."""

import json
import re
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import yaml

from ci.cluster.settings import node_ip
from tests.system.cluster.support.management import ROOT, Management, Object, Run, wait_for

NAME = "argo-server-test"
"""The name and cluster label of the objects that these tests create."""


@dataclass(frozen=True)
class Server:
    management: Management
    url: str
    token: str

    def fetch(self, path: str, method: str = "GET", body: Object | None = None) -> str:
        data = None if body is None else json.dumps(body).encode()
        request = Request(f"{self.url}/{path}", data, {"Authorization": f"Bearer {self.token}"}, method=method)
        try:
            with urlopen(request, timeout=60) as answer:
                return str(answer.read().decode())
        except HTTPError as error:
            error.close()  # it holds the connection
            raise

    def ask(self, path: str, method: str = "GET", body: Object | None = None) -> Object:
        return dict(json.loads(self.fetch(f"api/v1/{path}", method, body)))

    def answers(self) -> bool:
        """Return whether the server's API responds. Its web pages are available earlier than the API."""
        try:
            return bool(self.ask("version"))
        except OSError:
            return False

    def submit(self, template: str, *parameters: str) -> Run:
        options = {"parameters": [f"clusterName={NAME}", *parameters]}
        form = {"resourceKind": "WorkflowTemplate", "resourceName": template, "submitOptions": options}
        made = wait_for(f"{template} to reach the server's cache", lambda: self._submitted(form))
        return Run(self.management, made["metadata"]["name"])

    def _submitted(self, form: Object) -> Object | None:
        try:
            return self.ask("workflows/argo/submit", "POST", form)
        except HTTPError as error:
            if error.code != 404:
                raise
            return None

    def press(self, button: str, run: Run) -> Run:
        return Run(self.management, self.ask(f"workflows/argo/{run.name}/{button}", "PUT", {})["metadata"]["name"])


def put(management: Management, kind: str, name: str, version: str = "v1", **content: object) -> str:
    metadata = {"name": name, "namespace": "argo", "labels": {"capi-rollout/cluster": NAME}}
    management.apply(json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, **content}))
    return name


@contextmanager
def serving(management: Management) -> Iterator[Server]:
    """Start Argo Server as in docs/compatibility.md. It listens on all addresses and requires a token."""
    page = (ROOT / "docs/compatibility.md").read_text(encoding="utf-8")
    (snippet,) = re.findall(r"```yaml\n(data:\n  columns:.*?)```", page, re.DOTALL)
    settings = put(management, "ConfigMap", NAME, **yaml.safe_load(snippet))
    try:
        with listening(management, "--namespaced", "--configmap", settings) as server:
            yield server
    finally:
        kinds = "workflows,workflowtemplates,configmaps,secrets"
        management.kubectl("-n", "argo", "delete", kinds, "-l", f"capi-rollout/cluster={NAME}")


@contextmanager
def listening(management: Management, *more: str) -> Iterator[Server]:
    """Run an Argo Server process on a free port, without creating any Kubernetes objects."""
    token = management.kubectl("-n", "argo", "create", "token", "argo-server").strip()
    with closing(socket.create_server(("127.0.0.1", 0))) as free:
        port = free.getsockname()[1]
    flags = f"-n argo --auth-mode client --secure=false -p {port} --loglevel warn"
    with subprocess.Popen(("argo", "server", *flags.split(), *more), env=management.environment) as process:
        try:
            server = Server(management, f"http://127.0.0.1:{port}", token)
            wait_for("argo server", server.answers)
            yield server
        finally:
            process.kill()


@contextmanager
def store(management: Management, status: int) -> Iterator[Object]:
    """Run a fake Artifactory and yield an artifactRepositoryRef to it. Uploads get the HTTP code `status`."""
    files: dict[str, bytes] = {}

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            files[self.path] = b""
            while size := int(self.rfile.readline(), 16):  # chunked transfer encoding
                files[self.path] += self.rfile.read(size + 2)[:-2]
            self.rfile.readline()
            self.send_response(status)
            self.end_headers()

        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(files[self.path])

    login = {"name": put(management, "Secret", NAME, stringData={"word": "any"}), "key": "word"}
    with ThreadingHTTPServer((node_ip(), 0), Handler) as server:
        url = f"http://{node_ip()}:{server.server_port}"
        settings = json.dumps({"artifactory": {"repoURL": url, "usernameSecret": login, "passwordSecret": login}})
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield {"configMap": put(management, "ConfigMap", f"{NAME}-store", data={"it": settings}), "key": "it"}
        finally:
            server.shutdown()
