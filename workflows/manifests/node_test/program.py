"""The program of the node test's pods. It tries its Node's network, and prints `TIME TEST RESULT DETAIL` for each test.

A stock Python image runs this file from a ConfigMap, so it imports only the standard library.

Each test repeats in a thread of its own, and needs no other to pass. It makes several attempts from new source ports,
so that one dead endpoint behind a Service fails nobody.
"""

import http.client
import ipaddress
import json
import os
import queue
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

PORT = 8080
SERVICE = "node-test"
ACCOUNT_FOLDER = Path("/var/run/secrets/kubernetes.io/serviceaccount")
RESOLV_CONF = Path("/etc/resolv.conf")
DNS_PORT = 53

ATTEMPTS = 8
ATTEMPT_SECONDS = 2.0
STAGGER_SECONDS = 0.2  # after this, the next attempt starts beside an unfinished one
TEST_SECONDS = 5.0
PAUSE_SECONDS = 9.0  # with TEST_SECONDS, a test prints at least every 15 seconds
YOUNG_SECONDS = 120.0
YOUNG_PAUSE_SECONDS = 1.0  # a run waits for a new pod, whose Node may still be setting up its routes

MESSAGE_BYTES = 20_000  # in each direction; more than two jumbo frames
MAX_CONNECTIONS = 64
MAX_DETAIL_LENGTH = 160

_DNS_HEADER = struct.Struct("!2sHHHHH")
_DNS_IS_RESPONSE, _DNS_WANTS_RECURSION, _DNS_CODE_MASK = 0x8000, 0x0100, 0x000F
_DNS_TYPE_A, _DNS_TYPE_PTR, _DNS_CLASS_IN = 1, 12, 1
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


def _outcome_of(attempt: Attempt) -> Outcome:
    try:
        return attempt()
    except Exception as error:  # whatever goes wrong is a result, and the pod stays Ready
        return Outcome("fail", _describe(error))


def _describe(error: Exception) -> str:
    return str(error) or type(error).__name__


# -- peers


def try_peers() -> Outcome:
    """Exchange a large message with a pod on another Node.

    The Service picks a peer without the API server or DNS, and spreads the load. The EndpointSlices are read only if
    that gives no answer: they show whether there is a peer at all.
    """
    attempts: list[Attempt] = []
    if service := os.environ.get("NODE_TEST_SERVICE_HOST"):  # unset if the Service is newer than the pod
        attempts += [partial(_ask_peer, service)] * 6
    first = int.from_bytes(os.urandom(2), "big")
    attempts += [partial(_ask_listed_peer, first + offset) for offset in range(4)]
    return try_until_decided(attempts)


def _ask_listed_peer(position: int) -> Outcome:
    try:
        addresses = _list_peers()
    except (OSError, ValueError, http.client.HTTPException) as error:
        return Outcome("fail", f"no peer answered, and they cannot be listed: {_describe(error)}")
    if not addresses:
        return Outcome("skip", "no other Node has a ready pod")
    return _ask_peer(addresses[position % len(addresses)])


def _list_peers() -> list[str]:
    """Return the addresses of some ready pods on other Nodes. It is empty only if there are none."""
    namespace = (ACCOUNT_FOLDER / "namespace").read_text().strip()
    query = f"labelSelector=kubernetes.io%2Fservice-name%3D{SERVICE}&limit=2"  # a slice has up to 100 endpoints
    page = json.loads(_get_from_api(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?{query}"))
    if not page["items"]:
        raise ValueError(f"Service {SERVICE} has no EndpointSlice")

    addresses = []
    for endpoint_slice in page["items"]:
        for endpoint in endpoint_slice.get("endpoints") or ():
            is_ready = endpoint.get("conditions", {}).get("ready", True)
            if is_ready and endpoint.get("nodeName") != os.environ["NODE_NAME"]:
                addresses.append(endpoint["addresses"][0])
    if not addresses and page["metadata"].get("continue"):
        raise ValueError("the first EndpointSlices have no ready pod")
    return sorted(addresses)


def _ask_peer(address: str) -> Outcome:
    deadline = time.monotonic() + ATTEMPT_SECONDS
    problem = "no connection to"
    try:
        with socket.create_connection((address, PORT), ATTEMPT_SECONDS) as connection:
            problem = "connected, but no large packets to and from"
            connection.sendall(_own_message())
            node = _receive_message(connection, deadline).decode().strip()
    except OSError as error:
        return Outcome("fail", f"{problem} {address}: {_describe(error)}")
    if node == os.environ["NODE_NAME"]:
        return Outcome("fail", f"only this pod answered at {address}")
    return Outcome("pass", f"{node} answered")


def _own_message() -> bytes:
    return os.environ["NODE_NAME"].encode().ljust(MESSAGE_BYTES)


def _receive_message(connection: socket.socket, deadline: float) -> bytes:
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
    return message


def listen() -> socket.socket:
    if socket.has_dualstack_ipv6():
        return socket.create_server(("", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server(("", PORT))


def answer_peers(server: socket.socket) -> None:
    free_slots = threading.Semaphore(MAX_CONNECTIONS)

    def answer(connection: socket.socket) -> None:
        with suppress(OSError), connection:
            _receive_message(connection, time.monotonic() + ATTEMPT_SECONDS)
            connection.sendall(_own_message())
        free_slots.release()

    while True:
        free_slots.acquire()
        try:
            connection, _ = server.accept()
            threading.Thread(target=answer, args=(connection,), daemon=True).start()
        except (OSError, RuntimeError):  # the Node has no descriptor or thread to spare
            free_slots.release()
            _pause(STAGGER_SECONDS)


# -- api


def try_api() -> Outcome:
    return try_until_decided([_ask_api] * ATTEMPTS)


def _ask_api() -> Outcome:
    address = os.environ["KUBERNETES_SERVICE_HOST"]
    try:
        _get_from_api("/api")  # open to every authenticated user, and to nobody else
    except (OSError, http.client.HTTPException) as error:
        return Outcome("fail", f"{address}: {_describe(error)}")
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
            raise http.client.HTTPException(f"HTTP {response.status} {response.reason}")
        return response.read()


# -- dns and resolver


def try_dns() -> Outcome:
    return try_until_decided([_ask_cluster_dns] * ATTEMPTS)


def _ask_cluster_dns() -> Outcome:
    """Ask for the name of the API server's Service by its address, which does not depend on the cluster's domain.

    That Service has the first address of the Service range. kubeadm and Talos give cluster DNS the tenth. A lookup of
    its Service would make this test depend on the API server.
    """
    api_address = ipaddress.ip_address(os.environ["KUBERNETES_SERVICE_HOST"])
    return _ask_dns(str(api_address + 9), api_address.reverse_pointer, _DNS_TYPE_PTR, must_exist=True)


def try_resolver() -> Outcome:
    """Ask the Node's name servers, which `dnsPolicy: Default` gives to this pod as it does to CoreDNS."""
    servers = []
    for line in RESOLV_CONF.read_text(errors="replace").splitlines():
        words = line.split()
        if len(words) > 1 and words[0] == "nameserver":
            servers.append(words[1])
    if not servers:
        return Outcome("fail", f"{RESOLV_CONF} has no nameserver")
    ask = partial(_ask_dns, name="node-test.invalid", record_type=_DNS_TYPE_A, must_exist=False)
    return try_until_decided([partial(ask, servers[index % len(servers)]) for index in range(ATTEMPTS)])


def _ask_dns(server: str, name: str, record_type: int, *, must_exist: bool) -> Outcome:
    try:
        code, record_count = _query(server, name, record_type)
    except OSError as error:
        return Outcome("fail", f"{server}: {_describe(error)}")
    if must_exist and code == "NOERROR" and not record_count:
        return Outcome("fail", f"{server} has no record for {name}")
    is_answer = code == "NOERROR" or (code == "NXDOMAIN" and not must_exist)
    return Outcome("pass" if is_answer else "fail", f"{server} answered {code}")


def _query(server: str, name: str, record_type: int) -> tuple[str, int]:
    """Send one query over UDP. Return the response code and the number of records in the answer."""
    query_id = os.urandom(2)
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    question = labels + struct.pack("!BHH", 0, record_type, _DNS_CLASS_IN)
    family, kind, _, _, address = socket.getaddrinfo(
        server, DNS_PORT, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST
    )[0]
    with socket.socket(family, kind) as connection:
        connection.settimeout(ATTEMPT_SECONDS)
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


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # as process 1, it would otherwise ignore the signal
    server = listen()
    for test in TESTS:
        threading.Thread(target=_repeat, args=(test,), daemon=True).start()
    answer_peers(server)


if __name__ == "__main__":
    main()
