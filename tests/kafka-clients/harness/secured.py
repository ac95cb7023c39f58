"""A broker from `highwater cluster init` with every login method, and an issuer of tokens."""

import base64
import json
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from harness.brokers import SMALL_FILES, binary
from harness.processes import Process, free_address, require, run, wait_for


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Secured:
    """`admin` logs in with a password or a token, `client` with a certificate."""

    def __init__(self, folder: Path) -> None:
        require("openssl")
        self.folder = folder
        run(binary("highwater"), "cluster", "init", folder)
        run(binary("highwater"), "tls", "dev-ca", folder / "clients")
        self.ca = str(folder / "admin/ca.pem")
        self.certificate = str(folder / "clients/client.pem")
        self.key = str(folder / "clients/client.key")
        self.password = (folder / "admin/password").read_text().strip()
        self.metrics_token = (folder / "admin/metrics-token").read_text().strip()
        self.grpc, self.kafka, self.http, self.peer = (free_address() for _ in range(4))
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", folder / "issuer.key")
        self.token = self._sign_token()
        (folder / "token").write_text(self.token)

    def broker_command(self, *verbs: str) -> list[object]:
        home = self.folder / "broker-1"
        return ["env", "-C", home, binary("highwater-broker"), *verbs, "--config=broker.toml"]

    @contextmanager
    def running(self, settings: dict[str, object]) -> Iterator[Process]:
        peer, audit = self.peer, self.folder / "audit.log"
        addresses = {"client": self.grpc, "kafka": self.kafka, "peer": peer, "http": self.http}
        with self._key_server() as keys_url:
            settings = {
                **{f"server.{name}.address": address for name, address in addresses.items()},
                **{f"server.{name}.advertised": "" for name in ("client", "kafka", "peer")},
                "cluster.seeds": f"1@{peer}",
                "data_dir": "data",
                "server.tls.client_ca": self.folder / "clients/ca.pem",
                "server.tls.handshake_timeout_ms": 60_000,
                "auth.login_timeout_ms": 60_000,
                "auth.methods": "certificate,scram,plain,token",
                "auth.super_users": "User:client",
                "auth.token.issuer": "issuer",
                "auth.token.audience": "highwater",
                "auth.token.keys": keys_url,
                "auth.token.keys_ca": self.ca,
                "auth.token.keys_token_file": self.folder / "token",
                "audit.file": audit,
                **SMALL_FILES,
                **settings,
            }
            flags = [f"--set={key}={value}" for key, value in settings.items()]
            with Process(self.folder / "broker.log", *self.broker_command(), *flags) as broker:
                broker.wait_for_output("ready 127.0.0.1:")
                wait_for("the first administrator", lambda: "admin" in audit.read_text())
                yield broker

    def _openssl(self, *arguments: object) -> bytes:
        run("openssl", *arguments, "-out", self.folder / "output")
        return (self.folder / "output").read_bytes()

    def _sign_token(self) -> str:
        now = int(time.time())
        claims = {"iss": "issuer", "aud": "highwater", "sub": "admin", "exp": now + 3600}
        parts = ({"alg": "EdDSA"}, claims)
        signed, key = self.folder / "signed", self.folder / "issuer.key"
        signed.write_text(".".join(base64url(json.dumps(part).encode()) for part in parts))
        signature = self._openssl("pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", signed)
        return f"{signed.read_text()}.{base64url(signature)}"

    @contextmanager
    def _key_server(self) -> Iterator[str]:
        """Serves the key over HTTPS to those who show a token, as Kubernetes does."""
        der = self._openssl("pkey", "-in", self.folder / "issuer.key", "-pubout", "-outform", "DER")
        body = json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": base64url(der[-32:])}]})
        expected = f"Bearer {self.token}"

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200 if self.headers["authorization"] == expected else 401)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body.encode())

        tls, home = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), self.folder / "broker-1"
        tls.load_cert_chain(home / "broker.pem", home / "broker.key")
        with HTTPServer(("127.0.0.1", 0), Handler) as server:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield f"https://127.0.0.1:{server.server_port}/keys"
            server.shutdown()
