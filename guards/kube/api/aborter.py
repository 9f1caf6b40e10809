"""Abort a blocking HTTP request from another thread.

A request that is sending or reading wakes up when its socket is shut down. A DNS lookup cannot be interrupted, so
connecting takes place in a helper thread, which an aborted request abandons.
"""

import socket
import threading
from collections.abc import Callable
from concurrent.futures import CancelledError, Future, InvalidStateError
from contextlib import suppress


class RequestAborter:
    """Aborts the current request on one connection. Every new socket must pass through `dial` and `track_socket`."""

    def __init__(self) -> None:
        self._pending_socket: Future[socket.socket] = Future()
        """The result of the latest attempt to connect. Cancelling it releases the thread that waits for it."""
        self._duplicate_socket: socket.socket | None = None
        """A second file descriptor for the current connection, through which another thread can shut it down."""
        self.is_aborted = False

    def start_timer(self, seconds: float) -> threading.Timer:
        """Begin a request, which is aborted after `seconds` unless the returned timer is cancelled."""
        self.is_aborted = False
        timer = threading.Timer(seconds, self.abort)
        timer.daemon = True
        timer.start()
        return timer

    def dial(self, connect: Callable[[], socket.socket]) -> socket.socket:
        """Resolve the host name and connect in another thread, and return the socket.

        Raise TimeoutError if the request is aborted first.
        """
        pending_socket: Future[socket.socket] = Future()
        self._pending_socket = pending_socket
        if self.is_aborted:
            raise TimeoutError
        threading.Thread(target=_deliver_socket, args=(connect, pending_socket), daemon=True).start()
        try:
            return pending_socket.result()
        except CancelledError:
            raise TimeoutError from None

    def track_socket(self, connection: socket.socket) -> None:
        """Keep a duplicate of a new socket, so that the connection can be shut down at the deadline.

        The original cannot be used for that, because TLS takes it over. Shutting down the duplicate ends the same
        connection.
        """
        self.release_socket()
        self._duplicate_socket = connection.dup()
        if self.is_aborted:  # the abort came before there was a socket to shut down
            self.abort()

    def abort(self) -> None:
        """Interrupt the current request, whether it is still connecting or already reading."""
        self.is_aborted = True
        self._pending_socket.cancel()
        self.disconnect()

    def release_socket(self) -> None:
        """Close the duplicate of the socket that is kept for aborting the request at its deadline.

        The connection stays open as long as the duplicate does. A server that keeps sending would fill the buffer and
        never notice that the client has gone.
        """
        duplicate, self._duplicate_socket = self._duplicate_socket, None
        if duplicate is not None:
            duplicate.close()

    def disconnect(self) -> None:
        """Disconnect from the server by shutting the socket down.

        Just closing the socket would not be enough, because this object holds a second file descriptor for it.
        """
        duplicate = self._duplicate_socket  # read once, because another thread may release it
        if duplicate is not None:
            with suppress(OSError):  # closed already
                duplicate.shutdown(socket.SHUT_RDWR)


def _deliver_socket(connect: Callable[[], socket.socket], pending_socket: Future[socket.socket]) -> None:
    """Open a socket and pass it, or the error, to `pending_socket`. Close the socket after an abort."""
    try:
        connection = connect()
    except Exception as error:
        with suppress(InvalidStateError):  # the request was aborted, so nobody waits for the error
            pending_socket.set_exception(error)
        return
    try:
        pending_socket.set_result(connection)
    except InvalidStateError:
        connection.close()
