"""Lets the Python tests wait for conditions with a timeout. It needs only the standard library, so it works in every venv."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def wait_for(what: str, check: Callable[[], T | None], patience: float = 120, ignoring: tuple[type[Exception], ...] = ()) -> T:
    """Repeats `check` until its result is true, and returns that. An error in `ignoring` counts as a false result."""
    began, last_error = time.monotonic(), ""
    while True:
        try:
            if result := check():
                return result
        except ignoring as error:
            last_error = f"; the last error was {error!r}"
        waited = time.monotonic() - began
        assert waited < patience, f"waited {patience} s for {what}{last_error}"
        # Most checks start a process, which takes the processor from what they wait for.
        time.sleep(min(0.1 + waited / 10, 0.5))
