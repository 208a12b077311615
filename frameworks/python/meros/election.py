"""Elects one leader among a framework's processes. The rows are those of the Rust SDK."""

from __future__ import annotations

import contextlib
import logging
import os
import socket
import threading
import time
from collections.abc import Callable

from .connection import MerosError
from .store import Conflict, Store

_log = logging.getLogger("meros")


class Leadership:
    """The constructor waits until this process leads. A thread then renews its lease.

    A leader that was paused may not know for a moment that another one leads, but the masters refuse its writes through
    `store`. Other systems can do the same with `token`, which is greater than that of every earlier leader.
    """

    def __init__(self, store: Store, office: str = "leader", seconds: float = 10, on_loss: Callable[[], None] | None = None) -> None:
        self.is_working: Callable[[], bool] = lambda: True
        """Asked before each renewal. If it says no, the lease is lost."""
        self.token, began = _campaign(store, office, seconds)
        self.store = store.under(self.token)
        self.lost = threading.Event()
        self._resigned = threading.Event()
        threading.Thread(target=self._renew, args=(began, seconds, on_loss), name="meros-lease", daemon=True).start()

    def resign(self) -> None:
        """Lets another process lead at once."""
        self._resigned.set()
        with contextlib.suppress(MerosError):
            self.store.end_lease(self.token, patience=2)

    def _renew(self, renewed: float, seconds: float, on_loss: Callable[[], None] | None) -> None:
        while not self._resigned.wait(seconds / 3):
            now = time.monotonic()
            try:
                if not self.is_working():
                    raise MerosError("this process hangs")
                self.store.keep_alive(self.token, patience=max(renewed + seconds - now, 1))
                renewed = now
            except (MerosError, OSError, ValueError) as error:
                if not self._resigned.is_set():
                    _log.warning("lost the lease: %s", error)
                    self.lost.set()
                    if on_loss:
                        on_loss()
                return


def _campaign(store: Store, office: str, seconds: float) -> tuple[int, float]:
    """The lease, and a time before its beginning."""
    announced = None
    while True:
        if leader := store.get(office):
            if leader != announced:
                _log.info("waiting while another process leads: %s", leader.value.decode(errors="replace"))
            announced = leader
            store.wait_for_change(leader, seconds)
            continue
        began = time.monotonic()
        with contextlib.suppress(Conflict):
            return store.begin_lease(office, f"{socket.gethostname()}:{os.getpid()}", seconds), began
