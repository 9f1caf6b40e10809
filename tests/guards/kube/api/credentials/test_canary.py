"""Self-test of the leak detector: it finds a planted secret on every output channel and in every encoding."""

import asyncio
import base64
import io
import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast
from urllib.parse import quote

import pytest
from grpclib.client import Stream

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import EVENT
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.transport import Transport
from guards.kube.errors import Unreachable
from guards.output.journal import Journal
from guards.simulator import Simulation
from guards.talos.client import TalosClient
from guards.talos.cosi_pb2 import GetRequest
from guards.talos.ports import BadCredential
from tests.guards.kube.api.conftest import HASTY
from tests.support.api.canary import KEY, TOKEN, leaks
from tests.support.api.eavesdrop import Ears
from tests.support.talos.pki import NOW, Authority, talosconfig


@pytest.fixture
def ears(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ears]:
    made = Ears(monkeypatch)
    yield made
    made.close()
    made._said.clear()
    made._errors.clear()


def every_form(secret: str) -> list[str]:
    """Return the secret as it might leak: bare, quoted, as a bearer token, and in base64 at each offset."""
    inside = [base64.b64encode(b"-" * offset + secret.encode() + b"tail").decode() for offset in range(6)]
    return [secret, repr(secret), quote(secret), f"Bearer {secret}", *inside]


@pytest.mark.parametrize("secret", [TOKEN, KEY])
def test_leak_detector_finds_a_planted_secret_in_every_encoding(secret: str) -> None:
    assert [form for form in every_form(secret) if not leaks(f"<{form}>")] == []


def test_secret_leak_detector_reports_nothing_for_text_without_a_secret() -> None:
    assert leaks("list machines.cluster.x-k8s.io in default: HTTP 403: machines is forbidden") == []
    assert leaks("machines", "Y2FuYXJ5LWtleS1vZi10aGVzZS10ZXN0cw\nmachines\n") == []


def printed(secret: str) -> None:
    Journal(io.StringIO()).finish(datetime(2026, 1, 1, tzinfo=UTC), Result(Exit.BUG, f"a bug: {secret}"))


def logged(secret: str) -> None:
    logging.getLogger("urllib3").debug("header %s", secret)


def raised(secret: str) -> None:
    with suppress(Unreachable):
        raise Unreachable(f"proxy said {secret}")


def raised_by_talos(secret: str) -> None:
    with suppress(BadCredential):
        raise BadCredential(f"no PEM: {secret}")


def quoted_by_a_cause(secret: str) -> None:
    """Leak the secret only through an error's cause, as a YAML error does when it quotes the faulty line."""
    with suppress(Unreachable):
        try:
            raise ValueError(f'line 3: "{secret}"')
        except ValueError as error:
            raise Unreachable("is not YAML") from error


def sent(secret: str) -> None:
    transport = Transport(Endpoint("http://127.0.0.1:1"), HASTY)
    with suppress(Unreachable):
        transport.send("POST", "http://127.0.0.1:1/", {"X-Debug": secret}, seconds=HASTY.total_seconds)


def asked_for(secret: str) -> None:
    transport = Transport(Endpoint("http://127.0.0.1:1"), HASTY)
    with suppress(Unreachable):
        transport.send("GET", f"http://127.0.0.1:1/?token={quote(secret)}", {}, seconds=HASTY.total_seconds)


def sent_to_a_machine(secret: str) -> None:
    """Leak the secret in a gRPC message, on a stream that has no connection."""
    asyncio.run(Stream.send_message(cast(Any, None), GetRequest(id=secret)))


def stored(secret: str) -> None:
    metadata = {"name": "a", "namespace": "default", "annotations": {"note": secret}}
    body: dict[str, Any] = {"apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": metadata}
    Simulation().create(EVENT, "default", body | {"regarding": {"namespace": "default"}})


WAYS_OUT = (printed, logged, raised, raised_by_talos, quoted_by_a_cause, sent, asked_for, sent_to_a_machine, stored)


@pytest.mark.parametrize("way", WAYS_OUT)
@pytest.mark.parametrize("secret", [TOKEN, KEY])
def test_leak_detector_finds_a_planted_secret_on_every_output_channel(
    ears: Ears, way: Callable[[str], None], secret: str
) -> None:
    with suppress(Exception):  # the outcome of the call does not matter
        way(secret)
    assert ears.leaks() != []


def test_leak_detector_does_not_report_a_token_sent_in_the_authorization_header(ears: Ears) -> None:
    transport = Transport(Endpoint("http://127.0.0.1:1"), HASTY)
    with suppress(Unreachable):
        transport.send("GET", "http://127.0.0.1:1/", {"Authorization": f"Bearer {TOKEN}"}, seconds=HASTY.total_seconds)
    assert ears.leaks() == []


@pytest.mark.thorough
def test_leak_detector_fails_a_test_that_prints_a_secret_to_stdout(pytester: pytest.Pytester) -> None:
    """In a test folder that is checked for leaks, even a plain `print` that bypasses the product's code is detected."""
    pytester.makeconftest("from tests.conftest import *  # noqa: F403")
    folder = pytester.mkpydir("api")
    (folder / "test_it.py").write_text(f"def test_it():\n    print({TOKEN!r})\n")
    done = pytester.runpytest_inprocess("-p", "no:cacheprovider", "--rootdir", str(pytester.path))
    done.assert_outcomes(passed=1, errors=1)
    done.stdout.fnmatch_lines(["*a planted secret was printed*"])


def test_leak_detector_finds_the_private_key_of_a_loaded_talosconfig(ears: Ears, tmp_path: Path) -> None:
    authority = Authority()
    pair = authority.client(["os:operator"])
    (tmp_path / "default.homelab").write_text(talosconfig(authority, client=pair))
    TalosClient(tmp_path / "default.homelab", lambda: NOW).credential()
    line = pair.key.decode().splitlines()[1]
    assert leaks(f"says {line}!") != []
    assert leaks(f"says {base64.b64encode(pair.key).decode()}!") != []
