"""A server whose disk somebody else has."""

from __future__ import annotations

import sys
import time

from cluster import MEROS, SETUP, long_test, wait_for, wait_until_ready
from test_hosts import OPTIONS, WithDatabase
from test_moves import hosts, reboot, wait_until_up
from test_setup import eventually, meros, tasks

SERVER_ROLES = 5
# Asks for /health with a member's certificate: on one connection, and on each of its own.
THIEF = """
import http.client, ssl, sys, time
context = ssl._create_unverified_context()
context.load_cert_chain(sys.argv[1])
connections = {name: http.client.HTTPSConnection(sys.argv[2], 5050, context=context) for name in ("open", "new")}
while connections:
    for name, connection in list(connections.items()):
        try:
            connection.request("GET", "/health")
            connection.getresponse().read()
            print(name, "works", flush=True)
            if name == "new":
                connection.close()
        except (OSError, http.client.HTTPException):
            print(name, "is closed", flush=True)
            del connections[name]
    time.sleep(0.5)
"""


def authorities(host):
    """A digest of the authorities that each of its roles trusts."""
    return host.run("md5sum /var/lib/meros/*/authority.pem | cut -c 1-32").split()


def keys(host):
    """The generations of the keys of secrets on its master's disk."""
    return host.run("tail -n +2 /var/lib/meros/master/keys/secrets | cut -d- -f1").split()


class Theft(WithDatabase):
    def join_agent(self, name, number):
        host = self.lan.add(name, number)
        host.enable(SETUP, f"{MEROS} join {meros(self.one, 'join-token agent').strip()} {OPTIONS}")
        wait_until_ready(host)
        return host

    def test_a_stolen_leader_that_still_runs_is_shut_out_and_an_absent_agent_joins_again(self):
        with self.logs_on_failure():
            one, two, stolen = self.three_servers()
            absent = self.join_agent("host-4", 4)
            self.start_database(one, absent)
            one.run(f"echo hunter2 | {MEROS} secret create password -")
            meros(one, "alert create chat --webhook http://127.0.0.1:9/key --after 1h")
            others = f"--constraint node.hostname!={stolen.address} --constraint node.hostname!={absent.address}"
            meros(one, f"app run --name web --replicas 2 --monitor 0s {others} --secret password busybox sleep 99999")
            web, agent_id = tasks(one, "web"), hosts(one)[absent.address]["agents"]
            self.let_lead(stolen)
            wait_until_up(one, one, two, stolen, absent)
            absent.switch_off()

            stolen.run(f"cp -r /var/lib/meros/master /run/disk; cat > /run/thief.py <<'END'{THIEF}END")
            as_thief = f"token list --identity /run/disk/identity.pem --master https://{two.address}:5050"
            self.assertIn("marathon-", meros(stolen, as_thief))
            stolen.start("thief", f"{sys.executable} /run/thief.py /run/disk/identity.pem {two.address}")
            wait_for("the thief's connections", lambda: "new works" in stolen.log("thief"))
            self.assert_refused(one, f"host remove {one.address} --stolen --yes", "which is on the stolen server")
            self.assertNotIn("closed", stolen.log("thief"))

            began = time.monotonic()
            output = meros(one, f"host remove {stolen.address} --stolen --yes")
            print(f"shut out after {time.monotonic() - began:.1f} s ", end="", file=sys.stderr)
            for line in ("Change the secret default/password", f"{absent.address} is away", "alert receiver chat", "a new key"):
                self.assertIn(line, output)
            self.assertEqual(output.count("is away"), 1, output)
            self.assertEqual(keys(one), ["1", "2"])
            [new] = set(authorities(one) + authorities(two))
            self.assertEqual(len(authorities(two)), SERVER_ROLES)
            self.assertNotIn(new, authorities(stolen))
            self.assertEqual(stolen.log("thief").count("is closed"), 2)
            # The new authority's certificate is public.
            stolen.run(f"echo '{one.run('cat /var/lib/meros/master/authority.pem')}' > /run/disk/authority.pem")
            self.assert_refused(stolen, as_thief, "credential")
            self.assert_refused(self.lan.add("host-5", 5), f"join {self.token} --foreground --timeout 3s", "token")

            self.assertEqual(tasks(one, "web"), web)
            self.assertEqual(meros(one, "exec web -- cat /run/secrets/password").strip(), "hunter2")
            meros(one, "job run --image busybox -- true")
            eventually(one, f"{MEROS} gateway list | grep -c 10.0.0.[12] | grep 2")

            absent.switch_on()
            wait_for("the refusal", lambda: "can't register with the master" in absent.log(SETUP))
            meros(absent, "join " + meros(one, "join-token agent").strip())
            wait_until_up(one, one, two, absent)
            self.assertEqual(hosts(one)[absent.address]["agents"], agent_id)
            self.assert_database_returns(one)

    @long_test
    def test_the_masters_replace_the_key_of_secrets_after_an_interruption_and_a_reboot(self):
        with self.logs_on_failure():
            one = self.one
            self.init(one)
            one.run(f"echo hunter2 | {MEROS} secret create password -")
            one.start("shut-out", f"{MEROS} master renew-ca --stolen")
            wait_for("the new authority", lambda: "trusts only the new authority" in one.log("shut-out"))
            one.run("sync -f $HOME")
            reboot(one)
            wait_for("a new key", lambda: keys(one) == ["1", "2"])
            eventually(one, f"{MEROS} app run --name web --monitor 0s --secret password busybox sleep 99999")
            self.assertEqual(meros(one, "exec web -- cat /run/secrets/password").strip(), "hunter2")

    @long_test
    def test_a_server_that_was_off_joins_again_and_all_outlast_a_reboot_and_a_renewal(self):
        with self.logs_on_failure():
            one, two, three = self.three_servers()
            self.start_database(one, three)
            agents = wait_until_up(one, one, two, three)
            three.switch_off()
            eventually(one, f"{MEROS} hosts | grep '{three.address} .*silent'")
            self.assertIn(f"{three.address} is away", meros(one, "master renew-ca --stolen"))
            # Now no master has heard from the absent one since its own start.
            reboot(one, two)
            wait_until_ready(one, times=2)
            three.switch_on()
            wait_for("the refusal", lambda: "can't register with the master" in three.log(SETUP))
            meros(three, "join " + meros(one, "join-token server").strip())
            self.assertEqual(wait_until_up(one, one, two, three), agents)
            self.assertEqual(len(set(authorities(one) + authorities(three))), 1)

            meros(two, "init")
            reboot(one, two, three)
            self.assertEqual(wait_until_up(two, one, two, three), agents)
            meros(two, "master renew-ca")
            self.assert_database_returns(two)
