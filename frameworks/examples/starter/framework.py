"""Keeps a number of workers running."""

import logging
import os

from meros import Change, Framework, Task

WORKER = Task("while true; do date; sleep 5; done", image=os.environ.get("WORKER_IMAGE"), mem=32)

framework = Framework("starter")


@framework.every(seconds=5)
def plan() -> None:
    # Decide here how many are needed now.
    framework.want("worker", WORKER, count=2)


@framework.on_change
def report(change: Change) -> None:
    print(change.task_id, change.state, change.message, flush=True)


logging.basicConfig(level=logging.INFO)
framework.run()
