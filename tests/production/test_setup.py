"""`meros init`, `join` and `leave` with --foreground. tests/packages runs them under systemd.

MEROS_OLD is the binary of the release whose cluster is converted; the default is the current one.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import sys
import tempfile
import unittest
from pathlib import Path

from cluster import MEROS, ROOT, SETUP, join_tokens, kill, long_test, wait_for, wait_until_ready
from hosts import DISK_BYTES, Lan

OLD = os.environ.get("MEROS_OLD", MEROS)
AGENT = "--agent-flag containerizers=mesos"


def meros(host, line):
    return host.run(f"{MEROS} {line}")


def eventually(host, line):
    return wait_for(line, lambda: host.run(line) or True, ignoring=(AssertionError,))


def tasks(host, app):
    """The hosts of an app's running tasks, by their ids."""
    found = json.loads(eventually(host, f"{MEROS} app show {app} --json"))["tasks"]
    return {it["id"]: it["host"] for it in found if it["state"] == "TASK_RUNNING"}


def sleepers(host):
    """The ids of the processes that the apps of these tests run."""
    return host.run("grep -lsa '^sleep.99999' /proc/[0-9]*/cmdline || :").split()


def dns_fallbacks(host):
    return host.run("grep -lsa 'dns-fallback.[-]-socket' /proc/[0-9]*/cmdline || :").split()


class Hosts(unittest.TestCase):
    """Three empty hosts for each test."""

    disk_bytes = DISK_BYTES

    def setUp(self):
        folder = Path(tempfile.mkdtemp(prefix="meros-setup-"))
        if not os.environ.get("MEROS_KEEP"):
            self.addCleanup(shutil.rmtree, folder)
        self.lan = Lan(folder, self.disk_bytes)
        self.addCleanup(self.lan.close)
        self.one, self.two, self.three = (self.lan.add(f"host-{number}", number) for number in (1, 2, 3))

    @contextlib.contextmanager
    def logs_on_failure(self):
        try:
            yield
        except BaseException:
            for host in self.lan.hosts:
                for name, log in host.logs().items():
                    print(f"== {name}", *log.splitlines()[-40:], sep="\n", file=sys.stderr)
            raise

    def assert_refused(self, host, line, why):
        with self.assertRaisesRegex(AssertionError, f"(?s)error: .*{why}"):
            meros(host, line)


class Setup(Hosts):
    def assert_has_left(self, host):
        left = host.run("find /etc/meros/cluster* /var/lib/meros/[abm]*/* 2>/dev/null || :")
        self.assertEqual((left, sleepers(host), dns_fallbacks(host)), ("", [], []))

    def assert_output_is_rotated(self):
        small = "find /var/lib/meros/agent -name stdout.1 -size +9M -execdir find stdout -size -1024k ';'"
        wait_for("the rotation of both workers' output", lambda: self.three.run(small).split() == ["stdout"] * 2)

    def test_hosts_join_and_leave_and_a_backup_continues_the_cluster(self):
        with self.logs_on_failure():
            key = self.set_up_three_hosts()
            self.repeat_and_interrupt()
            self.assert_output_is_rotated()
            self.remove_and_bring_back(ends_during_init=False)
            self.remove_and_bring_back(ends_during_init=True)
            self.leave_down_to_one_server()
            self.restore(key)
            self.leave_while_stopped()

    def set_up_three_hosts(self):
        one, two, three = self.one, self.two, self.three
        self.assert_refused(one, "init", "--foreground")
        self.assert_refused(one, "init --foreground --tls-certificate /none --tls-key /none", "can't read /none")
        one.start(SETUP, f"{MEROS} init --foreground --tls-names meros.test --plain-address 127.0.0.1:5080 {AGENT}")
        output = wait_until_ready(one)
        for_agents, for_servers = join_tokens(output)
        self.assert_refused(three, f"join {for_agents.replace('@', 'x@')} --foreground", "token is invalid")
        if shutil.which("faketime"):
            with self.assertRaisesRegex(AssertionError, "by this host's clock"):
                three.run(f"faketime --exclude-monotonic -f -3d {MEROS} join {for_agents} --foreground")
        self.assert_has_left(three)

        join = f"{MEROS} join {for_servers} --foreground {AGENT}"
        two.start(SETUP, join)
        three.start(SETUP, f"{MEROS} join {for_agents} --foreground {AGENT} --agent-flag attributes=rack:r1")
        eventually(two, "test -e /var/lib/meros/master/identity.pem")
        two.stop(SETUP, "KILL")
        eventually(two, "for role in /var/lib/meros/*/lock; do flock --nonblock $role true; done")
        two.start(SETUP, join)
        wait_until_ready(two)
        wait_until_ready(three)

        status = "curl -s -o /dev/null -w '%{http_code} ' --cacert /etc/meros/cluster/authority.pem"
        urls = ["--connect-to ::10.0.0.1: https://meros.test:5050/state", "http://127.0.0.1:5080/state", "10.0.0.1:8080"]
        urls += [f"{scheme}://10.0.0.1:{port}/metrics -k" for scheme in ("https", "http") for port in range(5050, 5054)]
        answers = one.run("; ".join(f"{status} {url} || :" for url in urls)).split()
        self.assertEqual(answers, ["401", "401", "000", *["401"] * 4, *["400"] * 4])
        owners = {role: one.run(f"awk '/^Uid/ {{ print $2 }}' /proc/{pid}/status") for role, pid in one.children(SETUP).items()}
        others = {"agent": "0\n", "gateway": one.run("id -u meros-gateway")}
        self.assertEqual(owners, dict.fromkeys(("master", "marathon", "batch"), one.run("id -u meros")) | others)
        self.assertNotIn("meros1.", two.run(f"cat /proc/{two.children(SETUP)['gateway']}/environ"))
        for wrong in ("--plain-address 10.0.0.77:5080", "--agent-flag resources=cpus:two"):
            self.assert_refused(one, f"init {wrong}", "can't start.*earlier settings")
        self.assertEqual(one.run(f"{status} http://127.0.0.1:5080/state"), "401 ")
        self.assertEqual(meros(one, "job run -- id -un"), "meros-task\n")

        run = "app run --cmd 'seq $LINES; exec sleep 99999' --cpus 0.1 --replicas 2"
        meros(one, f"{run} --name workers -e LINES=1500000 --constraint node.role==worker --constraint node.labels.rack==r1")
        meros(one, f"{run} --name managers -e LINES=1 --constraint node.role==manager")
        self.assertEqual(set(tasks(one, "workers").values()), {three.address})
        self.assertEqual(set(tasks(one, "managers").values()), {one.address, two.address})
        return re.search(r"recovery key.*\n\n +(\S+)", output)[1]

    def repeat_and_interrupt(self):
        one = self.one
        roles, running = one.children(SETUP), sleepers(one)
        self.assertEqual(len(running), 1)
        one.run("rm -r ~/.config")
        self.assertIn("has its recovery key", meros(one, "init"))
        meros(self.two, f"join {meros(one, 'join-token server')}")
        self.assertEqual(one.children(SETUP), roles)

        meros(one, "init --agent-flag attributes=rack:r2")
        self.assertEqual([role for role, pid in one.children(SETUP).items() if pid != roles[role]], ["agent"])
        eventually(one, f"{MEROS} agents | grep rack:r2")
        kill(one, "batch")
        eventually(one, f"{MEROS} job run -- true")
        self.assertEqual(sleepers(one), running)

    def remove_and_bring_back(self, ends_during_init):
        one = self.one
        meros(one, "app scale managers 0")
        agents = json.loads(meros(one, "agents --json"))
        [own] = [it["id"] for it in agents if one.address in it["pid"]]
        if ends_during_init:
            pid = one.children(SETUP)["agent"]
            one.run(f"kill -STOP {pid}; {MEROS} agent remove {own} --yes")
            one.start("resume", f"bash -c 'sleep 5; kill -CONT {pid}'")
        else:
            meros(one, f"agent remove {own} --yes")
            wait_for("the agent's end", lambda: "agent" not in one.children(SETUP))
        meros(one, "init")
        meros(one, "app scale managers 2")
        self.assertEqual(set(tasks(one, "managers").values()), {one.address, self.two.address})

    def leave_down_to_one_server(self):
        one, two, three = self.one, self.two, self.three
        self.assert_refused(three, "leave", "ends this host's tasks")
        self.assertEqual(len(sleepers(three)), 2)
        meros(three, "leave --force")
        self.assert_has_left(three)
        eventually(one, f"{MEROS} agents | grep -c 10.0.0 | grep -x 2")
        meros(one, "app remove workers")

        meros(two, "init")
        self.assert_refused(one, "leave", "--drain")
        meros(one, "leave --drain")
        self.assert_has_left(one)
        self.assertIn("in no cluster", meros(one, "leave"))
        self.assertEqual(len(sleepers(two)), 2)
        self.assertNotIn(one.address, meros(two, "masters") + meros(two, "agents"))
        self.assertEqual(sorted(meros(two, "token list --quiet").split()), [f"{it}-10-0-0-2" for it in ("admin", "batch", "marathon")])
        eventually(two, f"{MEROS} app scale managers 1")
        self.assert_refused(two, "leave", "the last server")

    def restore(self, key):
        two = self.two
        two.run(f"printf planted | {MEROS} secret create word")
        two.run(f"cd; echo kept >file; tar -c file | {MEROS} volume import notes -")
        meros(two, "master backup ~/backup")
        before, running = tasks(two, "managers"), sleepers(two)
        self.assert_refused(two, "init --restore ~/backup", "this host's master runs")
        two.stop(SETUP)
        store = "raft/store/rows.redb"
        two.run(f"echo damaged >/var/lib/meros/master/{store}; rm -r ~/.config; echo {key} >~/key")
        self.assert_refused(two, "init --foreground --restore ~/backup", "recovery key")
        self.assertEqual(two.run(f"cat /var/lib/meros/master/{store}"), "damaged\n")
        two.start(SETUP, f"{MEROS} init --foreground --restore ~/backup --recovery-key-file ~/key")
        wait_until_ready(two, times=2)
        eventually(two, f"{MEROS} app scale managers 2")
        self.assertLess(before.keys(), tasks(two, "managers").keys())
        self.assertLess(set(running), set(sleepers(two)))
        self.assertEqual(meros(two, "job run --secret source=word,env=WORD -- printenv WORD"), "planted\n")
        self.assertEqual(eventually(two, f"{MEROS} volume export notes - | tar -xO --wildcards '*file'"), "kept\n")
        self.assertEqual(two.run(f"cat /var/lib/meros/master/before-restore-1/{store}"), "damaged\n")

    def leave_while_stopped(self):
        two = self.two
        two.stop(SETUP)
        self.assertEqual(len(dns_fallbacks(two)), 1)
        self.assert_refused(two, "leave --force", "the volumes notes")
        meros(two, "leave --force --delete-volumes")
        self.assert_has_left(two)

    def test_an_open_cluster_is_converted_while_its_tasks_run(self):
        with self.logs_on_failure():
            one, two = self.one, self.two
            master = f"MEROS_MASTER={one.address}:5050"
            self.run_by_hand(one, master="", marathon=f"{master} MEROS_PORT=8081")
            self.run_by_hand(two, agent=f"{master} MEROS_CONTAINERIZERS=mesos")
            executor = f"#!/bin/sh\nexec python3 {Path(__file__).with_name('executor.py')}"
            two.run(f"mkdir -m 777 /run/shared; echo '{executor}' >/run/executor; chmod +x /run/executor")
            for app in ({"id": "plain"}, {"id": "custom", "executor": "/run/executor"}):
                definition = json.dumps(app | {"cmd": "exec sleep 99999", "cpus": 0.1})
                eventually(one, f"curl -sf -X PUT -H 'Content-Type: application/json' -d '{definition}' localhost:8081/v2/apps/{app['id']}")
            eventually(one, "curl -sf localhost:8081/v2/tasks | grep -o TASK_RUNNING | wc -l | grep -x 2")
            before = {it["id"] for it in json.loads(one.run("curl -sf localhost:8081/v2/tasks"))["tasks"]}
            running = sleepers(two)

            one.stop("marathon")
            one.stop("master")
            one.start(SETUP, f"{MEROS} init --foreground")
            for_agents, for_servers = join_tokens(wait_until_ready(one))
            two.stop("agent")
            two.start(SETUP, f"{MEROS} join {for_agents} --foreground")
            wait_until_ready(two)

            self.assertEqual(sorted(one.children(SETUP)), ["marathon", "master"])
            self.assertEqual(meros(one, "network pool ls --quiet") + two.run("grep -r NETWORK /etc/meros || :"), "")
            self.assertEqual(one.run("curl -sk -o /dev/null -w '%{http_code}' https://localhost:8081/v2/apps"), "401")
            ids = json.loads(eventually(two, "sed -n 2p /run/shared/subscriptions | grep ."))
            other = json.dumps(ids | {"executor_id": {"value": "other"}, "type": "SUBSCRIBE", "subscribe": {}})
            call = f"curl -s -o /dev/null -w '%{{http_code}}' -H 'Content-Type: application/json' -d '{other}'"
            self.assertEqual(two.run(f"{call} localhost:5051/api/v1/executor"), "401")
            meros(one, "app scale plain 2")
            self.assertLess(before, {*tasks(one, "plain"), *tasks(one, "custom")})
            self.assertLess(set(running), set(sleepers(two)))

            self.three.start(SETUP, f"{MEROS} join {for_servers} --foreground --no-agent --no-gateway")
            wait_until_ready(self.three)
            users = [host.run("grep -rh ^MEROS_MESOS_USER= /etc/meros/*/marathon.env") for host in (one, self.three)]
            self.assertEqual(users[0], users[1])
            self.assertNotIn("meros-task", users[0])

    # The quick test of a conversion is the one above.
    @long_test
    def test_masters_with_credential_files_are_converted_one_by_one(self):
        with self.logs_on_failure():
            one, two = self.one, self.two
            credentials = json.dumps({"credentials": [{"principal": it, "secret": it} for it in ("ops", "marathon", "alice")]})
            files = "MEROS_CREDENTIALS=/etc/credentials.json MEROS_ACLS=/etc/acls.json"
            secure = files + "".join(f" MEROS_AUTHENTICATE_HTTP_{it}=true" for it in ("READONLY", "READWRITE", "FRAMEWORKS"))
            for host in (one, two):
                host.run(f"echo '{credentials}' >/etc/credentials.json; cp {ROOT}/examples/security/acls.json /etc")
            self.run_by_hand(two, master=f"{secure} MEROS_INIT=true")
            as_operator = f"MEROS_CREDENTIAL=ops:ops {OLD}"
            token = re.search(r"master --join (\S+)", eventually(two, f"{as_operator} master tokens"))[1]
            password = "MEROS_MESOS_AUTHENTICATION_PRINCIPAL=marathon MEROS_MESOS_AUTHENTICATION_SECRET=marathon"
            self.run_by_hand(one, master=f"{secure} MEROS_JOIN={token}")
            eventually(two, f"{as_operator} masters | grep standby")
            # All masters are upgraded before the first is converted.
            for host in (one, two):
                host.stop("master")
                self.run_by_hand(host, MEROS, master=None)
            self.run_by_hand(one, marathon=f"{files} {password} MEROS_MASTER={one.address}:5050")
            eventually(one, "curl -sf -u ops:ops localhost:8080/v2/apps")

            one.stop("marathon")
            one.stop("master")
            one.start(SETUP, f"env MEROS_CREDENTIAL=ops:ops {MEROS} init --foreground")
            _, for_servers = join_tokens(wait_until_ready(one))
            two.stop("master")
            two.start(SETUP, f"{MEROS} join {for_servers} --foreground")
            wait_until_ready(two)

            eventually(one, f"{MEROS} app list")
            put = """curl -sk -o /dev/null -w '%{http_code}' -u alice:alice -X PUT -H 'Content-Type: application/json' """
            put += """-d '{"cmd": "true", "instances": 0}' https://localhost:8080/v2/apps"""
            self.assertEqual([one.run(f"{put}/{owner}/x") for owner in ("alice", "bob")], ["201", "403"])
            self.assertIn("standby", eventually(one, f"MEROS_CREDENTIAL=ops:ops {MEROS} masters"))

    def run_by_hand(self, host, binary=OLD, **roles):
        """Starts roles without `init` or `join`, with settings in the package's files. `None` keeps those."""
        for role, settings in roles.items():
            file = f"/etc/meros/{role}.env"
            if settings is not None:
                host.run(f"mkdir -p /etc/meros; printf '%s\\n' {settings} >{file}")
            host.start(role, f"env MEROS_ALLOW_ANONYMOUS=true $(cat {file}) {binary} {role}")
