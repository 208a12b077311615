"""Hosts that return with another address or at another time, and copies of hosts."""

from __future__ import annotations

import json
from datetime import UTC, datetime

from cluster import MEROS, ROOT, SETUP, join_tokens, long_test, wait_for, wait_until_ready
from hosts import FAKETIME
from test_hosts import OPTIONS, WithDatabase, masters, wait_for_redis
from test_setup import eventually, meros, tasks


def hosts(server):
    return {it["address"]: it for it in json.loads(eventually(server, f"{MEROS} host list --json"))}


def wait_until_up(server, *expected):
    """Returns their agents' ids, once they are the only hosts."""
    wanted = {host.address: "up" for host in expected}
    wait_for(f"the hosts {wanted}", lambda: {name: it["state"] for name, it in hosts(server).items()} == wanted)
    return sorted(agent for host in hosts(server).values() for agent in host["agents"])


def days_left(host):
    expiry = host["certificate_expires"]
    return (datetime.fromisoformat(expiry) - datetime.now(UTC)).days if expiry else 0


def reboot(*all_hosts, moved_by=0):
    for host in all_hosts:
        host.switch_off()
        host.renumber(host.number + moved_by)
    for host in all_hosts:
        host.switch_on()


class Addresses(WithDatabase):
    def assert_serves(self, server, database_host):
        self.assert_database_returns(server)
        self.assertEqual(list(tasks(server, "db").values()), [database_host.address])
        eventually(server, f"timeout 20 {MEROS} job run --image redis --network default -- redis-cli -h db ping")
        wait_for_redis(server, 7000)

    def test_a_server_and_its_agent_move_and_a_copy_of_the_agent_stays_out(self):
        with self.logs_on_failure():
            one, two, copy = self.one, self.two, self.three
            token, _ = self.init(one)
            two.enable(SETUP, f"{MEROS} join {token} {OPTIONS}")
            wait_until_ready(two)
            self.start_database(one, two)
            agents = wait_until_up(one, one, two)
            self.assert_refused(one, "init --advertise 10.0.0.77", "knows this host as 10.0.0.1")

            one.run(f"cmp /etc/meros/cluster/interface-v1 {ROOT}/tests/formats/0.4.0/interface-v1")
            reboot(one, two, moved_by=10)
            wait_until_ready(one, times=2)
            # Only a new token tells the agent where its single server is now.
            line = f"{MEROS} join {meros(one, 'join-token agent').strip()} 2>/run/refusal && echo joined"
            # The set-up of its boot may still be at work.
            wait_for("the join", lambda: two.run(f"{line} || grep -q 'is at work' /run/refusal || {{ cat /run/refusal >&2; false; }}"))
            self.assertEqual(wait_until_up(one, one, two), agents)
            self.assertRegex(meros(one, "token list"), "marathon-10-0-0-11")
            self.assertNotRegex(meros(one, "token list"), r"marathon-10-0-0-1\b")
            self.assert_serves(one, two)

            two.switch_off()
            copy.copy_from(two)
            two.switch_on()
            self.assert_serves(one, two)
            before = tasks(one, "db")
            copy.switch_on()
            wait_for("the refusal", lambda: f"is a copy of {two.address}, which is running" in copy.log(SETUP))
            self.assert_refused(copy, "leave --force", "deletes this host's data of the volumes")
            self.assertIn("is a copy of", copy.run(f"{MEROS} doctor || :"))
            meros(copy, "leave --force --delete-volumes")
            # A handshake with the original's key would have drawn the tunnel to the copy.
            meros(one, "job run --image redis --network default -- timeout 10 redis-cli -h db ping")
            self.assertEqual((wait_until_up(one, one, two), tasks(one, "db")), (agents, before))

    def test_an_outdated_copy_stays_out_while_its_original_is_off_unless_it_is_told_to_take_over(self):
        with self.logs_on_failure():
            one, two, copy = self.one, self.two, self.three
            token, _ = self.init(one)
            two.enable(SETUP, f"{MEROS} join {token} {OPTIONS}")
            wait_until_ready(two)
            self.start_database(one, two)
            agents = wait_until_up(one, one, two)
            two.switch_off()
            copy.copy_from(two)
            two.switch_on()
            wait_until_ready(two, times=2)
            two.switch_off()
            copy.switch_on()
            wait_for("the refusal", lambda: f"outdated copy of {two.address}" in copy.log(SETUP))
            self.assertNotIn(copy.address, hosts(one))

            copy.start("takeover", f"{MEROS} join {token} {OPTIONS} --advertise {copy.address}")
            self.assertEqual(wait_until_up(one, one, copy), agents)
            two.switch_on()
            wait_for("the refusal", lambda: f"outdated copy of {copy.address}" in two.log(SETUP))
            self.assert_serves(one, copy)

    @long_test
    def test_three_servers_move_one_by_one_swap_their_addresses_and_move_at_once(self):
        with self.logs_on_failure():
            servers = self.three_servers()
            self.start_database(self.one, self.two)
            agents = wait_until_up(self.one, *servers)
            for host in servers:
                reboot(host, moved_by=10)
                wait_until_ready(host, times=2)
            # Only the log can tell them of each other now.
            reboot(*servers)
            self.assertEqual(wait_until_up(self.one, *servers), agents)

            self.let_lead(self.two)
            for host in (self.one, self.two):
                host.switch_off()
            numbers = (self.one.number, self.two.number)
            self.one.renumber(numbers[1])
            self.two.renumber(numbers[0])
            reboot(self.two, self.one)
            wait_for("all masters", lambda: len({it["address"] for it in masters(self.one) if it["active"]}) == 3)
            self.assertEqual(wait_until_up(self.one, *servers), agents)

            reboot(*servers, moved_by=10)
            addresses = ",".join(host.address for host in servers)
            for host in servers:
                wait_for("the move", lambda host=host: f"to {host.address}." in host.log(SETUP))
                host.start("servers", f"sh -c 'until {MEROS} init --servers {addresses}; do sleep 1; done'")
            for host in servers:
                wait_for("the command", lambda host=host: "This host is a server" in host.log("servers"))
            self.assertEqual(wait_until_up(self.one, *servers), agents)
            self.assert_serves(self.one, self.two)

    @long_test
    def test_a_copy_that_has_started_first_keeps_the_original_out_and_is_reported(self):
        with self.logs_on_failure():
            one, two, copy = self.one, self.two, self.three
            _, token = self.init(one)
            other = self.lan.add("host-4", 4)
            for host in (two, other):
                host.enable(SETUP, f"{MEROS} join {token} {OPTIONS}")
                wait_until_ready(host)
            two.switch_off()
            copy.copy_from(two)
            copy.switch_on()
            agents = wait_until_up(one, one, copy, other)
            # Without an answer of the masters, it starts its roles.
            two.switch_on(is_cut_off=True)
            wait_for("its agent", lambda: "agent" in two.children(SETUP))
            two.reconnect()
            eventually(one, f"{MEROS} status | grep 'duplicate.*{two.address} has a copy'")
            wait_for("the master's refusal", lambda: f"copy of the one at {copy.address}" in two.log(SETUP))
            self.assertEqual({it["address"] for it in masters(one)}, {f"{it.address}:5050" for it in (one, copy, other)})
            meros(two, "leave --force --delete-volumes")
            self.assertEqual(wait_until_up(one, one, copy, other), agents)


class Clocks(WithDatabase):
    def set_clock(self, offset, *all_hosts):
        for host in all_hosts:
            host.run(f"echo {offset} >/etc/faketimerc.new; mv /etc/faketimerc.new /etc/faketimerc; sync /etc /etc/faketimerc")

    def test_hosts_return_after_100_days_and_after_a_wrong_clock(self):
        with self.logs_on_failure():
            one, two = self.one, self.two
            self.set_clock("+0", one, two)
            one.enable(SETUP, f"{FAKETIME} {MEROS} init {OPTIONS}")
            token, _ = join_tokens(wait_until_ready(one))
            two.enable(SETUP, f"{FAKETIME} {MEROS} join {token} {OPTIONS}")
            wait_until_ready(two)
            self.start_database(one, two)
            agents = wait_until_up(one, one, two)

            self.set_clock("+10m", two)
            eventually(one, f"{MEROS} status | grep -E '{two.address} +host +wrong clock +it is (59.|60.) s ahead'")

            self.set_clock("+100d", one, two)
            reboot(one, two)
            wait_until_ready(one, times=2)
            self.assertNotIn("doesn't work after", one.log(SETUP))
            with self.assertRaisesRegex(AssertionError, "certificate isn't valid .* `meros join-token`"):
                two.run(f"{FAKETIME} {MEROS} join {token} --timeout 2s")
            token = one.run(f"{FAKETIME} {MEROS} join-token agent").strip()
            two.run(f"{FAKETIME} {MEROS} join {token}")
            listed = json.loads(one.run(f"{FAKETIME} {MEROS} host list --json"))
            self.assertEqual(sorted(agent for it in listed for agent in it["agents"]), agents)
            self.assertEqual({it["state"] for it in listed}, {"up"})

            # Those 100 days were an error of both clocks, which is now corrected while the roles run.
            self.set_clock("+0", one, two)
            wait_for("the agent's new certificate", lambda: 0 < days_left(hosts(one)[two.address]) <= 90)
            reboot(one, two)
            self.assertEqual(wait_until_up(one, one, two), agents)
            self.assert_database_returns(one)
