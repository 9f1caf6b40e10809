"""The queries of docs/checks.md on a real Prometheus, over TLS and with basic authentication. Loopback only."""

import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from guards.checks import prometheus
from guards.checks.outcome import Outcome, State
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
    """A real Prometheus server that scrapes two fake exporters."""

    def __init__(self, url: str, folder: Path, exporters: list[Faulty]) -> None:
        self.url, self._folder, self._exporters = url, folder, exporters
        self._generation = 0

    def query(self, text: str, **secret: bytes) -> Outcome:
        check = PrometheusCheck(self.url, text, "prometheus")
        return prometheus.evaluate(check, lambda _, key: (SECRET | secret).get(key), self._folder)

    def expose(self, *metrics: str) -> None:
        """Give each exporter its metrics, and wait until Prometheus has scraped both."""
        self._generation += 1
        for exporter, text in zip(self._exporters, metrics, strict=True):
            exporter.script = [
                reply(200, f"generation {self._generation}\n{text}\n".encode(), Content_Type="text/plain")
            ]
        self.wait_for(f"count(generation == {self._generation}) == bool 2")

    def wait_for(self, text: str) -> None:
        deadline, seen = time.monotonic() + 90, ""
        while time.monotonic() < deadline:
            try:
                if (outcome := self.query(text)).state is State.PASSING:
                    return
                seen = outcome.seen
            except Unreachable as error:  # it is still starting
                seen = str(error)
            time.sleep(0.2)  # noqa: TID251 - waits for a real process
        pytest.fail(f"{text}: {seen}")


@pytest.fixture(scope="module")
def server(debian_program: Callable[[str, str], str], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    program, folder = debian_program("prometheus", "prometheus"), tmp_path_factory.mktemp("server")
    with ExitStack() as stack:
        exporters = [stack.enter_context(closing(Faulty())) for _ in range(2)]
        for exporter in exporters:
            exporter.script = [reply(503)]
        targets = [exporter.url.removeprefix("http://") for exporter in exporters]
        documents = {
            "rules.yml": {"groups": [{"name": "ceph", "rules": [ALERT]}]},
            "prometheus.yml": {
                "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                "rule_files": ["rules.yml"],
                "scrape_configs": [{"job_name": "storage", "static_configs": [{"targets": targets}]}],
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
    server.expose("ceph_health_status 0", "")
    assert server.query(documented("ceph-metrics")).state is State.PASSING
    server.expose("ceph_health_status 1", "")
    server.wait_for('ALERTS{alertname="CephHealthWarning", alertstate="pending"}')
    assert server.query(documented("ceph-metrics")) == Outcome(State.FAILING, "the value is 0")


def test_metric_query_fails_if_the_metric_is_missing(server: Server) -> None:
    server.expose("ceph_helth_status 0", "")
    assert server.query(documented("ceph-metrics")) == Outcome(State.FAILING, "the result is empty")


def test_documented_query_that_counts_healthy_replicas_fails_if_a_series_is_missing(server: Server) -> None:
    two = 'storage_healthy{disk="a"} 1\nstorage_healthy{disk="b"} 1'
    states = []
    for third in ("storage_healthy 1", "storage_healthy 0", ""):
        server.expose(two, third)
        states.append(server.query(documented("all-replicas")).state)
    assert states == [State.PASSING, State.FAILING, State.FAILING]


def test_drbd_query_fails_if_a_copy_is_stale_or_missing(server: Server) -> None:
    def copy(name: str, node: int, state: str = "UpToDate") -> str:
        series = 'drbd_device_state{{name="{}",volume="0",node="w{}",drbd_device_state="{}"}} {:d}\n'
        return "".join(series.format(name, node, each, each == state) for each in ("UpToDate", "Inconsistent"))

    others = "".join(copy(*each) for each in [("a", 1), ("a", 2), ("a", 3), ("b", 1), ("b", 2)])
    states = []
    for third in (copy("b", 3), copy("b", 3, "Inconsistent"), ""):
        server.expose(others, third)
        states.append(server.query(documented("drbd")).state)
    assert states == [State.PASSING, State.FAILING, State.FAILING]


def test_check_does_not_pass_if_the_prometheus_password_is_wrong(server: Server) -> None:
    outcome = server.query("vector(1)", password=b"wrong")
    assert outcome.state == State.UNKNOWN
    assert "HTTP 401" in outcome.seen
