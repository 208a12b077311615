"""Random faults and changes under load, for MEROS_SOAK_SECS (an hour). MEROS_SOAK_SEED chooses them.

The cluster begins with the release in MEROS_OLD, is upgraded while a client writes, and gets a full history. After each
step it must serve again, with nothing lost. One server and one agent are never restarted, so that their leaks add up.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import sys
import tempfile
import time
import unittest
from collections import Counter
from pathlib import Path

from aging import age
from cluster import MEROS, PORT, ROOT, SETUP, kill, wait_for
from footprint import Footprints
from hosts import Lan
from load import REDIS, WEB, Client, Load, RedisWriter, deploy
from test_faults import PROJECT
from upgraded import OLD_PORT, OLD_REDIS, UpgradedCluster
from visitors import ZONE, Visitors

LEDGER, LEDGER_PORT, ETCD, SITE = "/ledger", 6381, "/etcd/etcd", "/shop/site"
# With the defaults, sandboxes, output and old copies of volumes would reach their bounds only after the run.
KEEP = "--keep 1m"
AGENT_FLAGS = "--agent-flag gc-max-sandboxes=100 --agent-flag container-log-max-size=1MB"
DISK_BYTES = 3 << 30


class Soak(unittest.TestCase):
    def test_nothing_is_lost_and_nothing_grows(self):
        folder = Path(tempfile.mkdtemp(prefix="meros-soak-"))
        if not os.environ.get("MEROS_KEEP"):
            self.addCleanup(shutil.rmtree, folder)
        lan = Lan(folder, DISK_BYTES)
        self.addCleanup(lan.close)
        self.cluster = UpgradedCluster(lan, Path(os.environ.get("MEROS_OLD", MEROS)).resolve(), AGENT_FLAGS)
        seed = int(os.environ.get("MEROS_SOAK_SEED", time.time()))
        self.random, self.footprints = random.Random(seed), Footprints()
        print(f"\nMEROS_SOAK_SEED={seed}", file=sys.stderr)
        try:
            self.upgrade()
            age(self.cluster)
            self.deploy()
            self.run_steps(int(os.environ.get("MEROS_SOAK_SECS", "3600")))
        except BaseException:
            self.cluster.print_logs()
            raise
        finally:
            print(self.footprints.table(), file=sys.stderr)
        self.assertEqual(self.footprints.growing(), [])

    def upgrade(self):
        self.cluster.begin()
        self.old = RedisWriter(self.cluster, OLD_PORT, 2)
        self.addCleanup(self.old.stop)
        self.old.wait_until_served("Redis on the earlier release")
        began = time.monotonic()
        self.cluster.upgrade()
        self.cluster.set_up()
        self.assertEqual(self.old.failures(began), [])

    def deploy(self):
        cluster = self.cluster
        self.spared = (cluster.servers[0], cluster.agents[0])
        deploy(cluster)
        self.meros(f"app run --name {LEDGER} -p {LEDGER_PORT}:6379 -v ledger:/data redis --appendonly yes --appendfsync always")
        cluster.servers[0].run(f"ETCD_IMAGE=etcd {MEROS} compose up {ROOT}/examples/etcd.yaml")
        scaling = "--autoscale 0:3 --autoscale-requests 5 --autoscale-idle 10s --autoscale-down-window 10s"
        self.meros(f"app run --name {SITE} --domain site.{ZONE} {scaling} --cpus 0.1 --memory 64m nginx", "shop")
        # All hosts see this folder, as they would a mounted share.
        cluster.folder.chmod(0o755)
        for name, text in (("compose.yaml", PROJECT), ("page", "0"), ("password", "planted")):
            (cluster.folder / name).write_text(text)
        (cluster.folder / "vault").mkdir()
        self.meros(f"secret create page {cluster.folder}/page", "blog")
        self.meros(f"backup destination set vault {cluster.folder}/vault --password-file {cluster.folder}/password")
        cluster.meros(*"backup create ledger --to vault --volume ledger --keep-last 2 --cron".split(), "*/5 * * * *")
        self.load, self.ledger, self.keys = Load(cluster), RedisWriter(cluster, LEDGER_PORT, 2), set()
        self.etcd = Client(0.3, self.put_key)
        for client in (self.load, self.ledger, self.etcd):
            self.addCleanup(client.stop)
        self.recover()

    def run_steps(self, seconds):
        steps = [getattr(self, name) for name in sorted(dir(self)) if name.startswith("step_")]
        start = time.monotonic()
        while True:
            for step in self.random.sample(steps, len(steps)):
                began = time.monotonic()
                if began - start > seconds:
                    return
                print(f"{began - start:5.0f} s: {step.__name__[5:]}", end=" ", flush=True, file=sys.stderr)
                print(step() or "", end="", flush=True, file=sys.stderr)
                kept = self.recover()
                print(f"; kept: {kept}", file=sys.stderr)
                self.print_failures(began)
                self.load.remove_apps()
                for host in self.spared:
                    self.footprints.sample(host)

    def print_failures(self, since):
        for name, client in self.load.clients.items():
            if failures := client.failures(since):
                first, last = (pick(it.began for it in failures) - since for pick in (min, max))
                causes = Counter(it.failure[:60] for it in failures).most_common(3)
                print(f"         {name} failed from {first:.1f} to {last:.1f} s: {causes}", file=sys.stderr)

    def recover(self):
        cluster = self.cluster
        cluster.wait_until_whole()
        wanted = {WEB: 3, REDIS: 1, OLD_REDIS: 1, LEDGER: 1, ETCD: 3}
        for app, count in wanted.items():
            wait_for(f"all instances of {app}", lambda app=app, count=count: len(cluster.tasks(app)) == count, 120)
        self.load.wait_until_served()
        for client in (self.old, self.ledger):
            client.wait_until_served("Redis", 1)
            client.check_acknowledged()
        keys = set(self.keys)
        for number in range(3):
            wait_for(f"all keys in etcd {number}", lambda number=number: keys <= self.keys_of(number))
        for host in cluster.hosts:
            for name, log in host.logs().items():
                self.assertNotIn("panicked", log, name)
        return f"{len(keys)} keys, {self.load.check_acknowledged()}"

    def meros(self, line, user="admin"):
        return self.cluster.meros(*line.split(), user=user)

    def put_key(self, number):
        self.meros(f"exec {ETCD}/{number % 3} -- etcdctl put {number} x")
        self.keys.add(str(number))

    def keys_of(self, number):
        try:
            return set(self.meros(f"exec {ETCD}/{number} -- etcdctl get --from-key --keys-only --consistency s 0").split())
        except AssertionError:
            return set()

    def victim(self, hosts):
        return self.random.choice([host for host in hosts if host not in self.spared])

    def step_kill_a_role(self):
        host = self.victim(self.cluster.hosts)
        role = self.random.choice(sorted(host.children(SETUP)))
        kill(host, role)
        time.sleep(2)
        return f"{host} {role}"

    def step_kill_a_launcher(self):
        host = self.victim(self.cluster.agents)
        host.run("read -r pid _ </var/lib/meros/agent/launcher.pid; kill -KILL $pid")
        return host

    def step_cut_off_a_host(self):
        host, seconds = self.random.choice(self.cluster.hosts), self.random.choice((3, 20, 100))
        host.cut_off()
        time.sleep(seconds)
        host.reconnect()
        return f"{host} {seconds} s"

    def step_cut_the_power(self):
        hosts = [self.victim(group) for group in (self.cluster.servers, self.cluster.agents)]
        for host in hosts:
            host.switch_off()
        time.sleep(self.random.uniform(0, 20))
        for host in hosts:
            host.switch_on()
        return hosts

    def step_fill_a_disk(self):
        host = self.victim(self.cluster.hosts)
        host.fill_disk()
        time.sleep(8)
        host.free_disk()
        return host

    def step_transfer_the_lead(self):
        host = self.spared[0] if self.cluster.leader() is not self.spared[0] else self.victim(self.cluster.servers)
        self.meros(f"master transfer {host.address}:{PORT}")
        return host

    def step_drain_an_agent(self):
        host = self.random.choice(self.cluster.agents)
        # nginx runs once on a host, so its replacement needs a host without it.
        self.meros(f"app scale {WEB} 2")
        self.meros(f"agent drain {host.name} --move-volumes {KEEP} --deadline 90s")
        self.meros(f"agent reactivate {host.name}")
        self.meros(f"app scale {WEB} 3")
        return host

    def step_move_a_volume(self):
        host = self.random.choice([it for it in self.cluster.agents if it not in self.cluster.tasks(LEDGER).values()])
        self.meros(f"volume move ledger --to {host.name} {KEEP}")
        return host

    def step_update_apps(self):
        self.meros(f"app update {WEB} --env RELEASE={self.random.getrandbits(32)}", "shop")
        self.meros(f"app restart {ETCD}")

    def step_start_a_site_from_zero_and_try_a_canary(self):
        client = Client(12, Visitors(self.cluster, f"site.{ZONE}").visit)
        try:
            wait_for("several instances", lambda: len(self.cluster.tasks(SITE)) > 1)
            self.meros(f"app update {SITE} --env RELEASE={self.random.getrandbits(32)} --canary 1 --canary-traffic 20", "shop")
            self.meros(f"deployment resume {SITE}", "shop")
        finally:
            client.stop()
        self.assertEqual(client.failures(0), [])

    def step_run_a_project_with_a_new_secret(self):
        text = f"page {self.random.getrandbits(32)}"
        (self.cluster.folder / "page").write_text(text)
        self.meros(f"secret update page {self.cluster.folder}/page", "blog")
        self.meros(f"compose -p one up {self.cluster.folder}/compose.yaml", "blog")
        self.assertIn(text, self.meros("logs blog/one/visit", "blog"))
        self.meros("compose -p one down", "blog")

    def step_restore_a_backup(self):
        self.meros("backup run ledger")
        self.meros(f"backup restore ledger ledger --to copy --agent {self.random.choice(self.cluster.agents).name}")
        self.assertIn("SADD", self.meros("job run --image busybox -v copy:/copy -- grep -rm1 SADD /copy"))
        wait_for("the end of the claim", lambda: not json.loads(self.meros("volume inspect copy --json"))["status"].get("claims"))
        self.meros("volume remove copy")
