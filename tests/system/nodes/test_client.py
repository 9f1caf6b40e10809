"""Tests that the write-loss measuring client detects failures, using a loopback server that loses writes."""

import ast
import json
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from tests.system.nodes import client, sql
from tests.system.nodes.client import ConfigMaps, EtcdKeys, Gauge, Server, Servers, Unavailable, Writer, voters


class Handler(BaseHTTPRequestHandler):
    """Serves the few calls of Kubernetes and etcd that the client makes."""

    server: Backend

    def do_GET(self) -> None:
        self.reply({"items": self.server.stored})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.endswith(("/put", "/configmaps")) and self.server.code == 200:
            self.server.stored.append(body)
        self.reply({"kvs": self.server.stored} | self.server.status)

    def reply(self, body: object) -> None:
        self.send_response(self.server.code)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: object) -> None:
        pass


class Backend(HTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.stored: list[Any] = []
        self.status: dict[str, Any] = {}
        self.code = 200


@pytest.fixture
def backends() -> Iterator[list[Backend]]:
    servers = [Backend() for _ in range(3)]
    for each in servers:
        threading.Thread(target=each.serve_forever, args=(0.001,), daemon=True).start()
    yield servers
    for each in servers:
        each.shutdown()
        each.server_close()


def members(backends: list[Backend]) -> Servers:
    return Servers(lambda: [each.address for each in backends])


def test_client_that_measures_data_loss_counts_a_missing_or_changed_value_as_a_lost_write(
    backends: list[Backend],
) -> None:
    writer, stored = Writer(ConfigMaps(Server(backends[0].address))), backends[0].stored
    for _ in range(3):
        writer.step()
    assert writer.lost() == []
    stored[0]["data"]["v"] = "another value"
    missing = stored.pop()
    assert writer.lost() == [stored[0]["metadata"]["name"], missing["metadata"]["name"]]


def test_write_loss_measuring_client_does_not_count_a_write_that_got_http_503_as_acknowledged(
    backends: list[Backend],
) -> None:
    writer = Writer(ConfigMaps(Server(backends[0].address)))
    backends[0].code = 503
    with pytest.raises(Unavailable):
        writer.step()
    assert writer.acknowledged == {}


def test_client_counts_an_acknowledged_write_as_lost_only_if_no_etcd_member_has_it(backends: list[Backend]) -> None:
    writer = Writer(EtcdKeys(members(backends)))
    writer.step()
    backends[2].stored.append(backends[0].stored.pop())
    assert writer.lost() == []
    backends[2].stored.clear()
    assert writer.lost() == list(writer.acknowledged) != []


@pytest.mark.parametrize("times", [(0, 7, 8, 9), (0, 1, 8, 9), (0, 1, 2, 9)], ids=["first", "between", "last"])
def test_longest_gap_in_writes_includes_the_time_before_the_first_write_and_after_the_last(
    backends: list[Backend], times: tuple[int, ...]
) -> None:
    writer = Writer(ConfigMaps(Server(backends[0].address)), iter(times).__next__)
    write, writer.step = writer.step, lambda: None
    with writer:
        write()
        write()
    assert writer.longest_gap() == 7


@pytest.mark.parametrize(
    ("third", "code", "expected"),
    [({}, 200, 3), ({"isLearner": True}, 200, 2), ({"leader": None}, 200, 2), ({}, 503, 2)],
    ids=["voter", "learner", "no leader", "error"],
)
def test_etcd_voter_count_includes_only_responding_non_learners_that_have_a_leader(
    backends: list[Backend], third: dict[str, Any], code: int, expected: int
) -> None:
    for index, each in enumerate(backends):
        each.status = {"header": {"member_id": index}, "leader": "1"}
    backends[2].status |= third
    backends[2].code = code
    with closing(members(backends)) as servers:
        assert voters(servers) == expected


def test_error_in_the_background_measurement_thread_is_raised_when_its_context_manager_exits() -> None:
    measured = threading.Event()

    def measure() -> int:
        measured.set()
        raise KeyError

    with pytest.raises(KeyError), Gauge(measure):
        measured.wait()


@pytest.mark.parametrize("module", [client, sql])
def test_client_that_measures_data_loss_imports_only_the_standard_library(module: ModuleType) -> None:
    nodes = list(ast.walk(ast.parse(Path(module.__file__).read_text())))
    names = [each.module for each in nodes if isinstance(each, ast.ImportFrom)]
    names += [alias.name for each in nodes if isinstance(each, ast.Import) for alias in each.names]
    assert {name.partition(".")[0] for name in names if name != client.__name__} <= sys.stdlib_module_names
