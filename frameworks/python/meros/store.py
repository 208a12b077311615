"""The state that the masters keep for a framework: rows with versions, changed by transactions."""

from __future__ import annotations

import base64
import copy
import http.client
import json
import uuid
from collections.abc import Mapping
from dataclasses import dataclass

from .connection import Connection, MerosError
from .context import Context, Json

CHANGES_MAX = 128


class Conflict(MerosError):
    """A row didn't have the expected version. Nothing has changed."""


class LeaseEnded(MerosError):
    """Another process may lead now. Nothing has changed."""


@dataclass(frozen=True)
class Row:
    key: str
    value: bytes
    version: int


class Store:
    """The store `name` of the context's namespace. It belongs to the principal that first writes to it."""

    def __init__(self, name: str, context: Context | None = None) -> None:
        context = context or Context.find()
        self._name = context.qualified(name)
        self._connection = Connection(context)
        self._lease: int | None = None

    def under(self, lease: int) -> Store:
        """The same store, whose transactions apply only while `lease` lasts."""
        fenced = copy.copy(self)
        fenced._lease = lease
        return fenced

    def get(self, key: str) -> Row | None:
        return next(map(_row, self._ask("get", key=key)["rows"]), None)

    def list(self, prefix: str = "") -> tuple[Row, ...]:
        """The rows whose keys begin with `prefix`, sorted, as they were at one moment."""
        pages = [self._ask("list", prefix=prefix)]
        while pages[-1]["more"]:
            try:
                pages.append(self._ask("list", prefix=prefix, after=pages[-1]["rows"][-1]["key"], revision=pages[0]["revision"]))
            except MerosError as error:
                if error.status != 410:
                    raise
                pages = [self._ask("list", prefix=prefix)]
        return tuple(_row(row) for page in pages for row in page["rows"])

    def commit(self, changes: Mapping[str, bytes | str | None], expect: Mapping[str, int] | None = None) -> int:
        """Writes all rows or none, and returns their version. `None` deletes a row. An expected version of 0 means no row."""
        lease = {} if self._lease is None else {"lease": self._lease}
        return self._commit(_changes(changes, expect or {}), lease)

    def begin_lease(self, key: str, value: str, seconds: float) -> int:
        """Creates a row that goes with a new lease, and returns that."""
        changes = [it | {"leased": True} for it in _changes({key: value}, {key: 0})]
        return self._commit(changes, {"new_lease_ms": round(seconds * 1000)})

    def keep_alive(self, lease: int, patience: float = 30) -> None:
        self._ask("keep-alive", patience, lease=lease)

    def end_lease(self, lease: int, patience: float = 30) -> None:
        self._ask("end-lease", patience, lease=lease)

    def wait_for_change(self, row: Row, timeout: float) -> None:
        """Returns when the row may have changed, or after `timeout`."""
        current = self._ask("get", key=row.key)
        if [it["version"] for it in current["rows"]] != [row.version]:
            return
        body = {"store": self._name, "prefix": row.key, "revision": current["revision"]}
        answer = self._connection.stream("POST", "/store/watch", body)
        try:
            answer.link.settimeout(timeout)
            while (line := answer.response.readline()) and not json.loads(line)["rows"]:
                pass
        except (OSError, ValueError, http.client.HTTPException):
            pass
        finally:
            answer.close()

    def _commit(self, changes: Json, lease: Json) -> int:
        return int(self._ask("commit", id=str(uuid.uuid4()), changes=changes, **lease)["revision"])

    def _ask(self, verb: str, patience: float = 30, /, **fields: Json) -> Json:
        try:
            body = {"store": self._name, **fields}
            return self._connection.json("POST", f"/store/{verb}", body, patience=patience, timeout=min(5, patience / 2 + 0.1))
        except MerosError as error:
            if error.status == 409:
                raise Conflict(f"{json.loads(str(error))['key']} was changed by another writer", 409) from None
            if error.status == 412:
                raise LeaseEnded(str(error), 412) from None
            raise


def _changes(changes: Mapping[str, bytes | str | None], expect: Mapping[str, int]) -> list[Json]:
    found: dict[str, Json] = {key: {"key": key, "version": version} for key, version in expect.items()}
    for key, value in changes.items():
        change = found.setdefault(key, {"key": key})
        if value is None:
            change["delete"] = True
        else:
            change["put"] = base64.b64encode(value.encode() if isinstance(value, str) else value).decode()
    return list(found.values())


def _row(row: Json) -> Row:
    return Row(row["key"], base64.b64decode(row["value"]), row["version"])
