"""The program of the node test's pods. It tries its Node's network, and prints `TIME TEST RESULT DETAIL` for each test.

A stock Python image runs this file from a ConfigMap, so it imports only the standard library.

Each test repeats in a thread of its own, and needs no other to pass. It makes several attempts from new source ports,
so that one dead Node fails no other. The arguments name the tests to make.
"""

import http.client
import ipaddress
import json
import os
import queue
import random
import signal
import socket
import ssl
import struct
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

PORT = 8080
SERVICE = "node-test"
ACCOUNT_FOLDER = Path("/var/run/secrets/kubernetes.io/serviceaccount")
RESOLV_CONF = Path("/etc/resolv.conf")
DNS_PORT = 53

ATTEMPTS = 8
ATTEMPT_SECONDS = 2.0
PEER_SECONDS = 3.5  # includes the peer's attempt to connect back
DNS_SECONDS = 5.0  # as in libc. Talos' host DNS waits 2 seconds for each silent upstream server.
STAGGER_SECONDS = 0.2  # after this, the next attempt starts beside an unfinished one
TEST_SECONDS = 5.5
PAUSE_SECONDS = 9.0  # with TEST_SECONDS, a test prints at least every 15 seconds
YOUNG_SECONDS = 120.0
YOUNG_PAUSE_SECONDS = 1.0  # a run waits for a new pod, whose Node may still be setting up its routes

PEERS_PER_ROUND = 5  # in each address family
SLICES_PER_ROUND = 2  # a slice has up to 100 endpoints of one family
MESSAGE_BYTES = 20_000  # in each direction; more than two jumbo frames
MAX_CONNECTIONS = 64
MAX_DETAIL_LENGTH = 160

_CONNECTED_BACK = "ok"
_REFUSALS = (401, 403)
_API_ERRORS = (OSError, ValueError, http.client.HTTPException)
_DNS_HEADER = struct.Struct("!2sHHHHH")
_DNS_IS_RESPONSE, _DNS_WANTS_RECURSION, _DNS_CODE_MASK = 0x8000, 0x0100, 0x000F
_DNS_TYPE_A, _DNS_TYPE_PTR, _DNS_TYPE_AAAA, _DNS_CLASS_IN = 1, 12, 28, 1
_DNS_CODES = {0: "NOERROR", 1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED"}


class Outcome(NamedTuple):
    result: str
    detail: str


Attempt = Callable[[], Outcome]


def try_until_decided(attempts: Sequence[Attempt]) -> Outcome:
    """Return the first outcome that is no failure, or else the failure of the last attempt that has ended."""
    deadline = time.monotonic() + TEST_SECONDS
    ended: queue.SimpleQueue[tuple[int, Outcome]] = queue.SimpleQueue()
    failures: dict[int, Outcome] = {}
    started = 0

    def run(index: int) -> None:
        ended.put((index, _outcome_of(attempts[index])))

    while len(failures) < len(attempts) and (seconds := deadline - time.monotonic()) > 0:
        if started < len(attempts):
            threading.Thread(target=run, args=(started,), daemon=True).start()
            started += 1
            seconds = min(seconds, STAGGER_SECONDS)
        with suppress(queue.Empty):
            index, outcome = ended.get(timeout=seconds)
            if outcome.result != "fail":
                return outcome
            failures[index] = outcome
    return failures[max(failures)] if failures else Outcome("fail", "timed out")


def try_all(attempts: Sequence[Attempt]) -> list[Outcome]:
    """Make the attempts side by side, and return the outcome of each."""
    deadline = time.monotonic() + TEST_SECONDS
    outcomes = [Outcome("fail", "timed out")] * len(attempts)

    def run(index: int) -> None:
        outcomes[index] = _outcome_of(attempts[index])

    threads = [threading.Thread(target=run, args=(index,), daemon=True) for index in range(len(attempts))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(deadline - time.monotonic(), 0))
    return list(outcomes)


def _outcome_of(attempt: Attempt) -> Outcome:
    try:
        return attempt()
    except Exception as error:  # whatever goes wrong is a result, and the pod stays Ready
        return Outcome("fail", _describe(error))


def _describe(error: Exception) -> str:
    return str(error) or type(error).__name__


# -- peers


class PeerList:
    """Some Ready pods on other Nodes. A round reads one page of EndpointSlices, however large the cluster is.

    Keeping a few pods of each page spreads the connections over all Nodes, and outlasts an outage of the API server.
    """

    def __init__(self) -> None:
        self.is_complete = False  # the last page has been read, with no error since
        self._pages: dict[int, dict[str, list[str]]] = {}  # the addresses of each family
        self._position, self._continuation = 0, ""

    def read_next_page(self) -> None:
        try:
            self._pages[self._position], self._continuation = _list_peers(self._continuation)
        except _API_ERRORS:
            self._position, self._continuation, self.is_complete = 0, "", False  # a continuation can expire
            raise
        self._position += 1
        if not self._continuation:
            self._pages = {index: page for index, page in self._pages.items() if index < self._position}
            self._position, self.is_complete = 0, True

    def sample(self) -> list[tuple[str, str]]:
        """Return the family and the address of each pod to try."""
        known: dict[str, set[str]] = {}
        for page in self._pages.values():
            for family, addresses in page.items():
                known.setdefault(family, set()).update(addresses)
        return [(family, address) for family in sorted(known) for address in _some_of(sorted(known[family]))]


_PEERS = PeerList()


def _some_of(addresses: list[str]) -> list[str]:
    return random.sample(addresses, min(len(addresses), PEERS_PER_ROUND))


def _list_peers(continuation: str) -> tuple[dict[str, list[str]], str]:
    """Return some addresses of each family from one page, and the continuation for the next page, if there is one."""
    namespace = (ACCOUNT_FOLDER / "namespace").read_text().strip()
    selector = f"kubernetes.io/service-name={SERVICE}"
    query = urlencode({"labelSelector": selector, "limit": SLICES_PER_ROUND, "continue": continuation})
    page = json.loads(_get_from_api(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?{query}"))
    if not page["items"] and not continuation:
        raise ValueError(f"Service {SERVICE} has no EndpointSlice")

    by_family: dict[str, list[str]] = {}
    for endpoint_slice in page["items"]:
        for endpoint in endpoint_slice.get("endpoints") or ():
            is_ready = endpoint.get("conditions", {}).get("ready", True)
            if is_ready and endpoint.get("nodeName") != os.environ["NODE_NAME"]:
                address = endpoint["addresses"][0]
                by_family.setdefault("IPv6" if ":" in address else "IPv4", []).append(address)
    return {family: _some_of(found) for family, found in by_family.items()}, page["metadata"].get("continue", "")


def try_peers() -> Outcome:
    """Exchange large messages with pods on other Nodes, over a connection in each direction, in each family."""
    problem = "the first EndpointSlices have no Ready pod"
    try:
        _PEERS.read_next_page()
    except _API_ERRORS as error:
        problem = _describe(error)

    if peers := _PEERS.sample():
        outcomes = try_all([partial(_ask_listed_peer, address) for _, address in peers])
        by_family: dict[str, list[Outcome]] = {}
        for (family, _), outcome in zip(peers, outcomes, strict=True):
            by_family.setdefault(family, []).append(outcome)
        return judge_peers(by_family)
    if _PEERS.is_complete:
        return Outcome("skip", "no other Node has a Ready pod")
    return _try_unlisted_peers(problem)


def judge_peers(outcomes_by_family: dict[str, list[Outcome]]) -> Outcome:
    """Pass if most peers have answered in each family. One of two is enough, because the other may be down."""
    counts = []
    for family, outcomes in outcomes_by_family.items():
        failures = [outcome for outcome in outcomes if outcome.result == "fail"]
        answered = len(outcomes) - len(failures)
        counts.append(f"{answered} of {len(outcomes)} peers over {family}")
        if answered <= len(failures) and (answered, len(failures)) != (1, 1):
            return Outcome("fail", f"{counts[-1]}; {failures[0].detail}")
    return Outcome("pass", ", ".join(counts))


def _ask_listed_peer(address: str) -> Outcome:
    node, way_back = _exchange(address, PEER_SECONDS, asks_back=True)
    if way_back not in ("", _CONNECTED_BACK):
        return Outcome("fail", f"from {node}, {way_back}")
    return Outcome("pass", f"{node} answered")


def _try_unlisted_peers(problem: str) -> Outcome:
    """Let the Service pick a peer, so that a pod which has never reached the API server fails only the test `api`."""
    service = os.environ.get("NODE_TEST_SERVICE_HOST")  # unset if the Service is newer than the pod
    if service and try_until_decided([partial(_ask_any_peer, service)] * ATTEMPTS).result == "pass":
        return Outcome("pass", f"one peer; the others cannot be listed: {problem}")
    return Outcome("fail", f"no peer answered and connected back, and they cannot be listed: {problem}")


def _ask_any_peer(service: str) -> Outcome:
    """A single answer must prove both directions, since it stands for all peers."""
    _, way_back = _exchange(service, PEER_SECONDS, asks_back=True)
    return Outcome("pass" if way_back == _CONNECTED_BACK else "fail", way_back)


def _exchange(address: str, seconds: float, *, asks_back: bool) -> tuple[str, str]:
    """Send `NODE [ADDRESS]`, and return the two parts of the answer `NODE [WAY_BACK]`.

    Given an address, the peer first connects to it, and reports how that went.
    """
    deadline = time.monotonic() + seconds
    problem = "no connection to"
    try:
        with socket.create_connection((address, PORT), ATTEMPT_SECONDS) as connection:
            problem = "connected, but no large packets to and from"
            _send_message(connection, connection.getsockname()[0] if asks_back else "")
            node, way_back = _receive_message(connection, deadline)
    except OSError as error:
        raise OSError(f"{problem} {address}: {_describe(error)}") from error
    if node == os.environ["NODE_NAME"]:
        raise OSError(f"only this pod answered at {address}")
    return node, way_back


def _send_message(connection: socket.socket, text: str) -> None:
    connection.sendall(f"{os.environ['NODE_NAME']} {text}".encode().ljust(MESSAGE_BYTES))


def _receive_message(connection: socket.socket, deadline: float) -> tuple[str, str]:
    """Return the name of the sender's Node, and its text."""
    message = b""
    while len(message) < MESSAGE_BYTES:
        seconds = deadline - time.monotonic()
        if seconds <= 0:
            raise TimeoutError("timed out")
        connection.settimeout(seconds)
        part = connection.recv(MESSAGE_BYTES - len(message))
        if not part:
            raise ConnectionError("the connection was closed")
        message += part
    node, _, text = message.decode(errors="replace").strip().partition(" ")
    return node, text


def listen() -> socket.socket:
    if socket.has_dualstack_ipv6():
        return socket.create_server(("", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server(("", PORT))


def answer_peers(server: socket.socket) -> None:
    free_slots = threading.Semaphore(MAX_CONNECTIONS)

    def answer(connection: socket.socket) -> None:
        with suppress(OSError, ValueError), connection:
            _, address = _receive_message(connection, time.monotonic() + ATTEMPT_SECONDS)
            _send_message(connection, _connect_back(address) if address else "")
        free_slots.release()

    while True:
        free_slots.acquire()
        try:
            connection, _ = server.accept()
            threading.Thread(target=answer, args=(connection,), daemon=True).start()
        except (OSError, RuntimeError):  # the Node has no descriptor or thread to spare
            free_slots.release()
            _pause(STAGGER_SECONDS)


def _connect_back(address: str) -> str:
    """The caller names its address, because a Service can hide it. Raises ValueError for any other text."""
    try:
        _exchange(str(ipaddress.ip_address(address.partition("%")[0])), ATTEMPT_SECONDS, asks_back=False)
    except OSError as error:
        return str(error)
    return _CONNECTED_BACK


# -- api


class TokenRefused(http.client.HTTPException):
    """An API server has answered, so it is not merely down."""


def try_api() -> Outcome:
    """Pass if some API server accepts the token, and none refuses it. One that gives no answer may be down."""
    outcomes = {outcome.result: outcome for outcome in try_all([_ask_api] * ATTEMPTS)}
    if refusal := outcomes.get("refused"):
        return Outcome("fail", refusal.detail + (", but not from every API server" if "pass" in outcomes else ""))
    return outcomes.get("pass") or outcomes["fail"]


def _ask_api() -> Outcome:
    address = os.environ["KUBERNETES_SERVICE_HOST"]
    try:
        _get_from_api("/api")  # open to every authenticated user, and to nobody else
    except _API_ERRORS as error:
        return Outcome("refused" if isinstance(error, TokenRefused) else "fail", f"{address}: {_describe(error)}")
    return Outcome("pass", f"{address} accepted the token")


def _get_from_api(path: str) -> bytes:
    """Return the body of a successful GET. The token and the CA are read each time, as the kubelet replaces them."""
    token = "".join((ACCOUNT_FOLDER / "token").read_text().split())  # the error for a line break would quote it
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the default context of Python 3.13 rejects older clusters' CAs
    context.load_verify_locations(ACCOUNT_FOLDER / "ca.crt")
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    with closing(http.client.HTTPSConnection(host, port, timeout=ATTEMPT_SECONDS, context=context)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        if response.status != http.client.OK:
            error = TokenRefused if response.status in _REFUSALS else http.client.HTTPException
            raise error(f"HTTP {response.status} {response.reason}")
        return response.read()


# -- dns and resolver


def try_dns() -> Outcome:
    """Look up the API server's Service as an ordinary pod does, with the name servers and the domain of its kubelet."""
    api_address = ipaddress.ip_address(os.environ["KUBERNETES_SERVICE_HOST"])
    domain = next((domain for domain in _read_resolv_conf("search") if domain.startswith("svc.")), "")
    if not domain:  # the kubelet has no clusterDomain, or no clusterDNS
        return _ask_name_servers(api_address.reverse_pointer, _DNS_TYPE_PTR, must_exist=True)
    record_type = _DNS_TYPE_A if isinstance(api_address, ipaddress.IPv4Address) else _DNS_TYPE_AAAA
    return _ask_name_servers(f"kubernetes.default.{domain.rstrip('.')}", record_type, must_exist=True)


def try_resolver() -> Outcome:
    """Ask the Node's name servers, which `dnsPolicy: Default` gives to this test's pod as it does to CoreDNS."""
    return _ask_name_servers("node-test.invalid", _DNS_TYPE_A, must_exist=False)


def _read_resolv_conf(keyword: str) -> list[str]:
    lines = (line.partition("#")[0].split() for line in RESOLV_CONF.read_text(errors="replace").splitlines())
    return [value for words in lines if words[:1] == [keyword] for value in words[1:]]


def _ask_name_servers(name: str, record_type: int, *, must_exist: bool) -> Outcome:
    servers = _read_resolv_conf("nameserver")
    if not servers:
        return Outcome("fail", f"{RESOLV_CONF} has no nameserver")
    ask = partial(_ask_dns, name=name, record_type=record_type, must_exist=must_exist)
    return try_until_decided([partial(ask, servers[index % len(servers)]) for index in range(ATTEMPTS)])


def _ask_dns(server: str, name: str, record_type: int, *, must_exist: bool) -> Outcome:
    try:
        code, record_count = _query(server, name, record_type)
    except OSError as error:
        return Outcome("fail", f"{server}: {_describe(error)}")
    if must_exist and code == "NOERROR" and not record_count:
        return Outcome("fail", f"{server} has no record for {name}")
    is_answer = code == "NOERROR" or (code == "NXDOMAIN" and not must_exist)
    return Outcome("pass" if is_answer else "fail", f"{server} answered {code} for {name}")


def _query(server: str, name: str, record_type: int) -> tuple[str, int]:
    """Send one query over UDP. Return the response code and the number of records in the answer."""
    query_id = os.urandom(2)
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    question = labels + struct.pack("!BHH", 0, record_type, _DNS_CLASS_IN)
    family, kind, _, _, address = socket.getaddrinfo(
        server, DNS_PORT, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST
    )[0]
    with socket.socket(family, kind) as connection:
        connection.settimeout(DNS_SECONDS)
        connection.connect(address)
        connection.send(_DNS_HEADER.pack(query_id, _DNS_WANTS_RECURSION, 1, 0, 0, 0) + question)
        response = connection.recv(4096)

    if len(response) >= _DNS_HEADER.size:
        response_id, flags, _, record_count, _, _ = _DNS_HEADER.unpack_from(response)
        if response_id == query_id and flags & _DNS_IS_RESPONSE:
            code = flags & _DNS_CODE_MASK
            return _DNS_CODES.get(code, f"code {code}"), record_count
    raise OSError("its answer is no DNS response")


# -- the loop

TESTS = {"peers": try_peers, "api": try_api, "dns": try_dns, "resolver": try_resolver}


def format_line(test: str, outcome: Outcome, now: float) -> str:
    detail = "".join(letter if " " <= letter <= "~" else " " for letter in outcome.detail[:MAX_DETAIL_LENGTH])
    return f"{time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(now))} {test} {outcome.result} {detail}\n"


def pause_after(outcome: Outcome, age_seconds: float) -> float:
    if outcome.result != "pass" and age_seconds < YOUNG_SECONDS:
        return YOUNG_PAUSE_SECONDS
    return PAUSE_SECONDS


def _repeat(test: str) -> None:
    start = time.monotonic()
    while True:
        outcome = _outcome_of(TESTS[test])
        line = format_line(test, outcome, time.time())
        with suppress(OSError):
            os.write(sys.stdout.fileno(), line.encode())  # one write, so that the threads' lines do not mix
        _pause(pause_after(outcome, time.monotonic() - start))


def _pause(seconds: float) -> None:
    time.sleep(seconds)  # noqa: TID251 - this file cannot import the project's clock


def main(tests: Sequence[str] = ()) -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # as process 1, it would otherwise ignore the signal
    tests = tests or list(TESTS)
    server = listen() if "peers" in tests else None
    for test in tests:
        threading.Thread(target=_repeat, args=(test,), daemon=True).start()
    if server:
        answer_peers(server)
    signal.pause()


if __name__ == "__main__":
    main(sys.argv[1:])
