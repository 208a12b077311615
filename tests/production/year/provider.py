"""`provider.py IP PORT`: a mock of an identity provider that lets each device in as one user. Its keys are in the working directory."""

from __future__ import annotations

import base64
import json
import ssl
import subprocess
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

ADDRESS = (sys.argv[1], int(sys.argv[2]))
ISSUER = f"https://{ADDRESS[0]}:{ADDRESS[1]}"


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(line: str, data: str = "") -> bytes:
    return subprocess.run(["openssl", *line.split()], input=data.encode(), capture_output=True, check=True).stdout


def keys() -> dict[str, object]:
    modulus = bytes.fromhex(openssl("rsa -in signing.key -noout -modulus").decode().split("=")[1])
    return {"keys": [{"kty": "RSA", "alg": "RS256", "kid": "1", "n": encoded(modulus), "e": "AQAB"}]}


def tokens() -> dict[str, object]:
    now, user = int(time.time()), {"sub": "ann", "email": "ann@example.com", "email_verified": True, "groups": ["staff"]}
    parts = ({"alg": "RS256", "kid": "1"}, user | {"iss": ISSUER, "aud": "meros", "iat": now, "exp": now + 600})
    text = ".".join(encoded(json.dumps(it).encode()) for it in parts)
    signature = encoded(openssl("dgst -sha256 -sign signing.key", text))
    return {"token_type": "Bearer", "access_token": "none", "id_token": f"{text}.{signature}"}


ENDPOINTS = {name: f"{ISSUER}/{name}" for name in ("authorization_endpoint", "token_endpoint", "device_authorization_endpoint", "jwks_uri")}
DEVICE = {"device_code": "1", "user_code": "1", "verification_uri": ISSUER, "expires_in": 600, "interval": 1}
ANSWERS = {
    "/.well-known/openid-configuration": lambda: {"issuer": ISSUER, **ENDPOINTS},
    "/jwks_uri": keys,
    "/device_authorization_endpoint": lambda: DEVICE,
    "/token_endpoint": tokens,
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", "0")))
        body = json.dumps(ANSWERS[self.path]()).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()


def main() -> None:
    tls, server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), HTTPServer(ADDRESS, Handler)
    tls.load_cert_chain("crt", "key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
