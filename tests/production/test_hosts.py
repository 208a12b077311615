"""Hosts that are resized, re-imaged and removed, or that have a firewall."""

from __future__ import annotations

import json
import os
import re

from cluster import IMAGES, MEROS, SETUP, join_tokens, long_test, wait_for, wait_until_ready
from hosts import shell
from test_setup import Hosts, eventually, meros, tasks

OPTIONS = f"--foreground {IMAGES}"
NFTABLES = """nft 'table inet own {
    chain in { type filter hook input priority 0; policy drop; iif lo accept; ct state established,related accept; reject; }
    chain through { type filter hook forward priority 0; policy drop; }
}'"""
IPTABLES = """iptables -P INPUT DROP; iptables -P FORWARD DROP; iptables -A INPUT -i lo -j ACCEPT
    iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"""


def masters(host):
    return json.loads(eventually(host, f"{MEROS} masters --json"))["masters"]


def wait_for_redis(host, port):
    ping = f"timeout 3 bash -c 'exec 3<>/dev/tcp/{host.address}/{port}; echo PING >&3; head -c 5 <&3' || :"
    wait_for(f"port {port} of {host}", lambda: shell(ping) == "+PONG")


class Changes(Hosts):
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

    def let_lead(self, host):
        leads = f"{MEROS} masters | grep -E '{host.address}:5050 +leader'"
        eventually(self.one, f"{leads} || {{ {MEROS} master transfer {host.address}; false; }}")

    def reboot_the_leader_with_less(self, memory):
        one, two = self.one, self.two
        meros(one, f"agent label {two.address} rack=r1")
        meros(one, "app run --name db --monitor 0s --constraint node.labels.rack==r1 -v data:/data redis")
        eventually(one, f"{MEROS} exec db -- sh -c 'redis-cli set order bicycle && redis-cli save && sync /data'")
        before = tasks(one, "db")
        self.let_lead(two)
        two.switch_off()
        memory.write_text("1023")
        two.switch_on()
        wait_until_ready(two, times=2)
        wait_for("a new task", lambda: tasks(one, "db").keys() - before)
        eventually(one, f"{MEROS} exec db -- redis-cli get order | grep bicycle")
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
