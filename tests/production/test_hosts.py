"""Hosts that are resized, re-imaged, lost and removed, or that have a firewall."""

from __future__ import annotations

import json
import os
import re
import sys
import time

from cluster import IMAGES, MEROS, SETUP, join_tokens, kill, long_test, wait_for, wait_until_ready
from hosts import shell
from test_setup import Hosts, eventually, meros, sleepers, tasks

OPTIONS = f"--foreground {IMAGES}"
NFTABLES = """nft 'table inet own {
    chain deny { counter reject; }
    chain in { type filter hook input priority 0; iif lo accept; ct state established,related accept; jump deny; }
    chain early { type filter hook input priority -10; policy drop; iif lo accept; ct state established,related accept; }
    chain out { type filter hook output priority 0; oif lo accept; ct state established,related accept; counter drop; }
    chain through { type filter hook forward priority 0; policy drop; }
}'"""
IPTABLES = """iptables -P INPUT DROP; iptables -P FORWARD DROP; iptables -A INPUT -i lo -j ACCEPT
    iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"""


def masters(host):
    return json.loads(eventually(host, f"{MEROS} masters --json"))["masters"]


def wait_for_redis(host, port):
    ping = f"timeout 3 bash -c 'exec 3<>/dev/tcp/{host.address}/{port}; echo PING >&3; head -c 5 <&3' || :"
    wait_for(f"port {port} of {host}", lambda: shell(ping) == "+PONG")


class WithDatabase(Hosts):
    def init(self, host, options=OPTIONS):
        host.enable(SETUP, f"{MEROS} init {options}")
        return join_tokens(wait_until_ready(host))

    def three_servers(self, options=OPTIONS):
        _, self.token = self.init(self.one, options)
        for host in (self.two, self.three):
            host.enable(SETUP, f"{MEROS} join {self.token} {options}")
        for host in (self.two, self.three):
            wait_until_ready(host)
        return self.one, self.two, self.three

    def let_lead(self, host):
        leads = f"{MEROS} masters | grep -E '{host.address}:5050 +leader'"
        eventually(self.one, f"{leads} || {{ {MEROS} master transfer {host.address}; false; }}")

    def start_database(self, server, host):
        meros(server, f"agent label {host.address} rack=r1")
        meros(server, "app run --name db --monitor 0s --constraint node.labels.rack==r1 -p 7000:6379 -v data:/data redis")
        eventually(server, f"{MEROS} exec db -- sh -c 'redis-cli set order bicycle && redis-cli save && sync /data'")

    def assert_database_returns(self, server):
        eventually(server, f"timeout 10 {MEROS} exec db -- redis-cli get order | grep bicycle")


class Losses(WithDatabase):
    def start_web(self):
        meros(self.one, "app run --name web --replicas 3 --monitor 0s --stop-grace-period 0s busybox sleep 99999")
        meros(self.one, "app run --name keeper --replicas 3 --monitor 0s -v /tmp:/host:ro busybox sleep 99999")

    def test_the_stateless_instances_of_a_dead_leader_run_elsewhere_and_one_command_removes_it(self):
        with self.logs_on_failure():
            one, two, three = self.three_servers()
            self.start_web()
            self.let_lead(three)
            eventually(one, f"[ $({MEROS} hosts | grep -c ' up .*+0s') = 3 ]")
            keepers = tasks(one, "keeper")
            self.assertIn(three.address, tasks(one, "web").values())
            self.assertIn(three.address, keepers.values())
            began = time.monotonic()
            three.switch_off()
            wait_for("the replacement", lambda: len(sleepers(one) + sleepers(two)) == 5)
            print(f"replaced after {time.monotonic() - began:.1f} s ", end="", file=sys.stderr)
            self.assertIn("is presumed dead", one.log(SETUP) + two.log(SETUP))
            self.assertRegex(meros(one, "agents"), f"{three.address} .* reconnecting")
            self.assertEqual(tasks(one, "keeper"), keepers)
            lost = next(task for task, address in keepers.items() if address == three.address)
            self.assert_refused(one, f"logs {lost}", "unless its host is down")

            self.assert_refused(one, f"host remove {two.address} --yes", f"no majority without {three.address}")
            meros(one, f"host remove {three.address} --yes")
            everything = "".join(meros(one, it) for it in ("hosts", "masters", "agents", "token list"))
            self.assertNotRegex(everything, "10.0.0.3")
            wait_for("the keeper's replacement", lambda: len(sleepers(one) + sleepers(two)) == 6)
            three.switch_on()
            wait_for("its own warning", lambda: "or this one was removed" in three.log(SETUP))
            self.assertNotIn("10.0.0.3", meros(one, "masters") + meros(one, "token list"))
            three.switch_off()

            self.start_database(one, two)
            self.let_lead(two)
            self.assert_refused(one, f"host remove {two.address}", "--drain moves them first")
            meros(one, "app update db --constraint-rm node.labels.rack==r1")
            meros(one, "app remove keeper")
            meros(one, f"host remove {two.address} --drain")
            two.switch_off()
            self.assert_database_returns(one)
            self.assert_refused(one, f"host remove {one.address} --yes", "the last server")

    @long_test
    def test_a_slow_restart_of_an_agent_and_a_partition_of_the_masters_replace_nothing(self):
        with self.logs_on_failure():
            one, two, three = self.one, self.two, self.three
            token, _ = self.init(one)
            for host in (two, three):
                host.enable(SETUP, f"{MEROS} join {token} {OPTIONS}")
                wait_until_ready(host)
            self.start_web()
            before = tasks(one, "web")
            # The next agent can't start while another process has its lock.
            two.start("holder", "flock /var/lib/meros/agent/lock sleep 35")
            time.sleep(1)
            kill(two, "agent")
            time.sleep(30)
            self.assertRegex(meros(one, "hosts"), f"{two.address} +silent")
            eventually(one, f"[ $({MEROS} hosts | grep -c ' up ') = 3 ]")
            one.cut_off()
            time.sleep(35)
            one.reconnect()
            eventually(one, f"[ $({MEROS} hosts | grep -c ' up ') = 3 ]")
            self.assertNotIn("is presumed dead", one.log(SETUP))
            self.assertEqual(tasks(one, "web"), before)

    @long_test
    def test_a_server_without_an_agent_shows_its_clock_its_certificate_and_a_marathon_that_hangs(self):
        with self.logs_on_failure():
            one, two = self.one, self.two
            _, token = self.init(one)
            two.enable(SETUP, f"{MEROS} join {token} --foreground --no-agent")
            wait_until_ready(two)
            self.assertRegex(meros(one, "hosts"), rf"{two.address} +up .* 20\d\d-\d\d-\d\d +\+0s")
            two.run(f"kill -STOP {two.children(SETUP)['marathon']}")
            wait_for("the warning", lambda: re.search(f"{two.address} +host +marathon down", meros(one, "status")), 90)
            self.assertEqual(re.findall("(?m) (up|degraded) ", meros(one, "hosts")), ["up", "degraded"])
            self.assertNotIn("batch down", meros(one, "status"))
            self.assertIn("is silent, and is restarted", meros(two, "init"))
            eventually(one, f"[ $({MEROS} hosts | grep -c ' up ') = 2 ]")

    @long_test
    def test_a_dead_master_makes_room_for_a_successor_and_five_servers_shrink_to_one(self):
        with self.logs_on_failure():
            options = "--foreground --no-agent --no-gateway --master-flag dead-master-timeout=20secs"
            one, two, three = self.three_servers(options)
            three.switch_off()
            new = [self.lan.add(f"host-{number}", number) for number in (4, 5, 6)]
            for count, host in enumerate(new, 3):
                host.enable(SETUP, f"{MEROS} join {self.token} {options}")
                wait_until_ready(host)
                wait_for(f"{count} masters", lambda count=count: len(masters(one)) == count)
            self.assertTrue(all(it["active"] for it in masters(one)))
            for host in (three, two, *new):
                meros(one, f"host remove {host.address}")
                host.switch_off()
                meros(one, f"auth set-group after-{host} cluster-viewer")
            self.assertEqual(meros(one, "hosts -q").split(), [one.address])


class Changes(WithDatabase):
    def test_servers_are_resized_reimaged_and_removed_down_to_one(self):
        with self.logs_on_failure():
            self.one.enable(SETUP, f"{MEROS} init {OPTIONS}")
            _, token = join_tokens(wait_until_ready(self.one))
            join = f"{MEROS} join {token} {OPTIONS}"
            memory = self.lan.folder / "memory"
            memory.write_text("1024")
            self.two.enable(SETUP, f"{join} --agent-flag resources=mem:$(cat {memory})")
            self.three.enable(SETUP, join)
            for host in (self.two, self.three):
                wait_until_ready(host)
            self.reboot_the_leader_with_less(memory)
            self.reimage()
            self.shrink()

    def reboot_the_leader_with_less(self, memory):
        one, two = self.one, self.two
        self.start_database(one, two)
        before = tasks(one, "db")
        self.let_lead(two)
        two.switch_off()
        memory.write_text("1023")
        two.switch_on()
        wait_until_ready(two, times=2)
        wait_for("a new task", lambda: tasks(one, "db").keys() - before)
        self.assert_database_returns(one)
        self.assertEqual(len(re.findall(f"(?m)^.*{two.address}", meros(one, "agents"))), 1)

    def reimage(self):
        before = {it["id"] for it in masters(self.one)}
        self.let_lead(self.three)
        self.three.reimage()
        wait_until_ready(self.three, times=2)
        after = {it["id"] for it in masters(self.one)}
        self.assertEqual((len(after), len(after - before)), (3, 1))
        # That waits for all agents that the new leader expects.
        eventually(self.one, f"{MEROS} namespace create shop || {MEROS} namespace show shop")
        self.two.switch_off()
        # These take the new server's vote in both groups.
        eventually(self.one, f"{MEROS} agent label {self.one.address} rack=r2")
        eventually(self.one, f"{MEROS} auth set-group staff cluster-viewer")

    def shrink(self):
        one, two, three = self.one, self.two, self.three
        self.let_lead(one)
        eventually(one, f"{MEROS} masters | grep -E '{two.address}:5050 .* silent'")
        self.assert_refused(one, f"master remove {three.address}", f"no majority without {two.address}")
        meros(one, f"master remove {two.address}")
        meros(one, f"master remove {three.address}")
        three.switch_off()
        meros(one, "auth set-group operators cluster-admin")


class Firewalls(Hosts):
    def follow_advice(self, host):
        """Returns what `init` or `join` has advised."""
        commands = re.findall("warning: .*: run `(.*?)`", wait_until_ready(host))
        host.run("\n".join(commands))
        self.assertRegex(host.run(f"{MEROS} doctor || :"), "ok +firewall")
        return " ".join(commands)

    def test_the_printed_commands_open_nftables_and_iptables(self):
        with self.logs_on_failure():
            one, two = self.one, self.two
            one.run(NFTABLES)
            two.run(IPTABLES)
            one.start(SETUP, f"{MEROS} init {OPTIONS}")
            self.assertNotRegex(self.follow_advice(one), "4400|8080")
            token, _ = join_tokens(one.log(SETUP))
            two.start(SETUP, f"{MEROS} join {token} {OPTIONS}")
            self.assertNotRegex(self.follow_advice(two), "5050|443")
            self.three.run("ip address add 192.0.2.9/32 dev lo")
            for host, port, source, is_open in (
                (one, 5050, "192.0.2.9", True),
                (one, 5052, "192.0.2.9", False),
                (two, 5051, "192.0.2.9", False),
                (two, 5051, self.three.address, True),
            ):
                host.run(f"ip route replace 192.0.2.9 via {self.three.address}")
                curl = "curl -sk -m 2 -o /dev/null -w '%{http_code}'"
                status = self.three.run(f"{curl} --interface {source} https://{host.address}:{port}/ || :")
                self.assertEqual(status != "000", is_open, (host, port, source))
            for host in (one, two):
                place = f"--constraint node.hostname=={host.address}"
                meros(one, f"app run --name {host}-db --monitor 0s -p 700{host.number}:6379 {place} redis")
            for host, other in ((one, two), (two, one)):
                eventually(one, f"timeout 10 {MEROS} exec {host}-db -- redis-cli -h {other}-db ping | grep PONG")
                for port in (7001, 7002):
                    wait_for_redis(host, port)

    @long_test
    def test_a_host_with_too_old_nftables_is_told_so_and_serves_without_networks(self):
        with self.logs_on_failure():
            self.one.start(SETUP, f"env PATH={os.environ['MEROS_TEST_OLD_NFT']}:$PATH {MEROS} init {OPTIONS}")
            self.assertIn("networks are off: they need nftables 1.0.2 or later", wait_until_ready(self.one))
            meros(self.one, "app run --name db --monitor 0s -p 7000:6379 redis")
            wait_for_redis(self.one, 7000)
