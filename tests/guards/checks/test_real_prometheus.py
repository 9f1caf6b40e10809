"""The queries of the manual on a real Prometheus, over TLS and with basic authentication. Loopback only."""

import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from guards.checks import prometheus
from guards.checks.outcome import CheckOutcome, CheckState
from guards.kube.errors import Unreachable
from guards.shared.check_specs import PrometheusCheck
from tests.guards.checks.test_recipes import CHECKS
from tests.support.api.faulty import Faulty, reply
from tests.support.checks.sources import AUTHORITY

pytestmark = pytest.mark.thorough

SECRET = {"username": b"alice", "password": b"open sesame", "ca.crt": AUTHORITY.crt}
BCRYPT = "$2b$04$Vs9wAclUdBLhq5MFZMAmG.9g3/Da/Uac4/Z4be5SXfNelgsUPOx5a"
ALERT = {"alert": "CephHealthWarning", "expr": "ceph_health_status == 1", "for": "15m"}


class Server:
    """A real Prometheus server that scrapes the fake exporters of three Nodes.

    Three jobs scrape each exporter. Two set the label `node`, as Piraeus's PodMonitor does.
    """

    def __init__(self, url: str, folder: Path, exporters: list[Faulty]) -> None:
        self.url, self._folder, self._exporters = url, folder, exporters
        self._generation = 0

    def query(self, text: str, **secret: bytes) -> CheckOutcome:
        check = PrometheusCheck(self.url, text, "prometheus")
        return prometheus.evaluate(check, lambda _, key: (SECRET | secret).get(key), self._folder)

    def expose(self, *metrics: str) -> None:
        """Give each exporter its metrics, and wait until every job has scraped them."""
        self._generation += 1
        for exporter, text in zip(self._exporters, metrics, strict=True):
            exporter.script = [
                reply(200, f"generation {self._generation}\n{text}\n".encode(), Content_Type="text/plain")
            ]
        self.wait_for(f"count(generation == {self._generation}) == bool 9")

    def wait_for(self, text: str) -> None:
        deadline, seen = time.monotonic() + 90, ""
        while time.monotonic() < deadline:
            try:
                if (outcome := self.query(text)).state is CheckState.PASSING:
                    return
                seen = outcome.message
            except Unreachable as error:  # it is still starting
                seen = str(error)
            time.sleep(0.2)  # noqa: TID251 - waits for a real process
        pytest.fail(f"{text}: {seen}")


@pytest.fixture(scope="module")
def server(debian_program: Callable[[str, str], str], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    program, folder = debian_program("prometheus", "prometheus"), tmp_path_factory.mktemp("server")
    with ExitStack() as stack:
        exporters = [stack.enter_context(closing(Faulty())) for _ in range(3)]
        for exporter in exporters:
            exporter.script = [reply(503)]
        targets = [exporter.url.removeprefix("http://") for exporter in exporters]
        on_nodes = [{"targets": [target], "labels": {"node": f"w{number}"}} for number, target in enumerate(targets)]
        jobs = {"monitor": on_nodes, "second-monitor": on_nodes, "annotations": [{"targets": targets}]}
        documents = {
            "rules.yml": {"groups": [{"name": "ceph", "rules": [ALERT]}]},
            "prometheus.yml": {
                "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                "rule_files": ["rules.yml"],
                "scrape_configs": [{"job_name": name, "static_configs": configs} for name, configs in jobs.items()],
            },
            "web.yml": {
                "tls_server_config": {"cert_file": "tls.pem", "key_file": "tls.pem"},
                "basic_auth_users": {"alice": BCRYPT},
            },
        }
        for name, document in documents.items():
            (folder / name).write_text(json.dumps(document))
        (folder / "tls.pem").write_bytes(b"".join(AUTHORITY.machine("127.0.0.1")))
        with socket.create_server(("127.0.0.1", 0)) as free:
            address = f"127.0.0.1:{free.getsockname()[1]}"
        flags = "--config.file=prometheus.yml --web.config.file=web.yml --storage.tsdb.path=data --log.level=error"
        command = [program, *flags.split(), f"--web.listen-address={address}"]
        stack.callback(stack.enter_context(subprocess.Popen(command, cwd=folder)).terminate)
        started = Server(f"https://{address}", folder, exporters)
        started.wait_for("vector(1)")
        yield started


def documented(name: str) -> str:
    return CHECKS[name]["prometheus"]["query"]


def test_ceph_check_fails_on_the_health_metric_before_the_prometheus_alert_starts_firing(server: Server) -> None:
    server.expose("ceph_health_status 0", "", "")
    assert server.query(documented("ceph-metrics")).state is CheckState.PASSING
    server.expose("ceph_health_status 1", "", "")
    server.wait_for('ALERTS{alertname="CephHealthWarning", alertstate="pending"}')
    assert server.query(documented("ceph-metrics")) == CheckOutcome(CheckState.FAILING, "the value is 0")


def test_metric_query_fails_if_the_metric_is_missing(server: Server) -> None:
    server.expose("ceph_helth_status 0", "", "")
    assert server.query(documented("ceph-metrics")) == CheckOutcome(CheckState.FAILING, "the result is empty")


def drbd(**states: str) -> str:
    """Return a satellite's series for its replicas, given the state of each resource."""
    lines = []
    for name, state in states.items():
        for label in ("UpToDate", "Inconsistent", "Diskless"):
            lines.append(
                f'drbd_device_state{{name="{name}",volume="0",drbd_device_state="{label}"}} {label == state:d}'
            )
    return "\n".join(lines)


SERIES = {  # check -> what a healthy Node reports, and what a faulty one may report
    "ceph-metrics": ("ceph_health_status 0", ["ceph_health_status 1"]),
    "all-replicas": ("storage_healthy 1", ["storage_healthy 0", ""]),
    "drbd": (
        drbd(a="UpToDate", b="UpToDate"),
        [drbd(a="UpToDate", b="Inconsistent"), drbd(a="UpToDate", b="Diskless"), drbd(a="UpToDate"), ""],
    ),
}


@pytest.mark.parametrize("name", [name for name, check in CHECKS.items() if "prometheus" in check])
def test_documented_query_counts_a_node_once_however_often_it_is_scraped(server: Server, name: str) -> None:
    healthy, faults = SERIES[name]
    server.expose(healthy, healthy, healthy)
    assert server.query(documented(name)).state is CheckState.PASSING
    for metrics in [*((healthy, healthy, fault) for fault in faults), (healthy, faults[0], ""), ("", "", "")]:
        server.expose(*metrics)
        assert server.query(documented(name)).state is CheckState.FAILING, metrics


def test_check_does_not_pass_if_the_prometheus_password_is_wrong(server: Server) -> None:
    outcome = server.query("vector(1)", password=b"wrong")
    assert outcome.state == CheckState.UNKNOWN
    assert "HTTP 401" in outcome.message
