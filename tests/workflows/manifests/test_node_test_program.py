"""The node test's decisions. `tests/system/node_test` runs the whole program on a network."""

import json
import socket
import struct
import threading

import pytest

from guards.shared.node_test import POD_TESTS
from workflows.manifests.node_test import objects, program
from workflows.manifests.node_test.program import Outcome

PASS, FAIL = Outcome("pass", "yes"), Outcome("fail", "no")


def test_it_makes_the_tests_that_a_run_expects():
    assert tuple(program.TESTS) == POD_TESTS


def test_a_detail_stays_on_one_short_line():
    line = program.format_line("dns", Outcome("fail", "a\nb\x1b" + "c" * 999), now=0)
    assert line.startswith("1970-01-01T00:00:00Z dns fail a b c")
    assert (line.count("\n"), len(line) < 200) == (1, True)


def test_only_a_young_pod_repeats_a_test_quickly_until_it_passes():
    assert program.pause_after(FAIL, 5) < program.pause_after(FAIL, 600) == program.pause_after(PASS, 5)
    assert program.pause_after(PASS, 5) + program.TEST_SECONDS < 15


def test_one_attempt_is_enough_and_any_error_is_a_failure():
    assert program.try_until_decided([lambda: FAIL, lambda: 1 / 0, lambda: PASS]) == PASS
    assert program.try_until_decided([lambda: FAIL, lambda: 1 / 0]) == ("fail", "division by zero")


@pytest.mark.thorough
def test_an_attempt_that_hangs_neither_blocks_the_next_nor_the_result(monkeypatch):
    monkeypatch.setattr(program, "TEST_SECONDS", 1)
    release = threading.Event()
    assert program.try_until_decided([release.wait, lambda: PASS]) == PASS
    assert program.try_until_decided([release.wait]).result == "fail"
    release.set()


def endpoint(node, *, ready=True):
    return {"addresses": [f"address-of-{node}"], "conditions": {"ready": ready}, "nodeName": node}


@pytest.mark.parametrize(
    ("slices", "more", "result"),
    [
        ([[endpoint("own"), endpoint("down", ready=False)], [endpoint("other")]], "", "pass"),
        ([[endpoint("own"), endpoint("down", ready=False)]], "", "skip"),
        ([None], "", "skip"),
        ([[endpoint("own")]], "next-page", "fail"),
        ([], "", "fail"),
    ],
)
def test_peers_are_skipped_only_if_all_endpoints_are_known(tmp_path, monkeypatch, slices, more, result):
    page = {"metadata": {"continue": more}, "items": [{"endpoints": endpoints} for endpoints in slices]}
    (tmp_path / "namespace").write_text("any")
    monkeypatch.setenv("NODE_NAME", "own")
    monkeypatch.delenv("NODE_TEST_SERVICE_HOST", raising=False)
    monkeypatch.setattr(program, "ACCOUNT_FOLDER", tmp_path)
    monkeypatch.setattr(program, "_get_from_api", lambda _: json.dumps(page))
    monkeypatch.setattr(program, "_ask_peer", lambda address: PASS if address == "address-of-other" else FAIL)
    assert program.try_peers().result == result


@pytest.mark.parametrize(
    ("flags", "records", "dns", "resolver"),
    [
        (0x8180, 1, "pass", "pass"),
        (0x8180, 0, "fail", "pass"),
        (0x8183, 0, "fail", "pass"),
        (0x8182, 0, "fail", "fail"),
        (0x8185, 0, "fail", "fail"),
        (0x0100, 1, "fail", "fail"),
    ],
    ids=["a record", "no record", "NXDOMAIN", "SERVFAIL", "REFUSED", "no response"],
)
def test_cluster_dns_must_know_the_name_and_the_resolver_need_not(tmp_path, monkeypatch, flags, records, dns, resolver):
    (tmp_path / "resolv.conf").write_text("# nameserver 127.0.0.2\nnameserver 127.0.0.1\n")
    monkeypatch.setattr(program, "RESOLV_CONF", tmp_path / "resolv.conf")
    monkeypatch.setattr(program, "ATTEMPTS", 1)
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        server.settimeout(5)
        monkeypatch.setattr(program, "DNS_PORT", server.getsockname()[1])

        def answer_twice():
            for _ in range(2):
                query, sender = server.recvfrom(512)
                server.sendto(query[:2] + struct.pack("!5H", flags, 1, records, 0, 0) + query[12:], sender)

        (thread := threading.Thread(target=answer_twice)).start()
        results = program._ask_dns("127.0.0.1", "a.arpa", 12, must_exist=True).result, program.try_resolver().result
        thread.join()
    assert results == (dns, resolver)


def test_a_node_without_a_name_server_fails(tmp_path, monkeypatch):
    (tmp_path / "resolv.conf").write_text("search lan\n")
    monkeypatch.setattr(program, "RESOLV_CONF", tmp_path / "resolv.conf")
    assert program.try_resolver().result == "fail"


def test_another_program_replaces_the_pods(tmp_path, monkeypatch):
    daemon_set = objects.build_node_test("python:3")[-1]
    assert objects.is_current(daemon_set, "python:3")
    (tmp_path / "program.py").write_text("print()")
    monkeypatch.setattr(objects, "files", lambda _: tmp_path)
    assert objects.build_node_test("python:3")[-1]["spec"]["template"] != daemon_set["spec"]["template"]
    assert not objects.is_current(daemon_set, "python:3")
