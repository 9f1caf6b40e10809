"""Helpers that capture everything the product prints, logs, raises, sends or stores, to check that no test secret
leaks.
"""

import logging
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message
from grpclib.client import Stream

from guards.kube.api.transport import Transport, _Request
from guards.kube.errors import KubeError
from guards.output.journal import Journal
from guards.simulator import stored
from guards.talos.ports import TalosError
from tests.support.api.canary import everything_said, leaks, plant

TALKATIVE = ("urllib3", "kubernetes", "grpclib")
"""Loggers of the libraries that handle credentials, captured at every level."""
for name in TALKATIVE:
    logging.getLogger(name).setLevel(logging.DEBUG)


class Ears(logging.Handler):
    """A recorder of every output channel during one test. Call `leaks` when the test is over."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(logging.DEBUG)
        self._said: dict[str, None] = {}
        self._errors: dict[str, BaseException] = {}
        for error in (KubeError, TalosError):
            monkeypatch.setattr(error, "__init__", self._raised)
        for owner, name, told in (
            (Journal, "_print", lambda _self, _now, text: text),
            (Transport, "_open", self._asked),
            (Stream, "send_message", self._sent),
            (stored, "create", lambda *arguments: repr(arguments[-1])),
            (stored, "update", lambda *arguments: repr(arguments[-1])),
        ):
            monkeypatch.setattr(owner, name, self._tapped(getattr(owner, name), told))
        monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", _planting)
        logging.root.addHandler(self)

    def close(self) -> None:
        logging.root.removeHandler(self)
        super().close()

    def emit(self, record: logging.LogRecord) -> None:
        self._said[self.format(record)] = None

    def leaks(self) -> list[str]:
        said = [*self._said, *(everything_said(error) for error in tuple(self._errors.values()))]
        return leaks("\n".join(said))

    def _tapped(self, call: Callable[..., Any], told: Callable[..., str]) -> Callable[..., Any]:
        def tapped(*arguments: Any, **more: Any) -> Any:
            self._said[told(*arguments, **more)] = None
            return call(*arguments, **more)

        return tapped

    @property
    def _raised(self) -> Callable[..., None]:
        def heard(error: Exception, *arguments: object) -> None:
            Exception.__init__(error, *arguments)
            self._errors.setdefault(repr(arguments), error)

        return heard

    @staticmethod
    def _asked(_transport: object, request: _Request, *_: object) -> str:
        """Return the request as text, without the Authorization header, where the credential belongs."""
        headers = {name: value for name, value in request.headers.items() if name != "Authorization"}
        return repr((request.method, request.url, headers, request.body))

    @staticmethod
    def _sent(_stream: object, message: Message, **_: object) -> str:
        return f"{message!r}\n{message.SerializeToString()!r}"


def _planting(context: ssl.SSLContext, certfile: str, *arguments: Any, **more: Any) -> None:
    """Load the certificate chain, and register a client's private key (talosconfig or kubeconfig) as a canary."""
    if context.protocol == ssl.PROTOCOL_TLS_CLIENT:
        plant(
            Path(arguments[0] if arguments and arguments[0] else certfile).read_text().rpartition("CERTIFICATE-----")[2]
        )
    super(ssl.SSLContext, context).load_cert_chain(certfile, *arguments, **more)
