"""One team's stack, another's changes, and clients that never pause. They record every attempt and what was acknowledged."""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from cluster import Cluster, wait_for
from visitors import ZONE, Visitors, give_certificate

WEB, REDIS, JOB = "/shop/web", "/shop/redis", "shop.tally"
WEB_PORT, REDIS_PORT = 8000, 6379
TIMEOUT = 3


def app(name: str, image: str, port: int, published: int) -> dict:
    labels = {"VIP_0": f"{name}:{port}", "MEROS_PUBLISH": str(published)}
    return {
        "id": name,
        "cpus": 0.1,
        "mem": 64,
        "networks": [{"mode": "container/bridge"}],
        "container": {
            "docker": {"image": image},
            "portMappings": [{"containerPort": port, "hostPort": 0, "labels": labels}],
        },
        "healthChecks": [{"protocol": "MESOS_TCP", "intervalSeconds": 2, "timeoutSeconds": 5, "delaySeconds": 0}],
    }


def database(name: str, published: int) -> dict:
    """Redis on a persistent volume. It syncs each write before it answers."""
    redis = app(name, "redis", 6379, published)
    redis |= {"args": ["redis-server", "--appendonly", "yes", "--appendfsync", "always"]}
    redis["container"]["volumes"] = [
        {"containerPath": "data", "mode": "RW", "persistent": {"size": 100}},
        {"containerPath": "/data", "mode": "RW", "hostPath": "data"},
    ]
    return redis


def deploy(cluster: Cluster) -> None:
    web = app(WEB, "nginx", 80, WEB_PORT) | {"instances": 3, "constraints": [["hostname", "UNIQUE"]]}
    web["routes"] = [{"domains": [f"www.{ZONE}"]}]
    give_certificate(cluster)
    redis = database(REDIS, REDIS_PORT)
    command = 'redis-cli -h redis.shop.marathon.meros.internal sadd runs "$JOB_RUN_ID" | grep -x "[01]"'
    job = {
        "id": JOB,
        "task": {"cmd": command, "mem": 32, "docker": {"image": "redis"}, "timeLimitSeconds": 10},
        "retry": {"limit": 200, "delaySeconds": 2, "factor": 1},
        "unreachableSeconds": 5,
        "historyLimit": 1000,
    }
    for name, verb, definition in (("web", "app deploy", web), ("redis", "app deploy", redis), ("job", "job submit", job)):
        file = cluster.folder / f"{name}.json"
        file.write_text(json.dumps(definition))
        cluster.meros(*verb.split(), str(file), user="shop")


@dataclass
class Attempt:
    began: float
    failure: str | None


class Client:
    """Begins an attempt at its rate, however long earlier ones take. `attempt` gets a new number and may raise."""

    def __init__(self, rate: float, attempt: Callable[[int], None]) -> None:
        self.rate = rate
        self.attempts: list[Attempt] = []
        self._stop, self._turn = threading.Event(), threading.Lock()
        self._running: list[threading.Thread] = []
        self._thread = threading.Thread(target=self._run, args=(attempt,), daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stop.set()
        self._thread.join()
        self.finish_attempts()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        with self._turn:
            self.finish_attempts()
            yield

    def finish_attempts(self) -> None:
        for thread in list(self._running):
            thread.join()

    def failures(self, since: float) -> list[Attempt]:
        return [it for it in list(self.attempts) if it.began >= since and it.failure]

    def outage(self, since: float) -> float:
        """Seconds from `since` to the beginning of the last attempt that failed."""
        return max((it.began for it in self.failures(since)), default=since) - since

    def wait_until_served(self, what: str, seconds: float = 2) -> None:
        """Waits until no attempt has failed for so long. Those that hang count once they time out."""

        def is_served() -> bool:
            began = time.monotonic()
            time.sleep(seconds)
            self.finish_attempts()
            return any(it.began >= began for it in list(self.attempts)) and not self.failures(began)

        try:
            wait_for(what, is_served, patience=90)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.failures(0)[-3:]}") from None

    def _run(self, attempt: Callable[[int], None]) -> None:
        def record(number: int) -> None:
            began, failure = time.monotonic(), None
            try:
                attempt(number)
            except (OSError, AssertionError) as error:
                failure = repr(error)
            self.attempts.append(Attempt(began, failure))

        for number in itertools.count():
            if self._stop.wait(1 / self.rate):
                return
            thread = threading.Thread(target=record, args=(number,), daemon=True)
            with self._turn:
                thread.start()
                self._running = [it for it in self._running if it.is_alive()] + [thread]


def exchange(cluster: Cluster, port: int, request: str) -> str:
    """Connects to any agent that is up, as a balancer in front of the cluster would."""
    agents = [host for host in cluster.agents if host.is_reachable]
    assert agents, "no agent is up"
    with socket.create_connection((random.choice(agents).address, port), TIMEOUT) as connection:
        connection.sendall(request.encode())
        with connection.makefile() as answer:
            return answer.read()


class RedisWriter(Client):
    """Adds numbers to a set in the Redis at a published port."""

    def __init__(self, cluster: Cluster, port: int, rate: float) -> None:
        self._cluster, self._port = cluster, port
        self._values: set[int] = set()
        super().__init__(rate, self._write)

    def check_acknowledged(self) -> int:
        """Returns how many numbers were acknowledged."""
        values = set(self._values)
        assert values
        assert not values - self.members("values"), f"Redis at port {self._port} has lost values"
        return len(values)

    def members(self, key: str) -> set[int]:
        lines = exchange(self._cluster, self._port, f"SMEMBERS {key}\r\nQUIT\r\n").split()
        assert lines[0].startswith("*"), lines
        return {int(line) for line in lines if line.isdigit()}

    def _write(self, number: int) -> None:
        answer = exchange(self._cluster, self._port, f"SADD values {number}\r\nQUIT\r\n")
        assert answer.startswith(":1\n"), answer
        self._values.add(number)


class Load:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._apps: set[str] = set()
        self._runs: set[int] = set()
        self.web = Client(20, self._get_page)
        self.https = Client(10, Visitors(cluster, f"www.{ZONE}").visit)
        self.redis = RedisWriter(cluster, REDIS_PORT, 10)
        self.marathon = Client(1, self._create_app)
        self.batch = Client(0.5, self._start_run)
        self.clients = {"nginx": self.web, "Redis": self.redis, "Marathon": self.marathon, "batch": self.batch}
        self.clients["HTTPS"] = self.https

    def wait_until_served(self) -> None:
        with ThreadPoolExecutor(len(self.clients)) as pool:
            list(pool.map(lambda name: self.clients[name].wait_until_served(name, 2.5), self.clients))

    def stop(self) -> None:
        for client in self.clients.values():
            client.stop()

    def check_acknowledged(self) -> str:
        """Everything that was acknowledged until now is there, and each run has had its effect."""
        values, apps, runs = self.redis.check_acknowledged(), set(self._apps), set(self._runs)
        assert apps and runs
        assert not apps - {it["id"] for it in self._cluster.read("/v2/apps")["apps"]}, "Marathon has lost apps"
        try:
            wait_for("the effect of all runs", lambda: runs <= self.redis.members("runs"), patience=90)
        except AssertionError as error:
            missing = min(runs - self.redis.members("runs"))
            raise AssertionError(f"{error}: {self._cluster.read(f'/v1/batch/runs/{missing}')}") from None
        return f"{values} values, {len(apps)} apps and {len(runs)} runs"

    def remove_apps(self) -> None:
        """Removes the apps that were created so far, so that they don't fill the cluster."""
        for name in list(self._apps):
            self._apps.remove(name)
            self._cluster.ask_any("DELETE", f"/v2/apps{name}", user="blog")

    def _get_page(self, _: int) -> None:
        page = exchange(self._cluster, WEB_PORT, "GET / HTTP/1.0\r\n\r\n")
        assert "Welcome to nginx!" in page, page

    def _create_app(self, number: int) -> None:
        name = f"/blog/n{number}"
        definition = {"id": name, "container": {"docker": {"image": "nginx"}}, "instances": 0}
        assert self._cluster.ask_any("PUT", f"/v2/apps{name}", definition, "blog"), "no Marathon took the app"
        self._apps.add(name)

    def _start_run(self, number: int) -> None:
        run = self._cluster.ask_any("POST", f"/v1/batch/jobs/{JOB}/runs", {"token": str(number)}, "shop")
        assert run, "no batch process took the run"
        self._runs.add(run["id"])
