"""Keeps a framework subscribed, in a thread, and sends its calls."""

from __future__ import annotations

import http.client
import json
import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from .connection import Answer, Connection, MerosError, Unreachable
from .context import Json

_log = logging.getLogger("meros")

_PATH = "/api/v1/scheduler"
_BATCH_MAX = 256
# Keeps a batch below the masters' limit for a request.
_BATCHED_CALL_BYTES_MAX = 16 << 10
_BATCH_TYPES = {"ACKNOWLEDGE": "acknowledgements", "ACCEPT": "calls", "DECLINE": "calls", "KILL": "calls"}
# Two of the masters' heartbeats, and a little more.
_SILENCE_MAX = 35


@dataclass
class Stream:
    """One subscription. Its calls are of no use to a later one."""

    answer: Answer
    connection: Connection
    framework_id: str = ""

    def send(self, calls: list[Json]) -> None:
        """Sends the calls in order, several in a request where masters take that."""
        batch: list[bytes] = []
        batch_type = None
        for call in calls:
            is_extension = "type" not in call
            record = json.dumps({"framework_id": self.framework_id if is_extension else {"value": self.framework_id}} | call).encode()
            own_type = _BATCH_TYPES.get(call.get("type")) if len(record) <= _BATCHED_CALL_BYTES_MAX else None
            if own_type != batch_type or len(batch) == _BATCH_MAX:
                self._send_batch(batch, batch_type)
                batch, batch_type = [], own_type
            if own_type:
                batch.append(record)
            else:
                self._post(f"{_PATH}/extension" if is_extension else _PATH, record, "application/json")
        self._send_batch(batch, batch_type)

    def _send_batch(self, records: list[bytes], batch_type: str | None) -> None:
        while len(records) > 1:
            body = b"".join(b"%d\n%s" % (len(record), record) for record in records)
            taken = self._post(_PATH, body, f"application/vnd.meros.{batch_type}+json")
            records = records[int(taken) :] if taken.strip().isdigit() else []
            if records:
                # Alone, it gets the reason for its refusal.
                self._post(_PATH, records.pop(0), "application/json")
        for record in records:
            self._post(_PATH, record, "application/json")

    def _post(self, path: str, body: bytes, media_type: str) -> bytes:
        headers = {"Content-Type": media_type, "Mesos-Stream-Id": self.answer.response.getheader("Mesos-Stream-Id", "")}
        for pause in (0.05, 0.2, 1):
            try:
                return self.connection.post_to(self.answer.master, path, body, headers)
            except MerosError as error:
                if error.status not in (429, 503):
                    raise
            time.sleep(pause)
        return self.connection.post_to(self.answer.master, path, body, headers)


class Subscription:
    """Passes each event with its stream to `deliver`, and adds the types `DISCONNECTED` and `REFUSED`."""

    def __init__(self, connection: Connection, info: Json, deliver: Callable[[Stream | None, Json], None]) -> None:
        self._connection, self._info, self._deliver = connection, info, deliver
        self._stream: Stream | None = None
        self._stopped = threading.Event()
        threading.Thread(target=self._run, name="meros-subscription", daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()
        if stream := self._stream:
            stream.answer.interrupt()

    def _run(self) -> None:
        while not self._stopped.is_set():
            call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": self._info}}
            if "id" in self._info:
                call["framework_id"] = self._info["id"]
            try:
                stream = self._stream = Stream(self._connection.stream("POST", _PATH, call, timeout=15), self._connection)
            except Unreachable as error:
                _log.warning("%s", error)
                continue
            except MerosError as error:
                return self._deliver(None, {"type": "REFUSED", "error": error})
            try:
                self._read(stream)
            except (OSError, ValueError, http.client.HTTPException) as error:
                self._deliver(stream, {"type": "DISCONNECTED", "why": str(error)})
                self._stopped.wait(0.2)
            finally:
                stream.answer.close()

    def _read(self, stream: Stream) -> None:
        response = stream.answer.response
        stream.answer.link.settimeout(_SILENCE_MAX)
        while not self._stopped.is_set():
            length = response.readline()
            if not length:
                raise ConnectionError("the master has ended the stream")
            event = json.loads(response.read(int(length)))
            if event["type"] == "SUBSCRIBED":
                self._info["id"] = event["subscribed"]["framework_id"]
                stream.framework_id = self._info["id"]["value"]
            elif event["type"] == "ERROR":
                # To subscribe again would take the framework from the process that has replaced this one.
                self._stopped.set()
            self._deliver(stream, event)
