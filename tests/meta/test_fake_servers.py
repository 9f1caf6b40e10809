"""A client that hangs up must not make a fake server print a traceback into a passing test run."""

import socket
from contextlib import closing

import pytest

from tests.guards.runner.notify.inbox import Inbox
from tests.support.cli.fakeapi import FakeApi


@pytest.mark.parametrize("fake", [FakeApi, Inbox])
def test_client_may_hang_up_before_the_answer(fake, capsys) -> None:
    client, connection = socket.socketpair()
    with client:
        client.sendall(b"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}")
    with closing(fake()) as served:
        served.server.process_request_thread(connection, ("127.0.0.1", 0))
    assert capsys.readouterr().err == ""
