"""A client and a library for frameworks of the cluster manager Meros.

`Client` reaches apps, jobs, logs and objects. `Framework` keeps the tasks that its author asks for. It is built on
`Scheduler`, which handles offers, and that on `Store` and `Leadership`. `meros.testing` starts a cluster for tests.
"""

from .client import Client
from .connection import MerosError, Unreachable
from .context import Context
from .election import Leadership
from .framework import Change, Framework
from .offer import Offer
from .scheduler import Scheduler
from .store import Conflict, LeaseEnded, Row, Store
from .task import Check, Task

__all__ = [
    "Change",
    "Check",
    "Client",
    "Conflict",
    "Context",
    "Framework",
    "Leadership",
    "LeaseEnded",
    "MerosError",
    "Offer",
    "Row",
    "Scheduler",
    "Store",
    "Task",
    "Unreachable",
]
