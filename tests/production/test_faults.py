"""One cluster goes through all faults, under load. After each it must serve again, with nothing lost.

The seconds without service are printed. The bounds here only tell a quick reaction from a long timeout, so that a
busy machine passes. MEROS_KEEP=1 keeps the folder with the logs.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import socket
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import PORT, SETUP, Cluster, kill, long_test, wait_for
from hosts import Lan
from load import REDIS, REDIS_PORT, WEB, Client, Load, deploy
from visitors import ZONE, Visitors

# Less than the timeouts of pings and heartbeats, which are 30 s and more.
QUICKLY = 20
PROJECT = """
services:
  web:
    image: busybox
    command: httpd -f -p 8000 -h /run/secrets
    expose: [8000]
    secrets: [page]
    stop_grace_period: 0s
  visit:
    image: busybox
    command: sh -c 'until timeout 5 wget -qO- http://web:8000/page; do sleep 0.2; done'
    depends_on: [web]
    deploy: {mode: replicated-job}
secrets:
  page: {external: true}
"""


class Faults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = Path(tempfile.mkdtemp(prefix="meros-production-"))
        if not os.environ.get("MEROS_KEEP"):
            cls.addClassCleanup(shutil.rmtree, folder)
        lan = Lan(folder)
        cls.addClassCleanup(lan.close)
        cls.cluster = Cluster(lan)
        try:
            began = time.monotonic()
            cls.cluster.set_up()
            ready = time.monotonic()
            deploy(cls.cluster)
            print(f"set-up: {ready - began:.1f} s, the stack: {time.monotonic() - ready:.1f} s", file=sys.stderr)
            cls.load = Load(cls.cluster)
            cls.addClassCleanup(cls.load.stop)
            cls.load.wait_until_served()
        except BaseException:
            cls.cluster.print_logs()
            raise

    def run(self, result):
        failed = len(result.failures) + len(result.errors)
        super().run(result)
        if len(result.failures) + len(result.errors) > failed:
            self.cluster.print_logs()
            # Later faults would meet a broken cluster.
            result.stop()

    def setUp(self):
        self.web, self.redis = self.cluster.tasks(WEB), self.cluster.tasks(REDIS)
        (self.database_host,) = self.redis.values()
        self.other_agent = next(host for host in self.cluster.agents if host is not self.database_host)
        self.began = time.monotonic()

    def report(self, figure):
        print(f"\n    {figure}", end="", flush=True, file=sys.stderr)

    def recover(self, rebooted=()):
        # Marathon lists the tasks of a rebooted host as running until it learns of their end.
        ended = {task for task, host in (self.web | self.redis).items() if host in rebooted}
        self.cluster.wait_until_whole()
        wait_for("all instances", lambda: [len(self.cluster.tasks(app).keys() - ended) for app in (WEB, REDIS)] == [3, 1])
        self.load.wait_until_served()
        for name, client in self.load.clients.items():
            if failures := client.failures(self.began):
                self.report(f"{name}: {len(failures)} failed, the last after {client.outage(self.began):.1f} s")
        self.report(f"kept: {self.load.check_acknowledged()} ")
        for host in self.cluster.hosts:
            for name, log in host.logs().items():
                self.assertNotIn("panicked", log, name)

    def assert_stack_undisturbed(self):
        self.assertEqual(self.load.web.failures(self.began), [])
        self.assertEqual(self.load.https.failures(self.began), [])
        self.assertEqual(self.load.redis.failures(self.began), [])
        self.assertEqual((self.cluster.tasks(WEB), self.cluster.tasks(REDIS)), (self.web, self.redis))

    def assert_all_follow_the_successor_of(self, silent, frameworks):
        def subscribed():
            summary = self.cluster.ask_any("GET", "/state-summary") or {}
            return {it["name"] for it in summary.get("frameworks", []) if it["active"]}

        def successor():
            summary = self.cluster.ask_any("GET", "/state-summary")
            return summary and self.cluster.host(summary["hostname"]) is not silent

        wait_for("an election", successor, QUICKLY)
        elected = time.monotonic()
        self.report(f"election: {elected - self.began:.1f} s after the fault")
        for who, follows in (
            ("agents", lambda: self.cluster.active("slaves") == 3),
            *((name, lambda name=name: name in subscribed()) for name in frameworks),
            ("a command", lambda: self.cluster.meros("agents")),
        ):
            wait_for(who, follows, QUICKLY)
            self.report(f"{who}: {time.monotonic() - elected:.1f} s after the election")

    def test_an_agent_with_a_network_and_a_volume_has_three_connections_to_masters(self):
        def connections(host):
            pid = host.children(SETUP)["agent"]
            return host.run("ss -Htnp state established dport = :5050").count(f"pid={pid},")

        self.cluster.meros("job", "run", "--image=busybox", "--network=default", "-v", "counted:/data", "--", "touch", "/data/file")
        # The link with the leader's streams, the wait for a successor, and the endpoints.
        wait_for("three connections", lambda: {connections(host) for host in self.cluster.agents} == {3})

    def test_each_team_sees_only_its_own(self):
        for team, other in (("shop", "blog"), ("blog", "shop")):
            owners = {it["id"].split("/")[1] for it in self.cluster.read("/v2/apps", team)["apps"]}
            self.assertEqual(owners, {team})
            with self.assertRaisesRegex(AssertionError, "_apps"):
                self.cluster.meros("app", "run", "--name", f"/{other}/intruder", "nginx", user=team)
        self.assertIn("Ready to accept", self.cluster.meros("logs", REDIS, user="shop"))
        with self.assertRaises(AssertionError):
            self.cluster.meros("logs", REDIS, user="blog")

    def test_a_team_runs_compose_projects_in_its_namespace(self):
        def meros(*arguments):
            return self.cluster.meros(*arguments, user="blog")

        file = self.cluster.folder / "compose.yaml"
        file.write_text(PROJECT)
        (self.cluster.folder / "page").write_text("the team's page")
        meros("secret", "create", "page", str(self.cluster.folder / "page"))
        for project in ("one", "two"):
            meros("compose", "-p", project, "up", str(file))
        self.assertEqual([it["name"] for it in json.loads(meros("compose", "ls", "--json"))], ["blog/one", "blog/two"])
        self.assertIn("the team's page", meros("logs", "blog/one/visit"))
        limit = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; true"
        self.assertIn(str(2 << 30), meros("compose", "-p", "two", "exec", "-T", "web", "sh", "-c", limit))
        # The administrator's project `blog` has neither.
        self.assertIn("no services", self.cluster.meros("compose", "-p", "blog", "down"))
        self.cluster.meros("compose", "-p", "blog/one", "down")
        meros("compose", "-p", "two", "down")
        self.assertEqual(json.loads(meros("compose", "ls", "--json")), [])

    def test_a_killed_leader_disturbs_no_task(self):
        leader, marathon = self.cluster.leader(), self.cluster.marathon_leader()
        kill(leader, "master")
        kill(marathon, "marathon")
        for host in self.cluster.servers:
            kill(host, "batch")
        self.recover()
        self.assert_stack_undisturbed()

    def test_killed_agents_and_launchers_disturb_no_task(self):
        kill(self.database_host, "agent")
        self.other_agent.run("read -r pid _ </var/lib/meros/agent/launcher.pid; kill -KILL $pid")
        kill(self.other_agent, "agent")
        # The master must see them leave and return.
        time.sleep(2)
        self.recover()
        self.assert_stack_undisturbed()

    def test_all_leave_a_leader_that_is_cut_off(self):
        # Marathon's leader stays, so that it has to follow instead of being replaced.
        silent = next(host for host in self.cluster.servers if host is not self.cluster.marathon_leader())
        if self.cluster.leader() is not silent:
            self.cluster.meros("master", "transfer", f"{silent.address}:{PORT}")
            self.cluster.wait_until_whole()
        self.began = time.monotonic()
        silent.cut_off()
        self.assert_all_follow_the_successor_of(silent, frameworks=["marathon"])
        asked = time.monotonic()
        output = self.cluster.meros("app", "run", "--name", "/blog/late", "-p", "8001:80", "nginx", user="blog")
        deployed = time.monotonic()
        for host in self.cluster.agents:
            wait_for(f"the new port on {host}", lambda host=host: "nginx" in host.run("curl -s -m 1 $HOSTNAME:8001 || :"))
        self.report(f"a new app answers on all agents: {time.monotonic() - self.began:.1f} s after the fault")
        # The earlier steps have limits of their own. This one includes 2 s for the silent server, and the update's monitor.
        steps = f"the command began {asked - self.began:.1f} s after the fault, and took {deployed - asked:.1f} s:\n{output}"
        self.assertLess(time.monotonic() - asked, QUICKLY + 5, steps)
        self.cluster.meros("app", "remove", "/blog/late", user="blog")
        silent.reconnect()
        self.recover()
        self.assert_stack_undisturbed()

    def test_a_server_with_all_leaders_loses_power(self):
        server = self.cluster.marathon_leader()
        if self.cluster.leader() is not server:
            self.cluster.meros("master", "transfer", f"{server.address}:{PORT}")
            self.cluster.wait_until_whole()
        self.began = time.monotonic()
        server.switch_off()
        self.assert_all_follow_the_successor_of(server, frameworks=[])
        self.load.marathon.wait_until_served("another Marathon")
        server.switch_on()
        self.recover()
        self.assert_stack_undisturbed()

    def test_requests_avoid_an_agent_that_is_cut_off(self):
        # On a slow machine, these steps take long enough for the host to be presumed dead.
        self.cluster.meros("host", "replace-dead", "off")
        self.addCleanup(self.cluster.meros, "host", "replace-dead", "on")
        self.other_agent.cut_off()
        self.load.web.wait_until_served("the other instances", seconds=3)
        self.assertLess(self.load.web.outage(self.began), QUICKLY)
        wait_for("the silence to be noticed", lambda: " silent " in self.cluster.meros("agents"), QUICKLY)
        self.cluster.meros(*"app run --name /blog/new --replicas 3 --monitor 0s --stop-grace-period 0s busybox sleep 600".split())
        self.assertNotIn(self.other_agent, self.cluster.tasks("/blog/new").values())
        self.cluster.meros("app", "remove", "/blog/new")
        self.other_agent.reconnect()
        self.recover()
        # Silence this short replaces no task.
        self.assertEqual((self.cluster.tasks(WEB), self.cluster.tasks(REDIS)), (self.web, self.redis))

    def test_no_agent_is_taken_for_dead_when_a_standby_is_cut_off(self):
        leaders = (self.cluster.leader(), self.cluster.marathon_leader())
        silent = next(host for host in self.cluster.servers if host not in leaders)
        self.assertIn("may go down", self.cluster.meros("master", "check"))
        silent.cut_off()
        while time.monotonic() - self.began < 8:
            services = self.cluster.read("/services")["services"]
            self.assertEqual([it for one in services for it in one["backends"] if it.get("suspect")], [])
            time.sleep(0.5)
        self.assertRaisesRegex(AssertionError, "is silent", self.cluster.meros, "master", "check")
        silent.reconnect()
        self.recover()
        self.assert_stack_undisturbed()

    # An agent is unreachable only after 90 s.
    @long_test
    def test_a_broken_link_to_the_leader_leaves_the_database_in_service(self):
        leader, host = self.cluster.leader(), self.database_host
        with host.deaf_to(leader):
            wait_for("the cause", lambda: "other masters hear it" in self.cluster.meros("status"), 60)
            time.sleep(self.began + 110 - time.monotonic())
            self.assertEqual(self.cluster.tasks(REDIS), self.redis)
            for entry in self.cluster.agents:
                with socket.create_connection((entry.address, REDIS_PORT), timeout=5) as database:
                    database.sendall(b"PING\r\n")
                    self.assertEqual(database.recv(16), b"+PONG\r\n", entry.name)
        self.recover()
        self.assertEqual(self.cluster.tasks(REDIS), self.redis)

    # The next test cuts the power of that host too.
    @long_test
    def test_the_database_returns_with_its_data_after_a_power_failure_of_its_host(self):
        self.database_host.switch_off()
        self.database_host.switch_on()
        self.recover(rebooted=[self.database_host])
        self.assertEqual(list(self.cluster.tasks(REDIS).values()), [self.database_host])
        self.assertNotEqual(self.cluster.tasks(REDIS), self.redis)

    def test_everything_returns_after_a_power_failure_of_all_hosts(self):
        for host in self.cluster.hosts:
            host.switch_off()
        for host in reversed(self.cluster.hosts):
            host.switch_on()
        self.recover(rebooted=self.cluster.hosts)

    # The next test drains one agent.
    @long_test
    def test_draining_every_agent_in_turn_fails_no_request(self):
        # nginx runs once on a host, so its replacements need a host without it.
        self.cluster.meros("app", "scale", WEB, "2")
        for host in self.cluster.agents:
            began = time.monotonic()
            self.cluster.meros("agent", "drain", host.address)
            self.report(f"{host} is drained after {time.monotonic() - began:.1f} s")
            hosts = list(self.cluster.tasks(WEB).values())
            self.assertEqual((len(hosts), host in hosts), (2, False))
            self.cluster.meros("agent", "reactivate", host.address)
        self.cluster.meros("app", "scale", WEB, "3")
        self.recover()
        self.assertEqual(self.load.web.failures(self.began) + self.load.https.failures(self.began), [])
        self.assertEqual(list(self.cluster.tasks(REDIS).values()), [self.database_host])

    def test_a_tenfold_load_fails_no_request_during_scaling_updates_a_drain_and_an_upgrade(self):
        def meros(line):
            return self.cluster.meros(*line.split(), user="shop")

        def tasks():
            return self.cluster.tasks(site)

        site, domain = "/shop/site", f"site.{ZONE}"
        scaling = "--autoscale 0:3 --autoscale-requests 15 --autoscale-idle 2s --autoscale-down-window 10m"
        meros(f"app run --name {site} --domain {domain} {scaling} --cpus 0.1 --memory 64m nginx")
        wait_for("no instance", lambda: not tasks())
        visitors = Visitors(self.cluster, domain)
        client = Client(10, visitors.visit)
        self.addCleanup(client.stop)
        client.wait_until_served("the first instance")
        client.rate *= 10
        wait_for("three instances", lambda: len(tasks()) == 3)

        before = tasks()
        meros(f"app update {site} --env COLOUR=blue")
        self.assertEqual((len(tasks()), tasks().keys() & before.keys()), (3, set()))
        old = {host: host.children(SETUP)["gateway"] for host in self.cluster.servers}
        for host in old:
            host.run(f"kill -HUP $(cat /run/{SETUP}.pid)")
        # nginx runs once on a host, so its replacement needs a host without it.
        meros(f"app scale {WEB} 2")
        drained = next(host for host in tasks().values() if host is not self.database_host)
        self.cluster.meros("agent", "drain", drained.address)
        self.assertNotIn(drained, tasks().values())
        self.cluster.meros("agent", "reactivate", drained.address)
        meros(f"app scale {WEB} 3")
        for host, pid in old.items():
            wait_for("the old gateway's end", lambda host=host, pid=pid: not host.run(f"readlink /proc/{pid}/exe || :"))

        client.rate /= 10
        meros(f"app update {site} --autoscale-down-window 1s")
        wait_for("one instance", lambda: len(tasks()) == 1)
        client.stop()
        self.assertEqual(client.failures(0) + self.load.https.failures(self.began), [])
        self.report(f"{len(client.attempts)} requests")
        meros(f"app remove {site}")
        self.recover()

    def test_a_leader_whose_disk_hangs_resigns(self):
        stalled = self.cluster.leader()
        others = [host for host in self.cluster.servers if host is not stalled]

        def has_successor():
            answers = (self.cluster.ask(host, "GET", "/state-summary") for host in others)
            return any(summary and self.cluster.host(summary["hostname"]) is not stalled for summary in answers)

        with stalled.stalled_disk():
            wait_for("a successor", has_successor, QUICKLY)
            self.report(f"a successor leads {time.monotonic() - self.began:.1f} s after the fault")
            self.load.marathon.wait_until_served("changes beside a hung disk")
        self.recover()
        self.assert_stack_undisturbed()

    # A busy machine adds stalls of its own, and requests are held only for seconds.
    @long_test
    @long_test
    def test_a_frozen_gateway_is_named(self):
        server = self.cluster.servers[0]
        pid = server.children(SETUP)["gateway"]
        server.run(f"kill -STOP {pid}")
        try:
            wait_for("its name", lambda: " gateway down " in self.cluster.meros("status"), 30)
        finally:
            server.run(f"kill -CONT {pid}")
        wait_for("its return", lambda: " gateway down " not in self.cluster.meros("status"))
        self.recover()

    def test_hung_disks_are_named(self):
        standby = next(host for host in self.cluster.servers if host not in (self.cluster.leader(), self.cluster.marathon_leader()))
        hosts = (standby, self.database_host)

        def named():
            rows = [row for row in self.cluster.meros("status").splitlines() if " disk hangs " in row]
            return {host for host in hosts for row in rows if row.split()[0] == host.address}

        with standby.stalled_disk(), self.database_host.stalled_disk():
            wait_for("both disks", lambda: named() == set(hosts), 40)
            self.report(f"named after {time.monotonic() - self.began:.0f} s")
        wait_for("their end", lambda: not named())
        self.recover()

    def test_a_command_outlasts_a_stall_of_all_servers_disks(self):
        with ThreadPoolExecutor() as pool, contextlib.ExitStack() as stalls:
            for host in self.cluster.servers:
                stalls.enter_context(host.stalled_disk())
            scaling = pool.submit(self.cluster.meros, "app", "scale", WEB, "2", user="shop")
            # Longer than a master trusts its tokens without a word from the leader.
            time.sleep(6)
        scaling.result()
        self.assertEqual(len(self.cluster.tasks(WEB)), 2)
        self.cluster.meros("app", "scale", WEB, "3", user="shop")
        self.recover()
        self.assertEqual(self.load.web.failures(self.began) + self.load.https.failures(self.began), [])

    def test_full_disks_on_the_leader_and_an_agent_disturb_no_task(self):
        full = (self.cluster.leader(), self.other_agent)
        for host in full:
            host.fill_disk()
        # nginx logs each request, and the clients' changes reach the leader's disk.
        time.sleep(8)
        self.load.marathon.wait_until_served("changes beside a full disk")
        for host in full:
            host.free_disk()
        self.recover()
        self.assert_stack_undisturbed()
