"""A scheduler that needs only decisions about offers and updates.

It works in rounds: it handles all events and timers that wait, stores what has changed, and only then sends its calls.
Its rows are those of the Rust SDK: `framework/id`, and `task/ID` with the agent's id.
"""

from __future__ import annotations

import contextlib
import functools
import getpass
import heapq
import itertools
import logging
import math
import queue
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from .connection import Connection, MerosError
from .context import DEFAULT_NAMESPACE, Context, Json
from .election import Leadership
from .offer import Offer
from .store import CHANGES_MAX, LeaseEnded, Store
from .subscription import Stream, Subscription

_log = logging.getLogger("meros")

ENDED = frozenset(f"TASK_{it}" for it in "FINISHED FAILED KILLED ERROR LOST DROPPED GONE GONE_BY_OPERATOR UNKNOWN".split())
_CAPABILITIES = ("MULTI_ROLE", "PARTITION_AWARE", "RESERVATION_REFINEMENT", "TASK_KILLING_STATE")
_FAILOVER_TIMEOUT = 7 * 86_400
_RECONCILE_INTERVAL = 600
_KILL_INTERVAL = 5
_EVENTS_IN_ROUND_MAX = 1024

Action = Callable[[], object]


class Scheduler:
    """Override the methods `on_…`, and call `run`. They and all timers run in that thread, one at a time.

    An exception in one of them is logged, and its update comes again. Without `durable` it stores nothing, elects no
    leader, and its tasks end with it.
    """

    def __init__(self, name: str, context: Context | None = None, *, role: str | None = None, durable: bool = True) -> None:
        self.name, self.context, self._is_durable = name, context or Context.find(), durable
        self.role = role or ("*" if self.context.namespace == DEFAULT_NAMESPACE else self.context.namespace)
        self.tasks: dict[str, str] = {}
        """The agent of each task that hasn't ended."""
        self.hang_after = 60.0
        """If the handlers of one round take so many seconds, another process may lead."""
        self._busy_since = math.inf
        self._leadership: Leadership | None = None
        # The masters send a task's next update only after an acknowledgement, and an agent's next offer after an answer.
        self._inbox: queue.SimpleQueue[Action] = queue.SimpleQueue()
        self._timers: list[tuple[float, int, Action]] = []
        self._numbers = itertools.count()
        self._stream: Stream | None = None
        self._rows: dict[str, str | None] = {}
        self._calls: list[Json] = []
        self._acknowledgements: list[Json] = []
        self._offers: dict[str, Offer] = {}
        self._demands: dict[str, Json] = {}
        self._unreconciled: set[str] = set()
        self._killing: set[str] = set()
        self._wants_offers = True
        self._is_finished = False
        self._failure: MerosError | None = None

    def on_start(self) -> None:
        """This process leads, and `tasks` has those of its predecessor."""

    def on_subscribed(self) -> None:
        """For the first time or again."""

    def on_offers(self, offers: list[Offer]) -> None:
        """Those that it doesn't launch on are declined."""

    def on_update(self, status: Json) -> None:
        """Mesos's `TaskStatus`. It is acknowledged after this returns, and may come more than once."""

    def on_agents(self, agents: Json) -> None:
        """The message `Agents` of `extension.proto`."""

    def on_eviction(self, eviction: Json) -> None:
        """The message `Eviction`. The default agrees, and kills the task."""
        self.call({"eviction_answers": [{"task_id": eviction["task_id"]}]})
        if eviction["reason"] != "REASON_PREEMPTION_INQUIRY":
            self.kill(eviction["task_id"])

    def on_round_end(self) -> None:
        """All that waited was handled, and the calls are about to be sent."""

    @property
    def store(self) -> Store:
        """For the author's own rows, while it runs. Only the leader can write."""
        if self._leadership is None:
            raise RuntimeError("only a durable scheduler that runs has a store")
        return self._leadership.store

    def launch(self, offer: Offer, tasks: Sequence[Json]) -> None:
        """Launches Mesos's `TaskInfo`s, as `Task.info` makes them, and declines the rest of the offer."""
        ids = [task["task_id"]["value"] for task in tasks]
        if taken := [it for it in ids if it in self.tasks]:
            raise ValueError(f"there is a task {taken[0]} already")
        if self._offers.pop(offer.id, None) is None:
            raise ValueError("the offer is no longer valid")
        for task_id in ids:
            self.tasks[task_id] = self._rows[f"task/{task_id}"] = offer.agent_id
        operation = {"type": "LAUNCH", "launch": {"task_infos": list(tasks)}}
        self._call("ACCEPT", offer_ids=[{"value": offer.id}], operations=[operation], filters={"refuse_seconds": 0})

    def kill(self, task_id: str) -> None:
        """It is repeated until the task has ended."""
        if task_id in self.tasks and task_id not in self._killing:
            self._killing.add(task_id)
            self._repeat_kill(task_id)

    def want_offers(self, wanted: bool) -> None:
        """`True` also has declined resources offered again."""
        if wanted or self._wants_offers:
            self._call("REVIVE" if wanted else "SUPPRESS", roles=[self.role])
        self._wants_offers = wanted

    def demand(self, demand: Json) -> None:
        """Reports what waits: the message `Demand`, whose `role` may be left out. A `count` of 0 withdraws it."""
        self.call({"demand": {"demands": [{"role": self.role} | demand]}})
        self._demands[demand["id"]] = demand
        if not demand["count"]:
            del self._demands[demand["id"]]

    def call(self, call: Json) -> None:
        """Any call, without the framework's id. One without a `type` is of the extension. It is lost with the subscription."""
        self._calls.append(call)

    def call_later(self, seconds: float, action: Action) -> None:
        """From a handler, or before `run`."""
        heapq.heappush(self._timers, (time.monotonic() + seconds, next(self._numbers), action))

    def call_soon(self, action: Action) -> None:
        """Has the scheduler's thread run `action`. Other threads may call only this and `finish`."""
        self._inbox.put(functools.partial(_logging_failure, action))

    def every(self, seconds: float) -> Callable[[Action], Action]:
        """A decorator: the function runs at the start, and then so long after each of its ends."""

        def register(action: Action) -> Action:
            def repeat() -> None:
                _logging_failure(action)
                self.call_later(seconds, repeat)

            self.call_later(0, repeat)
            return action

        return register

    def finish(self) -> None:
        """Ends `run`, as SIGTERM does. The tasks of a durable scheduler keep running for a week."""
        self._inbox.put(lambda: setattr(self, "_is_finished", True))

    def run(self) -> None:
        """Waits until this process leads. Raises `LeaseEnded` if it no longer does, or `MerosError` if it is refused."""
        with contextlib.ExitStack() as stack:
            info = self._info()
            if self._is_durable:
                self._leadership = Leadership(Store(self.name, self.context), on_loss=lambda: self._inbox.put(self._lose))
                self._leadership.is_working = lambda: time.monotonic() - self._busy_since < self.hang_after
                stack.callback(self._leadership.resign)
                self.tasks = {row.key.removeprefix("task/"): row.value.decode() for row in self.store.list("task/")}
                if known := self.store.get("framework/id"):
                    info["id"] = {"value": known.value.decode()}
            if threading.current_thread() is threading.main_thread():
                stack.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, lambda *_: self.finish()))
            self.on_start()
            stack.callback(Subscription(Connection(self.context), info, self._deliver).stop)
            self.call_later(_RECONCILE_INTERVAL, self._reconcile_regularly)
            while not self._is_finished:
                self._round()
            if self._failure:
                raise self._failure
            if not self._is_durable:
                self.call({"type": "TEARDOWN"})
                self._flush()

    def _info(self) -> Json:
        try:
            user = getpass.getuser()
        except (KeyError, OSError):
            user = "root"
        return {
            "name": self.name,
            "user": user,
            "roles": [self.role],
            "checkpoint": True,
            "failover_timeout": _FAILOVER_TIMEOUT if self._is_durable else 0,
            "capabilities": [{"type": it} for it in _CAPABILITIES],
            "labels": {"labels": [{"key": "MEROS_EXTENSIONS", "value": "agents,evictions,json"}]},
        }

    def _round(self) -> None:
        for action in self._waiting():
            action()
            if self._is_finished:
                break
        now = time.monotonic()
        while self._timers and self._timers[0][0] <= now and not self._is_finished:
            _logging_failure(heapq.heappop(self._timers)[2])
        if self._offers and self._wants_offers and not self._is_finished:
            _logging_failure(functools.partial(self.on_offers, list(self._offers.values())))
        if self._offers:
            self._call("DECLINE", offer_ids=[{"value": it} for it in self._offers], filters={"refuse_seconds": 5})
            self._offers.clear()
        _logging_failure(self.on_round_end)
        self._flush()

    def _waiting(self) -> Iterator[Action]:
        # The next timer ends the wait.
        self._busy_since = max(self._timers[0][0], time.monotonic())
        with contextlib.suppress(queue.Empty):
            first = self._inbox.get(timeout=max(self._busy_since - time.monotonic(), 0))
            self._busy_since = time.monotonic()
            yield first
            for _ in range(_EVENTS_IN_ROUND_MAX):
                yield self._inbox.get_nowait()

    def _flush(self) -> None:
        rows, self._rows = list(self._rows.items()), {}
        for start in range(0, len(rows) if self._is_durable else 0, CHANGES_MAX):
            self.store.commit(dict(rows[start : start + CHANGES_MAX]))
        calls, self._calls, self._acknowledgements = self._acknowledgements + self._calls, [], []
        if self._stream and calls:
            try:
                self._stream.send(calls)
            except MerosError as error:
                # A new subscription reconciles, which tells what became of these calls.
                _log.warning("a call has failed: %s", error)
                self._stream.answer.interrupt()
                self._stream = None

    def _deliver(self, stream: Stream | None, event: Json) -> None:
        self._inbox.put(functools.partial(self._handle, stream, event))

    def _handle(self, stream: Stream | None, event: Json) -> None:
        match event["type"]:
            case "SUBSCRIBED" if stream:
                self._subscribed(stream)
            case "REFUSED":
                self._end(event["error"])
            case "ERROR":
                self._end(MerosError(event["error"]["message"]))
            case _ if stream is not self._stream:
                pass
            case "DISCONNECTED":
                _log.info("disconnected: %s", event["why"])
                self._stream = None
                self._offers.clear()
            case "OFFERS":
                self._offers.update((offer.id, offer) for offer in map(Offer, event["offers"]["offers"]))
            case "RESCIND":
                self._offers.pop(event["rescind"]["offer_id"]["value"], None)
            case "UPDATE":
                self._updated(event["update"]["status"])
            case "EXTENSION" if agents := event["extension"].get("agents"):
                _logging_failure(functools.partial(self.on_agents, agents))
            case "EXTENSION":
                for eviction in event["extension"].get("evictions", {}).get("requested", []):
                    _logging_failure(functools.partial(self.on_eviction, eviction))

    def _subscribed(self, stream: Stream) -> None:
        _log.info("subscribed at %s as %s", stream.answer.master, stream.framework_id)
        self._stream, self._calls, self._acknowledgements = stream, [], []
        self._rows["framework/id"] = stream.framework_id
        self._call("REVIVE" if self._wants_offers else "SUPPRESS", roles=[self.role])
        self.call({"demand": {"demands": [{"role": self.role} | it for it in self._demands.values()]}})
        self._reconcile()
        _logging_failure(self.on_subscribed)

    def _updated(self, status: Json) -> None:
        task_id, has_ended = status["task_id"]["value"], status["state"] in ENDED
        self._unreconciled.discard(task_id)
        if task_id not in self.tasks and not has_ended:
            # It was given up and has come back with its agent, or the store is that of a backup.
            self.tasks[task_id] = self._rows[f"task/{task_id}"] = status["agent_id"]["value"]
        if task_id in self.tasks:
            if not _logging_failure(functools.partial(self.on_update, status)):
                return
            if has_ended:
                del self.tasks[task_id]
                self._rows[f"task/{task_id}"] = None
                self._killing.discard(task_id)
        if "uuid" in status:
            fields = {name: status[name] for name in ("agent_id", "task_id", "uuid")}
            self._acknowledgements.append({"type": "ACKNOWLEDGE", "acknowledge": fields})

    def _reconcile_regularly(self) -> None:
        self.call_later(_RECONCILE_INTERVAL, self._reconcile_regularly)
        self._reconcile()

    def _reconcile(self) -> None:
        self._unreconciled = set(self.tasks)
        self._ask_about(self._unreconciled, 2)
        self._call("RECONCILE", tasks=[])

    def _ask_about(self, tasks: set[str], pause: float) -> None:
        """A new master answers only for agents that have come back, so this asks until all is answered."""
        if tasks and tasks is self._unreconciled:
            named = [{"task_id": {"value": it}, "agent_id": {"value": self.tasks[it]}} for it in tasks]
            for start in range(0, len(named), 1000):
                self._call("RECONCILE", tasks=named[start : start + 1000])
            self.call_later(pause, functools.partial(self._ask_about, tasks, min(pause * 2, 60)))

    def _repeat_kill(self, task_id: str) -> None:
        if task_id in self._killing:
            self._call("KILL", task_id={"value": task_id}, agent_id={"value": self.tasks[task_id]})
            self.call_later(_KILL_INTERVAL, functools.partial(self._repeat_kill, task_id))

    def _call(self, kind: str, **fields: Json) -> None:
        self.call({"type": kind, kind.lower(): fields})

    def _lose(self) -> None:
        self._end(LeaseEnded("this process no longer leads the framework"))

    def _end(self, failure: MerosError) -> None:
        # Mesos has no code for this.
        if "Framework has been removed" in str(failure):
            self._rows |= dict.fromkeys([*(f"task/{it}" for it in self.tasks), "framework/id"])
        self._stream, self._failure, self._is_finished = None, failure, True


def _logging_failure(action: Action) -> bool:
    try:
        action()
    except Exception:
        _log.exception("a handler has failed")
        return False
    return True
