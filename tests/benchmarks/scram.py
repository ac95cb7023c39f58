"""SCRAM logins over Kafka's protocol that cost the client little, since it hashes only once."""

import hashlib
import hmac
import secrets
import socket
import ssl
import struct
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache

from benchmarks.compare import frame
from harness.processes import connect
from harness.secured import Secured

SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
THREADS = 4


def tls_context(broker: Secured) -> ssl.SSLContext:
    """With a fixed key exchange: some systems prefer P-384, which costs several times as much."""
    context = ssl.create_default_context(cafile=broker.ca)
    context.set_ecdh_curve("prime256v1")
    return context


def log_in(broker: Secured, tls: ssl.SSLContext | None) -> None:
    """Connects, logs in as `admin`, and disconnects."""
    connection = connect(broker.kafka)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if tls:
        connection = tls.wrap_socket(connection, server_hostname="localhost")
    with connection, connection.makefile("rb") as responses:

        def ask(request: bytes) -> bytes:
            connection.sendall(request)
            response = responses.read(int.from_bytes(responses.read(4)))
            assert response[4:6] == b"\0\0", response
            return response

        def exchange(message: bytes) -> bytes:
            return ask(frame(SASL_AUTHENTICATE, 0, struct.pack(">i", len(message)) + message))[12:]

        ask(frame(SASL_HANDSHAKE, 1, b"\0\x0dSCRAM-SHA-256"))
        first = f"n=admin,r={secrets.token_hex()}".encode()
        challenge = exchange(b"n,," + first)
        nonce, salt, iterations = (field[2:] for field in challenge.split(b","))
        key, last = _client_key(broker.password, salt, int(iterations)), b"c=biws,r=" + nonce
        transcript = b",".join([first, challenge, last])
        signature = hmac.digest(hashlib.sha256(key).digest(), transcript, "sha256")
        proof = bytes(a ^ b for a, b in zip(key, signature, strict=True))
        assert exchange(last + b",p=" + b64encode(proof)).startswith(b"v=")


@contextmanager
def steady_logins(broker: Secured, per_second: int, achieved: list[float]) -> Iterator[None]:
    """Logs in over TLS by the clock, and appends the rate that it reached to `achieved`."""
    tls = tls_context(broker)
    stop, start = threading.Event(), time.monotonic()

    def repeat(thread: int) -> int:
        count = 0
        while not stop.wait(start + (count * THREADS + thread) / per_second - time.monotonic()):
            log_in(broker, tls)
            count += 1
        return count

    with ThreadPoolExecutor(THREADS) as threads:
        counts = threads.map(repeat, range(THREADS))
        try:
            yield
        finally:
            stop.set()
        achieved.append(sum(counts) / (time.monotonic() - start))


@cache
def _client_key(password: str, salt: bytes, iterations: int) -> bytes:
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), b64decode(salt), iterations)
    return hmac.digest(salted, b"Client Key", "sha256")
