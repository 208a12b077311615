"""Receivers of notifications on loopback: two web servers, and aiosmtpd with STARTTLS and a password."""

import email
import email.policy
import json
import os
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import trustme
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

# The bodies and their Authorization headers, by path.
posts: dict[str, list[Any]] = {}
# Each with the recipients of its envelope.
mails: list[tuple[list[str], Any]] = []


class Hook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        posts.setdefault(self.path, []).append({**body, "authorization": self.headers["Authorization"]})
        if self.path == "/silent":
            self.rfile.read(1)
            return
        is_busy = self.path == "/busy" and len(posts[self.path]) == 1
        self.send_response(307 if self.path == "/moved" else 503 if is_busy else 204)
        self.send_header("Location", "/redirected")
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


class Mailbox:
    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        mails.append((envelope.rcpt_tos, email.message_from_bytes(envelope.content, policy=email.policy.default)))
        return "250 OK"


def web_server(tls: ssl.SSLContext | None) -> int:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Hook)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def mail_server(tls: ssl.SSLContext) -> int:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port: int = unused.getsockname()[1]

    def check(*arguments: Any) -> AuthResult:
        return AuthResult(success=tuple(arguments[-1]) == (b"user", b"secret"))

    Controller(Mailbox(), "127.0.0.1", port, tls_context=tls, auth_required=True, authenticator=check).start()
    return port


authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
authority.issue_cert("localhost").configure_cert(context)
ALLOWED, FORBIDDEN, SMTP = web_server(context), web_server(None), mail_server(context)
URL = f"https://localhost:{ALLOWED}"
# The second web server's port is allowed only on another address than its own.
VARIABLES = {
    "MEROS_NOTIFY_HOSTS": f"localhost:{ALLOWED}, 127.0.0.1:{SMTP}, 127.0.0.2:{FORBIDDEN}",
    "SSL_CERT_FILE": f"{os.environ['CLUSTER']}/receivers.pem",
    "CHRONOS_MAIL_SERVER": f"localhost:{SMTP}",
    "CHRONOS_MAIL_FROM": "Jobs <jobs@example.test>",
    "CHRONOS_MAIL_USER": "user",
    "CHRONOS_MAIL_PASSWORD": "secret",
    "CHRONOS_CLUSTER_NAME": "east",
    "CHRONOS_HTTP_NOTIFICATION_URL": f"{URL}/chronos",
    "CHRONOS_HTTP_NOTIFICATION_CREDENTIALS": "a:b",
    "CHRONOS_SLACK_URL": f"{URL}/slack",
}
authority.cert_pem.write_to_path(VARIABLES["SSL_CERT_FILE"])
