"""TLS verification: the server's certificate must be from the cluster's CA, match its address and be valid now."""

import ipaddress
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509
from urllib3.exceptions import InsecureRequestWarning

from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.api.exchange import Limits
from guards.kube.api.transport import Transport
from guards.kube.errors import Unreachable
from tests.guards.kube.api.conftest import HASTY, PATIENT, FakeTime
from tests.guards.kube.api.credentials.test_connect import kubeconfig
from tests.guards.kube.api.credentials.test_service_account import service_account
from tests.guards.kube.api.test_writes import WRITES, Write
from tests.support.api import canary
from tests.support.api.faulty import Faulty, reply
from tests.support.api.tls import ELSEWHERE, HERE, ca_file, context, serving
from tests.support.api.wire import names, page
from tests.support.talos.pki import DAY, NOW, Authority, Pair


@pytest.fixture(scope="module")
def authority() -> Authority:
    return Authority(name="kubernetes")


@contextmanager
def client_of(server: Faulty, ca: Path, limits: Limits, fake_time: FakeTime | None = None) -> Iterator[Client]:
    def load() -> Endpoint:
        return Endpoint(server.url, lambda: f"Bearer {canary.TOKEN}", ca_file=str(ca))

    clocks = {"sleep": fake_time.sleep, "monotonic": fake_time.monotonic} if fake_time else {}
    made = Client(Connection("test", "default", load), limits, **clocks)
    made._discovery._versions_by_group.update({group: tuple(versions) for group, versions in server.versions.items()})
    try:
        yield made
    finally:
        made.close()


def tomorrow(own: Authority) -> Pair:
    names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(HERE))])
    return own._issue(x509.Name([]), NOW + DAY, NOW + 2 * DAY, names)


WRONG: dict[str, tuple[Callable[[Authority], Pair], str]] = {
    "another authority": (lambda _: Authority(name="evil").machine(HERE), "unable to get local issuer|self.signed"),
    "expired": (lambda own: own.machine(HERE, end=NOW - timedelta(hours=1)), "certificate has expired"),
    "not yet valid": (tomorrow, "not yet valid"),
    "another address": (lambda own: own.machine(ELSEWHERE), "IP address mismatch"),
}


@pytest.mark.thorough
def test_valid_server_certificate_from_cluster_ca_is_accepted(authority: Authority, tmp_path: Path) -> None:
    """Check that a valid certificate is accepted, as the positive control for the tests of invalid certificates."""
    with (
        serving(context(authority.machine(HERE))) as server,
        client_of(server, ca_file(tmp_path, authority), PATIENT) as client,
    ):
        assert names(client) == ["a"]
        assert server.seen[0].headers["authorization"] == f"Bearer {canary.TOKEN}"


@pytest.mark.thorough
@pytest.mark.parametrize("case", WRONG)
def test_no_read_request_is_sent_to_a_server_with_an_invalid_certificate(
    authority: Authority, tmp_path: Path, fake_time: FakeTime, case: str
) -> None:
    made, sentence = WRONG[case]
    with (
        serving(context(made(authority))) as server,
        client_of(server, ca_file(tmp_path, authority), PATIENT, fake_time) as client,
    ):
        with pytest.raises(
            Unreachable, match=rf"list machines.*https://{HERE}:\d+: its certificate: .*({sentence}).*, expected"
        ):
            names(client)
        assert (len(server.seen), len(fake_time.slept)) == (0, PATIENT.max_attempts - 1)


@pytest.mark.parametrize("write", WRITES, ids=str)
@pytest.mark.parametrize("case", WRONG)
@pytest.mark.thorough
def test_no_write_is_sent_to_server_with_invalid_certificate(
    authority: Authority, tmp_path: Path, case: str, write: Write
) -> None:
    with (
        serving(context(WRONG[case][0](authority))) as server,
        client_of(server, ca_file(tmp_path, authority), PATIENT) as client,
    ):
        with pytest.raises(Unreachable, match=f"({WRONG[case][1]})"):
            write.send(client)
        assert (len(server.seen), len(server.connections)) == (0, 1)


def answer_in_plain_text(connection: socket.socket) -> None:
    """Read the client's hello first: closing a connection with unread data would reset it."""
    connection.recv(65536)
    connection.sendall(reply(200, page("a")))


@pytest.mark.thorough
def test_plain_http_server_fails_tls_handshake(authority: Authority, tmp_path: Path, fake_time: FakeTime) -> None:
    """A plain HTTP server receives only the TLS handshake, never the request."""
    with (
        serving(None) as server,
        client_of(server, ca_file(tmp_path, authority), PATIENT, fake_time) as client,
    ):
        server.on_connection = answer_in_plain_text
        with pytest.raises(Unreachable, match="SSLError: WRONG_VERSION_NUMBER"):
            names(client)
        assert len(fake_time.slept) == PATIENT.max_attempts - 1


def drip_a_hello(server: Faulty) -> None:
    """Make the server announce a 16 KiB handshake record and send it one byte at a time."""
    send = server.endlessly(b"\x00", first=b"\x16\x03\x03\x40\x00", pause=0.05)
    assert not isinstance(send, bytes)
    server.on_connection = send


@pytest.mark.thorough
def test_never_ending_handshake_fails_at_deadline(authority: Authority, tmp_path: Path) -> None:
    with serving(None) as server, client_of(server, ca_file(tmp_path, authority), HASTY) as client:
        drip_a_hello(server)
        with pytest.raises(Unreachable, match=r"no complete response within|no answer within|timed out"):
            names(client)
        assert server.hung_up.wait(20)


@pytest.mark.thorough
def test_pod_trusts_only_service_account_ca(authority: Authority, tmp_path: Path) -> None:
    account = service_account(tmp_path / "sa", canary.TOKEN)
    (account / "ca.crt").write_bytes(authority.crt)
    with serving(context(authority.machine(HERE))) as server, serving(context(Authority().machine(HERE))) as evil:
        for reached, wrong in ((server, False), (evil, True)):
            port = reached.url.rsplit(":", 1)[1]
            pod = {"KUBERNETES_SERVICE_HOST": HERE, "KUBERNETES_SERVICE_PORT": port}
            client = Client(connect(None, None, pod, account), Limits(max_attempts=1))
            if wrong:
                with pytest.raises(Unreachable, match="its certificate"):
                    names(client)
            else:
                assert names(client) == ["a"]
            client.close()
        assert (len(server.seen), len(evil.seen)) == (1, 0)


@pytest.mark.thorough
def test_replaced_ca_file_is_used_by_next_connection(authority: Authority, tmp_path: Path) -> None:
    """Check that the CA file is read again, because the kubelet may replace it during a run that lasts hours."""
    with (
        serving(context(authority.machine(HERE))) as server,
        client_of(server, ca_file(tmp_path, Authority()), Limits(max_attempts=1)) as client,
    ):
        with pytest.raises(Unreachable, match="its certificate"):
            names(client)
        ca_file(tmp_path, authority)
        assert names(client) == ["a"]


@pytest.mark.thorough
def test_kubeconfig_ca_client_certificate_and_tls_server_name_are_used(authority: Authority, tmp_path: Path) -> None:
    """Check a handshake that needs the kubeconfig's CA, client certificate and `tls-server-name` together."""
    ours = authority.client(["admins"])
    files = {"ca": authority.crt, "crt": ours.crt, "key": ours.key}
    for name, text in files.items():
        (tmp_path / name).write_bytes(text)
    demanding = context(authority.machine(ELSEWHERE))
    demanding.load_verify_locations(tmp_path / "ca")
    demanding.verify_mode = ssl.CERT_REQUIRED
    with serving(demanding) as server:
        user = {"client-certificate": str(tmp_path / "crt"), "client-key": str(tmp_path / "key")}
        file = kubeconfig(tmp_path / "config", "a", "a", server.url, **user)
        cluster = f"certificate-authority: {tmp_path}/ca\n    tls-server-name: {ELSEWHERE}\n    server:"
        file.write_text(file.read_text().replace("server:", cluster))
        client = Client(connect(str(file), None, {}, tmp_path))
        assert names(client) == ["a"]
        client.close()


@pytest.mark.thorough
def test_ca_without_key_usage_is_accepted(authority: Authority, tmp_path: Path) -> None:
    """Check that a CA without the KeyUsage extension, like that of MicroK8s, is accepted."""
    extensions = x509.load_pem_x509_certificate(authority.crt).extensions
    assert not any(isinstance(each.value, x509.KeyUsage) for each in extensions)
    with (
        serving(context(authority.machine(HERE))) as server,
        client_of(server, ca_file(tmp_path, authority), Limits(max_attempts=1)) as client,
    ):
        assert names(client) == ["a"]


@pytest.mark.thorough
def test_a_trust_anchor_need_not_be_self_signed(authority: Authority, tmp_path: Path) -> None:
    pair = authority.machine(HERE, name="api")
    (tmp_path / "ca.crt").write_bytes(pair.crt)
    with serving(context(pair)) as server, client_of(server, tmp_path / "ca.crt", Limits(max_attempts=1)) as client:
        assert names(client) == ["a"]


@pytest.mark.thorough
def test_system_cas_are_trusted_only_when_no_ca_is_configured(
    authority: Authority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "system.crt").write_bytes(authority.crt)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.crt"))
    with serving(context(authority.machine(HERE))) as server:
        with closing(Transport(Endpoint(server.url), Limits())) as transport:
            assert transport.send("GET", server.url, {}, seconds=20).status == 200
        with (
            client_of(server, ca_file(tmp_path, Authority()), Limits(max_attempts=1)) as client,
            pytest.raises(Unreachable, match="its certificate"),
        ):
            names(client)


@pytest.mark.thorough
def test_insecure_skip_tls_verify_disables_verification(authority: Authority, tmp_path: Path) -> None:
    with serving(context(authority.machine(ELSEWHERE))) as server:
        file = kubeconfig(tmp_path / "config", "a", "a", server.url)
        file.write_text(file.read_text().replace("server:", "insecure-skip-tls-verify: true\n    server:"))
        client = Client(connect(str(file), None, {}, tmp_path))
        with pytest.warns(InsecureRequestWarning):
            assert names(client) == ["a"]
        client.close()
