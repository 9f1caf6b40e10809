"""Tests that a failing storage check holds the next machine, and the end of the run, after each replacement."""

import base64
import json
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import yaml

from ci.cluster.settings import API_PORT, NETNS, NODE_IP
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.gate.support.provision import _install
from tests.system.cluster.gate.test_interruptions import kill
from tests.system.cluster.support.management import Object, Run

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

STABLE = 10
TIMEOUT = 100
"""The run's workersTimeout in seconds; one wait in the test deliberately lasts longer."""
AWKWARD = '{{workflow.name}} {{=1+1}} $(HOME) $$ "\\n"'
"""Text that Argo or the kubelet would alter if they expanded it as a template or variable reference."""


def configure(lab: Lab, *checks: Object) -> None:
    site = yaml.safe_load(lab.site.read_text())
    site["clusters"][0]["checks"] = [check | {"stableFor": f"{STABLE}s"} for check in checks]
    lab.site.write_text(yaml.safe_dump(site))
    shutil.rmtree(lab.site.parent / "overlay")
    _install(lab.management, lab.site)


def doctor(lab: Lab) -> list[str]:
    done = lab.management.workflows("doctor", "--site", str(lab.site), "-o", "json")
    print(rows := [row for row in json.loads(done.stdout)["checks"] if "health-checks" in row.values()])
    return [row["result"] for row in rows]


def held(lab: Lab, run: Run, replaced: int, seen: str, seconds: float = 2 * STABLE) -> None:
    """Assert that after `replaced` replacements the run reports `seen`, grants no further permit and keeps running."""
    lab.until(run, f"{replaced} replacements", lambda: lab.available(WEB, 1) == replaced, 300)
    lab.reported(run, seen)
    lab.assert_held(seconds)
    assert (len(lab.seen.grants), len(lab.seen.departures), run.phase) == (replaced, replaced, "Running")


def released(lab: Lab, run: Run, recover: Callable[[], object], degrade: Callable[[], object]) -> None:
    """Make the storage healthy and assert that the next permit waits for the check's stableFor.

    Make the storage unhealthy again when the next machine is removed.
    """
    departed, recovered = len(lab.seen.departures), time.monotonic()
    lab.plan_births(WEB, {"node": "not-ready"})
    recover()
    lab.until(run, "a departure", lambda: len(lab.seen.departures) > departed, 300)
    assert lab.seen.grants[-1].at - recovered >= STABLE
    degrade()
    lab.set_node(lab.until(run, "the replacement", lab.faulty), None)


def finished(lab: Lab, run: Run, recover: Callable[[], object]) -> None:
    recover()
    lab.finish(run)
    assert lab.seen.violations() == []
    assert (lab.available(WEB, 1), len(lab.seen.grants)) == (2, 2)


def storage_crd(lab: Lab) -> str:
    """Install a StoragePool CRD in the management cluster and return its API group.

    In-memory workload clusters serve no CRDs, so the test namespace stands in for one. The CRD stays installed because
    parallel tests have cached the API discovery.
    """
    group = "storage.example.org"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "scope": "Namespaced",
        "names": {"kind": "StoragePool", "plural": "storagepools"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    name = f"storagepools.{group}"
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": name}}
    lab.management.apply(json.dumps(head | {"spec": spec}))
    lab.kubectl("wait", "--for=condition=Established", f"crd/{name}")
    return group


def store_kubeconfig(lab: Lab, group: str) -> None:
    lab.kubectl("create", "serviceaccount", "reader")
    lab.kubectl("create", "role", "reader", "--verb=list", f"--resource=storagepools.{group}")
    lab.kubectl("create", "rolebinding", "reader", "--role=reader", f"--serviceaccount={lab.namespace}:reader")
    own = json.loads(lab.kubectl("config", "view", "--flatten", "--minify", "-o", "json"))
    own["clusters"][0]["cluster"]["server"] = f"https://{NODE_IP}:{API_PORT}"
    own["users"][0]["user"] = {"token": lab.kubectl("create", "token", "reader").strip()}
    data = {f"{lab.namespace}.{CLUSTER}": base64.b64encode(json.dumps(own).encode()).decode()}
    head = {"name": "capi-rollout-kubeconfigs", "namespace": lab.namespace}
    lab.management.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": head, "data": data}))


def test_failing_check_on_a_kubernetes_object_delays_each_removal_and_the_end_of_the_run(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    group = storage_crd(lab)

    def health(value: str) -> Callable[[], None]:
        head = {"name": "data", "namespace": lab.namespace}
        body = {"apiVersion": f"{group}/v1", "kind": "StoragePool", "metadata": head}
        return lambda: lab.management.apply(json.dumps(body | {"status": {"health": value, "note": AWKWARD}}))

    objects = {"apiVersion": f"{group}/v1", "kind": "StoragePool"}
    workload = {"namespace": lab.namespace, "expression": "object.status.health == 'ok'"}
    management = {"cluster": "management", "name": "data", "expression": f"object.status.note == r'{AWKWARD}'"}
    health("ok")()
    configure(lab, {"name": "pool", "objects": objects | workload}, {"name": "text", "objects": objects | management})
    assert doctor(lab) == ["bad", "good"]  # the kubeconfig is missing
    store_kubeconfig(lab, group)
    assert doctor(lab) == ["good", "good"]

    health("rebuilding-0")()
    lab.commit(1, WEB)
    assert "rebuilding-0" in lab.cli("plan", "--scope", "workers", "-o", "json")
    run = lab.submit("workers", "--workers-timeout", f"{TIMEOUT}s")
    held(lab, run, 0, "rebuilding-0")
    released(lab, run, health("ok"), health("rebuilding-1"))
    held(lab, run, 1, "rebuilding-1", TIMEOUT)
    assert "rebuilding-1" in lab.cli("status", "-o", "json")
    kill(lab, run, "workers")
    held(lab, run, 1, "rebuilding-1")
    released(lab, run, health("ok"), health("rebuilding-2"))
    held(lab, run, 2, "rebuilding-2", 45)
    finished(lab, run, health("ok"))


class Prometheus:
    """A real Prometheus that scrapes one gauge. Both listen only in the cluster's network namespace."""

    def __init__(self, program: str, folder: Path) -> None:
        assert Path("/proc/thread-self/ns/net").stat().st_ino == NETNS.stat().st_ino
        self.rebuilding = 0
        outer = self

        class Metrics(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.send_header("Content-Type", "text/plain; version=0.0.4")
                self.end_headers()
                self.wfile.write(f'storage_rebuilding{{pool="data"}} {outer.rebuilding}\n'.encode())

            def log_message(self, *_: object) -> None:
                pass

        self._exporter = ThreadingHTTPServer(("127.0.0.1", 0), Metrics)
        threading.Thread(target=self._exporter.serve_forever, daemon=True).start()
        with socket.create_server((NODE_IP, 0)) as free:
            self.address = f"{NODE_IP}:{free.getsockname()[1]}"
        job = {"job_name": "storage", "static_configs": [{"targets": [f"127.0.0.1:{self._exporter.server_port}"]}]}
        (folder / "config").write_text(json.dumps({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}))
        flags = f"--config.file={folder}/config --storage.tsdb.path={folder}/data --web.listen-address={self.address}"
        self._command = [program, *flags.split(), "--log.level=error"]
        self.start()

    def start(self) -> None:
        self._process = subprocess.Popen(self._command)

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait()

    def report(self, rebuilding: int) -> Callable[[], None]:
        return lambda: setattr(self, "rebuilding", rebuilding)

    def close(self) -> None:
        self.stop()
        self._exporter.shutdown()
        self._exporter.server_close()


@pytest.fixture
def prometheus(management: object, debian_program: Callable[[str, str], str], tmp_path: Path) -> Iterator[Prometheus]:
    if not NETNS.exists():
        pytest.skip("needs the test cluster's network namespace")
    server = Prometheus(debian_program("prometheus", "prometheus"), tmp_path)
    yield server
    server.close()


def test_rollout_waits_while_a_prometheus_check_fails_or_prometheus_is_unreachable(
    prometheus: Prometheus, new_lab: NewLab
) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    url, query = f"http://{prometheus.address}", 'storage_rebuilding{pool=~"data|logs$"} == bool 0'
    for wrong in ("storage_rebuilding{", "no_such_metric == bool 0"):
        configure(lab, {"name": "storage", "prometheus": {"url": url, "query": wrong}})
        assert doctor(lab) == ["bad"]
    configure(lab, {"name": "storage", "prometheus": {"url": url, "query": query}})
    assert doctor(lab) == ["good"]

    prometheus.stop()
    assert doctor(lab) == ["unknown"]
    lab.commit(1, WEB)
    run = lab.submit("workers")
    held(lab, run, 0, prometheus.address)
    released(lab, run, prometheus.start, prometheus.report(3))
    held(lab, run, 1, 'pool="data"} is 0')

    prometheus.stop()
    prometheus.report(0)()  # the storage has recovered, but Prometheus is down
    held(lab, run, 1, prometheus.address)
    kill(lab, run, "workers")
    held(lab, run, 1, prometheus.address)
    released(lab, run, prometheus.start, prometheus.report(3))
    held(lab, run, 2, 'pool="data"} is 0', 45)
    finished(lab, run, prometheus.report(0))
