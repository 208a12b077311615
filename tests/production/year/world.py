"""The cluster of the soak with its clients, and what a step can do there. Each action is written down as a command."""

from __future__ import annotations

import random
import shlex
import time

from cluster import ROOT, wait_for
from hosts import FAKETIME, Host, Lan
from load import REDIS, WEB, Client, Load, RedisWriter, deploy
from test_faults import PROJECT
from visitors import ZONE
from year.upgraded import OLD_PORT, OLD_REDIS, UpgradedCluster

LEDGER, LEDGER_PORT, ETCD, SITE = "/ledger", 6381, "/etcd/etcd", "/shop/site"


class World:
    def __init__(self, lan: Lan, cluster: UpgradedCluster, seed: int) -> None:
        self.lan, self.cluster, self.random = lan, cluster, random.Random(seed)
        self.journal = cluster.folder / "journal"
        # They are never restarted, so that their leaks add up.
        self.spared = (cluster.servers[0], cluster.agents[0])
        # Empty between steps.
        self.spares = [lan.add(f"spare-{number}", 60 + number) for number in (1, 2)]
        # The hosts that the current step has harmed: the true causes of an outage.
        self.harmed: set[Host] = set()
        self.clients: list[Client] = []
        self._keys: set[str] = set()

    def note(self, line: str) -> None:
        with self.journal.open("a") as journal:
            print(line, file=journal)

    def meros(self, line: str, user: str = "admin") -> str:
        self.note(f"{user}$ meros {line}")
        return self.cluster.meros(*shlex.split(line), user=user)

    def run(self, host: Host, script: str) -> str:
        self.note(f"{host}$ {script}")
        return host.run(script)

    def meros_on(self, host: Host, line: str) -> str:
        self.note(f"{host}$ meros {line}")
        return host.run(f"{FAKETIME} {self.cluster.program} {line}")

    def act(self, host: Host, action: str, *arguments: object) -> None:
        """Calls a method of `Host`."""
        self.note(" ".join(str(it) for it in (action, host, *arguments)))
        self.harmed.add(host)
        getattr(host, action)(*arguments)

    def sleep(self, seconds: int) -> None:
        self.note(f"sleep {seconds}")
        time.sleep(seconds)

    def victim(self, hosts: list[Host]) -> Host:
        return self.random.choice([host for host in hosts if host not in self.spared])

    def upgrade(self) -> None:
        self.cluster.begin()
        self.old = RedisWriter(self.cluster, OLD_PORT, 2)
        self.clients.append(self.old)
        self.old.wait_until_served("Redis on the earlier release")
        began = time.monotonic()
        self.cluster.upgrade()
        self.cluster.set_up()
        assert not self.old.failures(began), self.old.failures(began)

    def deploy(self) -> None:
        cluster, folder = self.cluster, self.cluster.folder
        deploy(cluster)
        self.meros(f"app run --name {LEDGER} -p {LEDGER_PORT}:6379 -v ledger:/data redis --appendonly yes --appendfsync always")
        cluster.servers[0].run(f"ETCD_IMAGE=etcd {cluster.program} compose up {ROOT}/examples/etcd.yaml")
        scaling = "--autoscale 0:3 --autoscale-requests 5 --autoscale-idle 10s --autoscale-down-window 10s"
        self.meros(f"app run --name {SITE} --domain site.{ZONE} {scaling} --cpus 0.1 --memory 64m nginx", "shop")
        for name, text in (("compose.yaml", PROJECT), ("page", "0"), ("password", "planted")):
            (folder / name).write_text(text)
        (folder / "vault").mkdir()
        self.meros(f"secret create page {folder}/page", "blog")
        self.meros(f"backup destination set vault {folder}/vault --password-file {folder}/password --external")
        self.meros("backup create ledger --to vault --volume ledger --keep-last 2 --cron '*/5 * * * *'")
        self.load, self.ledger = Load(cluster), RedisWriter(cluster, LEDGER_PORT, 2)
        self.clients += [*self.load.clients.values(), self.ledger, Client(0.3, self._put_key)]

    def stop(self) -> None:
        for client in self.clients:
            client.stop()

    def clients_by_app(self) -> list[tuple[str, Client]]:
        load = self.load
        return [(WEB, load.web), (WEB, load.https), (REDIS, load.redis), (OLD_REDIS, self.old), (LEDGER, self.ledger)]

    def check_recovery(self) -> str:
        """Waits until all serves again, and checks that nothing is lost."""
        cluster = self.cluster
        cluster.wait_until_whole()
        wanted = {WEB: 3, REDIS: 1, OLD_REDIS: 1, LEDGER: 1, ETCD: 3}
        for app, count in wanted.items():
            wait_for(f"all instances of {app}", lambda app=app, count=count: len(cluster.tasks(app)) == count, 120)
        self.load.wait_until_served()
        for client in (self.old, self.ledger):
            client.wait_until_served("Redis", 1)
            client.check_acknowledged()
        keys = set(self._keys)
        for number in range(3):
            wait_for(f"all keys in etcd {number}", lambda number=number: keys <= self._keys_of(number))
        for host in self.lan.hosts:
            for name, log in host.logs().items():
                assert "panicked" not in log, name
        return f"{len(keys)} keys, {self.load.check_acknowledged()}"

    def _put_key(self, number: int) -> None:
        self.cluster.meros(*f"exec {ETCD}/{number % 3} -- etcdctl put {number} x".split())
        self._keys.add(str(number))

    def _keys_of(self, number: int) -> set[str]:
        try:
            return set(self.cluster.meros(*f"exec {ETCD}/{number} -- etcdctl get --from-key --keys-only --consistency s 0".split()).split())
        except AssertionError:
            return set()
