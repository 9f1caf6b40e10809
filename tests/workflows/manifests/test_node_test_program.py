"""The node test's decisions. `tests/system/node_test` runs the whole program on a network."""

import http.client
import json
import socket
import struct
import threading
from collections import Counter
from urllib.parse import parse_qs, urlsplit

import pytest

from guards.shared.node_test import POD_TESTS
from workflows.manifests.node_test import program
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
    assert [each.result for each in program.try_all([release.wait, lambda: PASS])] == ["fail", "pass"]
    release.set()


def endpoint(node, *, ready=True, family=4):
    return {"addresses": [f"{node}{'.' if family == 4 else ':'}"], "conditions": {"ready": ready}, "nodeName": node}


class Peers:
    """The EndpointSlices in pages, and the pods behind them."""

    def __init__(self):
        self.slices, self.error = [], None
        self.asked, self.read_count = [], 0
        self.answers = lambda _address: True

    def get(self, path):
        if self.error:
            raise self.error
        query = parse_qs(urlsplit(path).query)
        start = int(query.get("continue", [0])[0])
        end = start + int(query["limit"][0])
        self.read_count += sum(len(each or ()) for each in self.slices[start:end])
        items = [{"endpoints": endpoints} for endpoints in self.slices[start:end]]
        return json.dumps({"metadata": {"continue": str(end)} if self.slices[end:] else {}, "items": items})

    def ask(self, address):
        self.asked.append(address)
        return PASS if self.answers(address) else FAIL


@pytest.fixture
def peers(tmp_path, monkeypatch):
    peers = Peers()
    (tmp_path / "namespace").write_text("any")
    monkeypatch.setenv("NODE_NAME", "own")
    monkeypatch.delenv("NODE_TEST_SERVICE_HOST", raising=False)
    monkeypatch.setattr(program, "ACCOUNT_FOLDER", tmp_path)
    monkeypatch.setattr(program, "_PEERS", program.PeerList())
    monkeypatch.setattr(program, "_get_from_api", peers.get)
    monkeypatch.setattr(program, "_ask_listed_peer", peers.ask)
    return peers


@pytest.mark.parametrize(
    ("slices", "results"),
    [
        ([[endpoint("own"), endpoint("down", ready=False)], [endpoint("other")]], ["pass"]),
        ([[endpoint("own"), endpoint("down", ready=False)]], ["skip"]),
        ([None], ["skip"]),
        ([[endpoint("own")], None, None], ["fail", "skip", "skip"]),
        ([[endpoint("own")], None, [endpoint("other")]], ["fail", "pass", "pass"]),
        ([[endpoint("other")], None], ["pass"]),
        ([], ["fail"]),
    ],
)
def test_peers_are_skipped_only_if_all_endpoints_are_known(peers, slices, results):
    peers.slices, peers.answers = slices, "other.".__eq__
    assert [program.try_peers().result for _ in results] == results


@pytest.mark.parametrize(("count", "fewest"), [(1, 1), (2, 1), (3, 2), (4, 3), (5, 3)])
@pytest.mark.parametrize("family", [4, 6])
def test_most_peers_must_answer_in_each_family_but_one_may_be_down(peers, count, fewest, family):
    peers.slices = [[endpoint(f"n{index}", family=each) for index in range(count)] for each in (4, 6)]
    addresses = [each["addresses"][0] for each in peers.slices[family == 6]]
    for answering in range(count + 1):
        peers.answers = lambda address, silent=addresses[answering:]: address not in silent
        assert program.try_peers().result == ("pass" if answering >= fewest else "fail")


@pytest.mark.thorough
def test_a_round_costs_the_same_in_a_large_cluster_and_its_connections_are_spread(peers):
    peers.slices = [[endpoint(f"{page}-{index}") for index in range(100)] for page in range(20)]
    rounds = 200
    assert {program.try_peers().result for _ in range(rounds)} == {"pass"}
    assert (len(peers.asked), peers.read_count) == (5 * rounds, 200 * rounds)
    by_slice = Counter(address.partition("-")[0] for address in peers.asked)
    assert (len(by_slice), max(by_slice.values()) < len(peers.asked) / 6) == (20, True)


def test_known_peers_outlast_an_outage_of_the_api_server_but_their_absence_does_not(peers):
    peers.slices = [[endpoint("other")]]
    program.try_peers()
    peers.error = TimeoutError()
    assert program.try_peers().result == "pass"
    peers.slices, peers.error = [None], None
    assert program.try_peers().result == "skip"
    peers.error = TimeoutError()
    assert program.try_peers().result == "fail"


def test_an_expired_continuation_starts_over_and_a_page_that_is_gone_is_forgotten(peers):
    peers.slices = [[endpoint("first")], None, [endpoint("gone")]]
    for _ in range(3):
        program.try_peers()
    peers.error = http.client.HTTPException("HTTP 410 Gone")
    program.try_peers()
    peers.slices, peers.error, peers.asked = [[endpoint("new")]], None, []
    program.try_peers()
    assert peers.asked == ["new."]


def test_a_peer_connects_back_only_to_an_address(monkeypatch):
    monkeypatch.setattr(program, "_exchange", lambda *_, **__: pytest.fail("it has connected"))
    with pytest.raises(ValueError, match="address"):
        program._connect_back("name.invalid")


@pytest.mark.parametrize(
    ("errors", "result"),
    [
        ([], "pass"),
        ([TimeoutError()] * 7, "pass"),
        ([http.client.HTTPException("HTTP 503")] * 7, "pass"),
        ([TimeoutError()] * 8, "fail"),
        ([program.TokenRefused("HTTP 401")], "fail"),
    ],
    ids=["all accept", "some are down", "some are stopping", "all are down", "one refuses"],
)
def test_one_api_server_must_accept_the_token_and_none_may_refuse_it(monkeypatch, errors, result):
    remaining = iter(errors)

    def get(_):
        if error := next(remaining, None):
            raise error

    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setattr(program, "_get_from_api", get)
    assert program.try_api().result == result


@pytest.mark.parametrize(
    ("api", "search", "question"),
    [
        ("10.96.0.1", "search a.svc.site.test svc.site.test site.test", ("kubernetes.default.svc.site.test", 1)),
        ("fd00::1", "search svc.cluster.local.", ("kubernetes.default.svc.cluster.local", 28)),
        ("10.96.0.1", "search lan", ("1.0.96.10.in-addr.arpa", 12)),
    ],
)
def test_dns_asks_the_name_server_and_the_domain_that_the_pod_was_given(tmp_path, monkeypatch, api, search, question):
    (tmp_path / "resolv.conf").write_text(f"{search}\nnameserver 127.0.0.7\n")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", api)
    monkeypatch.setattr(program, "RESOLV_CONF", tmp_path / "resolv.conf")
    monkeypatch.setattr(program, "_query", lambda *asked: ("NOERROR", asked == ("127.0.0.7", *question)))
    assert program.try_dns().result == "pass"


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
