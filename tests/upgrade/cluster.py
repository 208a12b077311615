"""Roles of Meros as processes on loopback, and a framework that speaks the v1 scheduler API.

Shared by the test scripts `tests/upgrade/run` and `tests/formats/make`. Needs nothing beyond
Python's standard library and `tests/kit`, and nothing of Meros's own code: the binaries may be of any release.
"""

from __future__ import annotations

import collections
import http.client
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit"))
from waiting import wait_for  # noqa: E402

Json = Any

# How long anything may take before a script gives up. Generous, for busy machines.
PATIENCE_SECS = 120.0
TERMINAL = {
    "TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_ERROR", "TASK_LOST",
    "TASK_DROPPED", "TASK_GONE", "TASK_GONE_BY_OPERATOR",
}  # fmt: skip


class Failure(Exception):
    """What a script expected didn't happen."""


def send(
    address: str, method: str, path: str, body: Json = None, headers: dict[str, str] | None = None
) -> tuple[int, dict[str, str], bytes]:
    """Sends one HTTP request; returns status, headers in lower case, and body."""
    connection = http.client.HTTPConnection(address, timeout=30)
    try:
        sent = {"Accept": "application/json", **(headers or {})}
        data = None
        if body is not None:
            sent["Content-Type"] = "application/json"
            data = json.dumps(body).encode()
        connection.request(method, path, data, sent)
        answer = connection.getresponse()
        return answer.status, {k.lower(): v for k, v in answer.getheaders()}, answer.read()
    finally:
        connection.close()


def call(address: str, method: str, path: str, body: Json = None) -> Json:
    """Sends a request that has to succeed; returns the JSON of the answer."""
    status, _, answer = send(address, method, path, body)
    if status // 100 != 2:
        raise Failure(f"{method} {path}: {status} {answer.decode(errors='replace')}")
    return json.loads(answer) if answer.strip() else None


def attempt(address: str, method: str, path: str, body: Json = None) -> Json:
    """The same, but None when the server isn't there or refuses."""
    try:
        return call(address, method, path, body)
    except (OSError, http.client.HTTPException, Failure):
        return None


class Role:
    """A master, an agent or a Marathon as a process."""

    def __init__(self, binary: Path, verb: str, log: Path, *arguments: str, port: int = 0) -> None:
        self.verb = verb
        self.binary = binary
        self.log = log
        line = [str(binary), verb, "--ip", "127.0.0.1", "--port", str(port), *arguments]
        offset = log.stat().st_size if log.exists() else 0
        with log.open("ab") as out:
            # A group of its own: a Ctrl-C is for the script, which then ends its roles in order.
            self.process = subprocess.Popen(
                line, stdout=out, stderr=out, stdin=subprocess.DEVNULL, start_new_session=True
            )
        self.address = wait_for(f"address in {log}", lambda: self._listens(offset))

    def _listens(self, offset: int) -> str | None:
        text = self.text(offset)
        # The addresses of other masters are in quotes, and may come first.
        if own := re.search(r' address=([^"\s]+)\s', text):
            return own[1]
        if self.process.poll() is not None:
            raise Failure(f"{self.verb} ended with {self.process.returncode}:\n{text}")
        return None

    def text(self, offset: int = 0) -> str:
        """What it wrote so far."""
        with self.log.open("rb") as log:
            log.seek(offset)
            return log.read().decode(errors="replace")

    @property
    def port(self) -> int:
        return int(self.address.rsplit(":", 1)[1])

    def send_signal(self, number: int) -> None:
        if self.process.poll() is None:
            os.kill(self.process.pid, number)

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Sends a signal and waits for the end."""
        self.send_signal(number)
        self.process.wait(PATIENCE_SECS)


class Scheduler:
    """A framework that finds the leading master, subscribes again when it is lost, and acknowledges."""

    def __init__(self, masters: list[str], info: Json) -> None:
        self.masters = masters
        self.info = info
        self.updates: dict[str, list[Json]] = collections.defaultdict(list)
        self.operations: dict[str, str] = {}
        # Tasks whose end is not acknowledged.
        self.unacknowledged: set[str] = set()
        self.subscriptions = 0
        self._offers: dict[str, Json] = {}
        self._leader = ""
        self._stream = ""
        self._closed = False
        self._error = ""
        self._reader = threading.Thread(target=self._run, daemon=True)
        self._reader.start()
        wait_for("subscription", self._is_subscribed)

    def _is_subscribed(self) -> bool:
        if self._error:
            raise Failure(self._error)
        return self.subscriptions > 0

    @property
    def id(self) -> str:
        return self.info["id"]["value"]

    def states(self, task: str) -> list[str]:
        """The states that were reported for a task, without repetitions."""
        states = [status["state"] for status in self.updates[task]]
        return [state for at, state in enumerate(states) if at == 0 or states[at - 1] != state]

    def wait_for_state(self, task: str, wanted: str) -> None:
        """Waits until a state was reported for a task."""

        def is_reported() -> bool:
            states = self.states(task)
            if wanted not in states and TERMINAL.intersection(states):
                raise Failure(f"{task} isn't {wanted}: {self.updates[task][-1]}")
            return wanted in states

        wait_for(f"{wanted} of {task}", is_reported)

    def offer(self, hostname: str) -> Json:
        """Waits for an offer of a host."""

        def find() -> Json:
            offers = list(self._offers.values())
            return next((offer for offer in offers if offer["hostname"] == hostname), None)

        offer = wait_for(f"offer of {hostname}", find)
        self._offers.pop(offer["id"]["value"], None)
        return offer

    def accept(self, offer: Json, *operations: Json) -> None:
        """Uses an offer. What is left of it is offered again at once."""
        filters = {"refuse_seconds": 0}
        body = {"offer_ids": [offer["id"]], "operations": list(operations), "filters": filters}
        self.call("ACCEPT", body)

    def revive(self) -> None:
        """Asks for offers of everything."""
        self.call("REVIVE")

    def suppress(self) -> None:
        """Leaves all resources to other frameworks."""
        self.call("SUPPRESS")
        # An offer that arrives meanwhile must stay known: the master makes no other for its resources.
        if held := [offer["id"] for name in list(self._offers) if (offer := self._offers.pop(name, None))]:
            self.call("DECLINE", {"offer_ids": held})

    def call(self, kind: str, body: Json = None) -> None:
        """Makes a call, which has to be accepted."""
        message = {"type": kind, "framework_id": self.info["id"]}
        if body is not None:
            message[kind.lower()] = body
        headers = {"Mesos-Stream-Id": self._stream}
        status, _, answer = send(self._leader, "POST", "/api/v1/scheduler", message, headers)
        if status != 202:
            raise Failure(f"{kind}: {status} {answer.decode(errors='replace')}")

    def close(self) -> None:
        """Subscribes no more. The framework stays until its failover timeout."""
        self._closed = True

    def _run(self) -> None:
        while not self._closed:
            for master in list(self.masters):
                try:
                    self._subscribe(master)
                except (OSError, http.client.HTTPException, ValueError):
                    pass
            time.sleep(0.2)

    def _subscribe(self, master: str) -> None:
        message: Json = {"type": "SUBSCRIBE", "subscribe": {"framework_info": self.info}}
        if "id" in self.info:
            message["framework_id"] = self.info["id"]
        connection = http.client.HTTPConnection(master, timeout=60)
        try:
            headers = {"Content-Type": "application/json", "Accept": "application/json"}
            connection.request("POST", "/api/v1/scheduler", json.dumps(message), headers)
            stream = connection.getresponse()
            if stream.status != 200:
                # Another one leads: it is in the list too.
                return
            self._offers.clear()
            self._leader, self._stream = master, stream.getheader("Mesos-Stream-Id", "")
            while not self._closed:
                length = stream.readline()
                if not length:
                    return
                self._handle(json.loads(stream.read(int(length))))
        finally:
            connection.close()

    def _handle(self, event: Json) -> None:
        kind = event["type"]
        if kind == "SUBSCRIBED":
            self.info["id"] = event["subscribed"]["framework_id"]
            self.subscriptions += 1
        elif kind == "OFFERS":
            self._offers.update({offer["id"]["value"]: offer for offer in event["offers"]["offers"]})
        elif kind == "RESCIND":
            self._offers.pop(event["rescind"]["offer_id"]["value"], None)
        elif kind == "UPDATE":
            self._update(event["update"]["status"])
        elif kind == "UPDATE_OPERATION_STATUS":
            status = event["update_operation_status"]["status"]
            self.operations[status["operation_id"]["value"]] = status["state"]
        elif kind == "ERROR":
            self._error = event["error"]["message"]
            self._closed = True

    def _update(self, status: Json) -> None:
        task = status["task_id"]["value"]
        self.updates[task].append(status)
        if "uuid" in status and not (
            task in self.unacknowledged and status["state"] in TERMINAL
        ):
            ids = {key: status[key] for key in ("task_id", "agent_id", "uuid")}
            self.call("ACKNOWLEDGE", ids)


def scalar(name: str, value: float, **more: Json) -> Json:
    """A scalar resource."""
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, **more}


def task(offer: Json, name: str, command: str, *resources: Json, **more: Json) -> Json:
    """A TaskInfo of a shell command."""
    return {
        "name": name,
        "task_id": {"value": name},
        "agent_id": offer["agent_id"],
        "command": {"value": command},
        "resources": list(resources) or [scalar("cpus", 0.1), scalar("mem", 32)],
        **more,
    }

