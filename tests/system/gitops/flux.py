"""Flux's real kustomize-controller, confined to one namespace, and a stand-in for source-controller."""

import hashlib
import json
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from ci.cluster.settings import BIN
from tests.system.cluster.support.management import Management, Object, wait_for

SOURCES = {"GitRepository": "gitrepositories", "OCIRepository": "ocirepositories", "Bucket": "buckets"}


@dataclass(frozen=True)
class Flux:
    management: Management
    namespace: str
    served: Path
    url: str

    def publish(self, repository: Path) -> None:
        """Serve the repository folder to Flux as the GitRepository artifact of a new commit."""
        name = secrets.token_hex(20)
        archive = Path(shutil.make_archive(str(self.served / name), "gztar", repository))
        digest = f"sha256:{hashlib.sha256(archive.read_bytes()).hexdigest()}"
        artifact = {"url": f"{self.url}/{archive.name}", "revision": f"main@sha1:{name}", "digest": digest}
        source = {"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "GitRepository"}
        metadata = {"name": "flux-system", "namespace": self.namespace}
        self.management.apply(json.dumps(source | {"metadata": metadata, "status": {"artifact": artifact}}))

    def reasons(self) -> list[str]:
        """Return the reason of each Kustomization's Ready condition."""
        statuses = (each["status"] for each in self.management.list("kustomizations", self.namespace))
        return [row["reason"] for each in statuses for row in each.get("conditions", []) if row["type"] == "Ready"]

    def message(self, name: str) -> str:
        """Return the message of a Kustomization's Ready condition."""
        conditions = self.management.get("kustomizations", name, self.namespace)["status"].get("conditions", [])
        return "".join(each["message"] for each in conditions if each["type"] == "Ready")

    def request(self, name: str) -> str:
        """Request a reconciliation as `flux reconcile` does, and return the request's token."""
        token = secrets.token_hex(4)
        request = {"metadata": {"annotations": {"reconcile.fluxcd.io/requestedAt": token}}}
        self.management.patch("kustomizations", name, request, self.namespace)
        return token

    def reconcile(self, name: str) -> None:
        """Request a reconciliation, and wait until the latest commit is applied."""
        token = self.request(name)
        source = self.management.get("gitrepositories", "flux-system", self.namespace)
        wanted = {"lastHandledReconcileAt": token, "lastAppliedRevision": source["status"]["artifact"]["revision"]}

        def is_ready() -> bool:
            status = self.management.get("kustomizations", name, self.namespace)["status"]
            conditions = [(each["type"], each["status"]) for each in status.get("conditions", [])]
            return wanted.items() <= status.items() and conditions == [("Ready", "True")]

        wait_for(f"Kustomization {name} to be Ready", is_ready, 90)


def _source_crd(kind: str, plural: str) -> Object:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    group, names = "source.toolkit.fluxcd.io", {"kind": kind, "plural": plural}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": versions}
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return crd | {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}


@contextmanager
def reconciling(management: Management, namespace: str, module: Path, folder: Path) -> Iterator[Flux]:
    """Run Flux's kustomize-controller for the duration of the `with` block; `module` is the path of its Go module.

    Nothing is pruned when it stops, and the CRDs stay installed.
    """
    crds = [path.read_text() for path in (module / "config/crd/bases").iterdir()]
    manifest = "\n---\n".join(crds + [json.dumps(_source_crd(*each)) for each in SOURCES.items()])
    management.apply(manifest)
    management.kubectl("wait", "--for=condition=Established", "-f", "-", stdin=manifest)
    flags = "--watch-all-namespaces=false", "--requeue-dependency=2s", "--metrics-addr=0", "--health-addr=0"
    env = {"KUBECONFIG": str(management.kubeconfig), "RUNTIME_NAMESPACE": namespace, "TMPDIR": str(folder)}
    with ExitStack() as stack:
        stack.callback(_remove_finalizers, management, namespace)
        handler = partial(SimpleHTTPRequestHandler, directory=folder)
        server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), handler))
        Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        stack.callback(stack.enter_context(subprocess.Popen([BIN / "kustomize-controller", *flags], env=env)).kill)
        yield Flux(management, namespace, folder, f"http://127.0.0.1:{server.server_port}")


def _remove_finalizers(management: Management, namespace: str) -> None:
    for each in management.list("kustomizations", namespace):
        management.patch("kustomizations", each["metadata"]["name"], {"metadata": {"finalizers": None}}, namespace)
