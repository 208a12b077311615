"""Checks that somebody is told: of each long outage by `meros status` and by an alert, and of its end."""

from __future__ import annotations

import json
import re
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import wait_for
from hosts import CLIENT
from load import Client
from year.events import status
from year.world import World

OUTAGE_SECONDS = 30
# What `meros status` advises for a problem that outlasts its cause, and the whole command.
REMEDIES = {"`meros backup run` tries again": "backup run ledger"}
# The servers have no agent, and so no tunnel. The clock of wireguard-go can't be shifted, so its handshakes look old.
EXPECTED = re.compile("its host has no tunnel|There is no WireGuard handshake")


def failing_since(client: Client) -> float | None:
    """When the attempts began of which none has succeeded."""
    since = None
    for attempt in sorted(client.attempts[-2000:], key=lambda it: -it.began):
        if not attempt.failure:
            break
        since = attempt.began
    return since


class Witness:
    def __init__(self, world: World) -> None:
        self._world = world
        # The latest status of each alert, and when each name has last been firing.
        self._alerts: dict[str, dict[str, str]] = {}
        self._fired: dict[str, float] = {}
        # By app: its beginning.
        self._outages: dict[str, float] = {}
        self._complaints: list[str] = []
        self.outages_seen = 0
        self._stop = threading.Event()
        self._server = ThreadingHTTPServer((CLIENT, 0), self._handler())
        self._threads = [threading.Thread(target=it, daemon=True) for it in (self._server.serve_forever, self._watch)]
        for thread in self._threads:
            thread.start()
        self.url = f"http://{CLIENT}:{self._server.server_port}/"
        world.meros(f"alert create witness --webhook {self.url} --after 5s")

    def stop(self) -> None:
        self._stop.set()
        self._server.shutdown()
        for thread in self._threads:
            thread.join()
        self._server.server_close()

    def check(self) -> None:
        """After a recovery: each outage was told, and nothing needs attention any more."""
        assert not self._complaints, "\n".join(self._complaints)
        for app, began in self._outages.items():
            assert self._fired.get(app, 0) > began - OUTAGE_SECONDS, f"no alert has told that {app} was down"
        self.outages_seen += len(self._outages)
        self._outages.clear()
        tried: set[str] = set()
        began, latest = time.monotonic(), []

        def is_calm() -> bool:
            text = status(self._world)
            for advice in {it for it in REMEDIES if it in text} - tried:
                tried.add(advice)
                self._world.meros(REMEDIES[advice])
            rows = re.search(r"(?s)NEEDS ATTENTION.*?\n(.*)\n`meros why", text)
            unexpected = [row for row in rows[1].splitlines() if not EXPECTED.search(row)] if rows else [text]
            latest[:] = unexpected or latest
            return not unexpected

        try:
            wait_for("a calm status", is_calm, 180)
        except AssertionError as error:
            raise AssertionError(f"{error}:\n{status(self._world)}") from None
        if (took := time.monotonic() - began) > OUTAGE_SECONDS:
            print(f"         calm after {took:.0f} s: {' '.join(' '.join(latest).split())}", file=sys.stderr)

    def check_ends(self) -> None:
        """A new leader ends some alerts only after a minute, so steps don't wait for this."""

        def firing() -> list[dict[str, str]]:
            # A master that restarts forgets to end its own.
            alerts = [it for it in list(self._alerts.values()) if it["status"] == "firing" and it["state"] != "no quorum"]
            return [it for it in alerts if it["kind"] != "network" and not EXPECTED.search(it["detail"])]

        try:
            wait_for("the end of all alerts", lambda: not firing())
        except AssertionError as error:
            raise AssertionError(f"{error}: {firing()}") from None

    def _watch(self) -> None:
        while not self._stop.wait(1):
            for app, client in self._world.clients_by_app():
                since = failing_since(client)
                if since and time.monotonic() - since > OUTAGE_SECONDS and app not in self._outages:
                    text = status(self._world)
                    # When months pass, the processes see their new clocks within a second of each other.
                    if "clocks differ" in text and not self._stop.wait(3):
                        text = status(self._world)
                    # It may have recovered while the command ran.
                    if failing_since(client) is not None:
                        self._outages[app] = since
                        self._judge(app, text)

    def _judge(self, app: str, text: str) -> None:
        rows = text.partition("NEEDS ATTENTION")[2]
        names = "|".join(rf"\b{name}\b" for host in list(self._world.harmed) for name in (host.name, re.escape(host.address)))
        if not re.search(rf"(?m)^{app} ", rows) or not names or not re.search(names, rows):
            self._complaints.append(f"{app} has failed for {OUTAGE_SECONDS} s because of {self._world.harmed}, but the status is\n{text}")

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        alerts, fired = self._alerts, self._fired

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                for alert in body["alerts"] if body["receiver"] == "witness" else ():
                    alerts[alert["id"]] = alert
                    if alert["status"] == "firing":
                        fired[alert["name"]] = time.monotonic()
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        return Handler
