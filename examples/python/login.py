"""TLS and logins, from the same environment variables that the command line reads."""

import base64
import os
from pathlib import Path

import grpc


def open_channel(address: str, options: list[tuple[str, int]]) -> grpc.Channel:
    """With TLS and a login if HIGHWATER_TLS_CA is set."""
    if "HIGHWATER_TLS_CA" not in os.environ:
        return grpc.insecure_channel(address, options)
    tls = grpc.ssl_channel_credentials(Path(os.environ["HIGHWATER_TLS_CA"]).read_bytes())
    login = grpc.metadata_call_credentials(Login())
    return grpc.secure_channel(address, grpc.composite_channel_credentials(tls, login), options)


class Login(grpc.AuthMetadataPlugin):
    """Adds a token or a password to each call. A password needs `plain` in the brokers' auth.methods."""

    def __call__(self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        if token_file := os.environ.get("HIGHWATER_TOKEN_FILE"):
            callback((("authorization", f"Bearer {Path(token_file).read_text().strip()}"),), None)
        elif user := os.environ.get("HIGHWATER_USER"):
            pair = f"{user}:{os.environ.get('HIGHWATER_PASSWORD', '')}"
            callback((("authorization", f"Basic {base64.b64encode(pair.encode()).decode()}"),), None)
        else:
            callback((), None)
