"""A network between Kafka's clients and the brokers, which a test can cut."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Self

from harness.processes import connect, free_address


class Proxy:
    """Forwards from each address of `bootstrap` to the listener that `listener_of` describes."""

    def __init__(self, brokers: int) -> None:
        self._routes = [(free_address(), free_address()) for _ in range(brokers)]
        self._servers: list[socket.socket] = []
        self._connections: set[socket.socket] = set()
        self._fatal_api: int | None = None
        self.bootstrap = ",".join(front for front, _ in self._routes)

    def __enter__(self) -> Self:
        for front, back in self._routes:
            host, port = front.split(":")
            self._servers.append(socket.create_server((host, int(port))))
            _spawn(self._accept, self._servers[-1], back)
        return self

    def __exit__(self, *_: object) -> None:
        _shut_down(*self._servers, *self._connections)

    def listener_of(self, broker: int) -> dict[str, object]:
        """The setting that gives a broker a second listener, which advertises the proxy."""
        front, back = self._routes[broker - 1]
        return {"server.kafka.named": f"proxied={back}@{front}"}

    def cut_at_response_to(self, api_key: int) -> None:
        """The next such request takes effect, but its response and all connections are lost."""
        self._fatal_api = api_key

    def has_cut(self) -> bool:
        return self._fatal_api is None

    def _accept(self, server: socket.socket, back: str) -> None:
        with server, suppress(OSError):
            while True:
                _spawn(self._serve, server.accept()[0], back)

    def _serve(self, client: socket.socket, back: str) -> None:
        apis: dict[bytes, int] = {}

        def forward_requests(broker: socket.socket) -> None:
            with suppress(OSError):
                for request in _frames(client):
                    apis[request[8:12]] = int.from_bytes(request[4:6])
                    broker.sendall(request)
            _shut_down(broker)

        with client, suppress(OSError), connect(back) as broker:
            self._connections.add(client)
            _spawn(forward_requests, broker)
            for response in _frames(broker):
                if apis.pop(response[4:8]) == self._fatal_api:
                    self._fatal_api = None
                    _shut_down(*self._connections)
                    break
                client.sendall(response)
            _shut_down(client)


def _frames(connection: socket.socket) -> Iterator[bytes]:
    with connection.makefile("rb") as stream:
        while len(prefix := stream.read(4)) == 4:
            size = int.from_bytes(prefix)
            if len(frame := stream.read(size)) == size:
                yield prefix + frame


def _spawn(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


def _shut_down(*sockets: socket.socket) -> None:
    """Unlike `close`, this wakes the threads that wait at the sockets."""
    for one in sockets:
        with suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
