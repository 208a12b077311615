"""The agents that have the cluster's volumes."""

from __future__ import annotations

import logging
import time
from urllib.parse import quote, urlencode

from .connection import Connection, MerosError
from .context import Context

_log = logging.getLogger("meros")

# A volume may be moved while its task waits.
_KEPT_SECONDS = 5


class Homes:
    def __init__(self, context: Context) -> None:
        self._connection = Connection(context)
        self._known: dict[str, tuple[float, str | None]] = {}

    def of(self, volume: str) -> str | None:
        """The id of its agent. `None`: it has none, or the masters don't say."""
        read, agent = self._known.get(volume, (float("-inf"), None))
        if time.monotonic() - read > _KEPT_SECONDS:
            path = f"/objects/volumes/{quote(volume, safe='')}?{urlencode({'namespace': self._connection.context.namespace})}"
            try:
                agent = (self._connection.json("GET", path, patience=2, timeout=2)["status"].get("agent") or {}).get("id")
            except MerosError as error:
                agent = None
                if error.status != 404:
                    _log.warning("the agent of the volume %s is unknown: %s", volume, error)
            self._known[volume] = time.monotonic(), agent
        return agent

    def forget(self) -> None:
        """A task has ended, which may have been a volume's first."""
        self._known.clear()
