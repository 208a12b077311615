"""Sends requests to whichever master answers."""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import random
import select
import socket
import ssl
import threading
import time
from dataclasses import dataclass
from urllib.parse import urlsplit

from .context import Context, Json

_CONNECT_TIMEOUT = 2.0


class MerosError(Exception):
    """The cluster has refused a request. `status` is that of HTTP, or 0."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


class Unreachable(MerosError):
    """No master has answered. A change may or may not have happened."""


@dataclass
class Answer:
    """A successful answer whose body has yet to be read."""

    master: str
    response: http.client.HTTPResponse
    link: socket.socket

    def interrupt(self) -> None:
        """Ends a read of another thread."""
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self.link, socket.SHUT_RDWR)

    def close(self) -> None:
        self.response.close()
        self.link.close()


@dataclass
class _Kept:
    """A thread's connection, which ends with it."""

    master: str
    link: http.client.HTTPConnection

    def __del__(self) -> None:
        self.link.close()


class Connection:
    """Threads can share it. Each keeps its own socket."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self._current = context.urls()[0]
        self._discovered: list[str] = []
        self._idle = threading.local()

    def json(self, method: str, path: str, body: Json = None, *, repeat: bool = True, patience: float = 30, timeout: float = 30) -> Json:
        answer = self.read(method, path, body, repeat=repeat, patience=patience, timeout=timeout)
        return json.loads(answer) if answer else None

    def read(self, method: str, path: str, body: Json = None, *, repeat: bool = True, patience: float = 30, timeout: float = 30) -> bytes:
        """Tries the masters in turn for `patience` seconds. Without `repeat`, it gives up if the request may have had an effect."""
        deadline = time.monotonic() + patience
        while True:
            answer = self._ask(method, path, body, repeat, deadline, timeout, keep=True)
            try:
                return answer.response.read()
            except (OSError, http.client.HTTPException) as error:
                self._forget()
                if not repeat or time.monotonic() > deadline:
                    raise Unreachable(f"{answer.master}: {error}") from error

    def stream(self, method: str, path: str, body: Json = None, *, patience: float = 30, timeout: float = 30) -> Answer:
        """The answer has a socket of its own, which the caller closes."""
        return self._ask(method, path, body, True, time.monotonic() + patience, timeout, keep=False)

    def post_to(self, master: str, path: str, content: bytes, headers: dict[str, str]) -> bytes:
        """One attempt at one master."""
        try:
            answer = self._send(self._link(master, True), master, "POST", path, content, headers, 15)
            text = answer.response.read()
        except (OSError, http.client.HTTPException) as error:
            self._forget()
            raise Unreachable(f"{master}: {error}") from error
        if answer.response.status >= 300:
            raise MerosError(text.decode(errors="replace").strip(), answer.response.status)
        return text

    def _ask(self, method: str, path: str, body: Json, repeat: bool, deadline: float, timeout: float, keep: bool) -> Answer:
        content = None if body is None else json.dumps(body).encode()
        ceiling, why = 0.02, ""
        while True:
            master, is_sent = self._current, False
            following = None
            try:
                link = self._link(master, keep)
                is_sent = True
                answer = self._send(link, master, method, path, content, {}, timeout)
                status = answer.response.status
                if status < 300:
                    return answer
                text = answer.response.read().decode(errors="replace").strip()
                # After many refusals a master no longer gives their reason.
                why = why if status == 429 and why else text
                if not keep:
                    answer.close()
                if status == 307:
                    following = f"{urlsplit(master).scheme}://{urlsplit(answer.response.getheader('Location', '')).netloc}"
                elif not self._is_passing(status, repeat):
                    raise MerosError(why or answer.response.reason, status)
            except ssl.SSLCertVerificationError as error:
                raise MerosError(f"{master}: {error.verify_message}; the context needs the cluster's authority.pem") from error
            except (OSError, http.client.HTTPException) as error:
                self._forget()
                why = str(error) or type(error).__name__
                if is_sent and not repeat:
                    raise Unreachable(f"{master}: {why}") from error
            if time.monotonic() > deadline:
                raise Unreachable(f"no master answers; {master}: {why}")
            self._current = following or self._after(master)
            time.sleep(random.uniform(0, ceiling))
            ceiling = min(ceiling * 2, 1)

    def _is_passing(self, status: int, repeat: bool) -> bool:
        return (status == 401 and self.context.awaits_renewal()) or status == 429 or (repeat and status in (502, 503, 504))

    def _after(self, master: str) -> str:
        masters = list(dict.fromkeys(self.context.urls() + self._discovered))
        return masters[(masters.index(master) + 1) % len(masters)] if master in masters else masters[0]

    def _link(self, master: str, keep: bool) -> http.client.HTTPConnection:
        if keep:
            kept: _Kept | None = getattr(self._idle, "kept", None)
            if kept and kept.master == master and kept.link.sock and not _is_readable(kept.link.sock):
                return kept.link
            self._forget()
        parts = urlsplit(master)
        link: http.client.HTTPConnection
        if parts.scheme == "https":
            link = http.client.HTTPSConnection(parts.netloc, timeout=_CONNECT_TIMEOUT, context=_tls(self.context.authority))
        else:
            link = http.client.HTTPConnection(parts.netloc, timeout=_CONNECT_TIMEOUT)
        link.connect()
        _notice_dead_host(link.sock)
        if keep:
            self._idle.kept = _Kept(master, link)
        return link

    def _forget(self) -> None:
        self._idle.kept = None

    def _send(
        self,
        link: http.client.HTTPConnection,
        master: str,
        method: str,
        path: str,
        content: bytes | None,
        own_headers: dict[str, str],
        timeout: float,
    ) -> Answer:
        headers = {"Content-Type": "application/json", "Accept": "application/json"} | own_headers
        if authorization := self.context.authorization():
            headers["Authorization"] = authorization
        sock = link.sock
        sock.settimeout(timeout)
        link.request(method, path, content, headers)
        response = link.getresponse()
        if others := response.getheader("Meros-Masters"):
            self._discovered = [f"{urlsplit(master).scheme}://{it.strip()}" for it in others.split(",")]
        return Answer(master, response, sock)


@functools.lru_cache(maxsize=4)
def _tls(authority: str | None) -> ssl.SSLContext:
    context = ssl.create_default_context()
    if authority:
        context.load_verify_locations(cadata=authority)
    return context


def _is_readable(sock: socket.socket) -> bool:
    """An idle socket is if the server has closed it."""
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


def _notice_dead_host(sock: socket.socket) -> None:
    """Has a silent stream fail within about 10 seconds of its host's end."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (("TCP_KEEPIDLE", 3), ("TCP_KEEPINTVL", 2), ("TCP_KEEPCNT", 4)):
        if hasattr(socket, name):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
