"""Connections that never complete their TLS handshake."""

import itertools
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from harness.processes import allow_many_connections, connect
from harness.secured import Secured

PER_PORT = 2000
# The header of a handshake record of 16 KiB, which takes hours at one byte a second.
RECORD_HEADER = b"\x16\x03\x01\x40\x00"
TICKS_PER_SECOND = 100


@contextmanager
def half_open_connections(broker: Secured) -> Iterator[None]:
    """At each of the broker's ports. Half are silent, the others send one byte a second."""
    allow_many_connections()
    with ExitStack() as stack:
        slow = []
        for number in range(PER_PORT):
            for address in (broker.grpc, broker.kafka, broker.peer, broker.http):
                connection = stack.enter_context(connect(address))
                if number % 2:
                    _send(connection, RECORD_HEADER)
                    slow.append(connection)
        stop = threading.Event()
        sender = threading.Thread(target=_send_slowly, args=(slow, stop))
        sender.start()
        stack.callback(sender.join)
        stack.callback(stop.set)
        yield


def _send_slowly(connections: list[socket.socket], stop: threading.Event) -> None:
    ticks = itertools.cycle(range(TICKS_PER_SECOND))
    while not stop.wait(1 / TICKS_PER_SECOND):
        for connection in connections[next(ticks) :: TICKS_PER_SECOND]:
            _send(connection, b"\0")


def _send(connection: socket.socket, data: bytes) -> None:
    # The broker closes the oldest connections.
    with suppress(ConnectionError):
        connection.send(data)
